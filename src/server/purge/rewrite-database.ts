// The leader's step of a purge. VACUUM leaves out free space, but copies every row, and internal
// tables have rows with deleted values. Entries that clean those go first. All are of kinds that
// earlier releases apply and replay too.

import { randomUUID } from 'node:crypto';
import { CodedError } from '#base/errors.ts';
import { formatTime } from '#base/io/time-text.ts';
import { pollUntil } from '#base/io/timers.ts';
import type { PurgeResult } from '#cluster/peers/purge-messages.ts';
import { quoteName, quoteString } from '#db/sql/names.ts';
import type { Remnants } from '#db/writer/writer.ts';
import { type Idempotency, purgeKeyPrefix } from '#protocol/command.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { encodeLoadStep } from '#protocol/load-step.ts';
import { encodeMaintenance, encodePurge } from '#protocol/maintenance-codec.ts';
import { renderBits } from '#protocol/outcome.ts';
import { errorMessageOf } from '#server/maintenance.ts';
import type { RaftNode } from '#server/raft-node.ts';
import { accepted } from '#service/data-request.ts';
import { vacuumDeadlineMs } from '#service/limits.ts';

const ownRequest = { user: '', requestId: '' };
/** Well within what the queue of writes admits for one user. */
const requestsInFlightMax = 256;
const shownOrphansMax = 3;

type Rows = readonly (readonly (string | number | null)[])[];

/** Returns the index of the VACUUM. @throws CodedError if any entry fails */
export const rewriteDatabase = async (node: RaftNode, waitMs: number): Promise<PurgeResult> => {
  const { fullTextIndexes, load } = await findRemnants(node, waitMs);
  if (load?.isRunning === true)
    throw new CodedError('database_locked', 'a load is in progress', { hint: 'Let it finish.' });
  if (load !== undefined) {
    const step = { kind: 'abandon', load: Buffer.from(load.id, 'hex'), ...ownRequest } as const;
    await replicate(node, 'dropping an unfinished load', encodeLoadStep(step));
  }
  for (const index of fullTextIndexes.map(quoteName)) {
    const text = `INSERT INTO main.${index}(${index}) VALUES ('optimize')`;
    await replicate(node, `optimizing ${index}`, commandOf(node, [text]));
  }
  // Only now do the indexes show what optimizing has left.
  const remnants = await findRemnants(node, waitMs);
  const { hasSamples, keys } = remnants;
  const notes = describeRemaining(remnants, node.effects.clock.wallMs());
  const staleIndexes = await compareIndexes(node, remnants);
  const { orphans, uncheckedTables } = await findOrphans(node, remnants);
  const stale = [...staleIndexes, ...orphans];
  await evictExpiredKeys(node, keys.requestsToEvict);
  if (hasSamples) await replicate(node, 'ANALYZE', encodeMaintenance('optimize'));
  const index = await replicate(node, 'VACUUM', encodePurge());
  const remaining = [...notes, ...stale, ...uncheckedTables];
  return { index, remaining, hasStaleData: stale.length > 0 };
};

const findRemnants = async (node: RaftNode, waitMs: number): Promise<Remnants> => {
  const { supervisor, writes, effects } = node;
  let remnants: Remnants | undefined;
  const isFound = async (): Promise<boolean> => {
    remnants = await supervisor.current?.calls.findRemnants(writes.feed.clusterClock.nowMs());
    return remnants !== undefined;
  };
  await pollUntil(isFound, waitMs, effects.clock);
  if (remnants !== undefined) return remnants;
  throw new CodedError('timeout', 'its database is being opened, or its schema is being changed');
};

/**
 * Rebuilds the indexes that need it, and describes those that differ from their tables. These are
 * not rebuilt, because an index of only some rows or words would get all of them.
 */
const compareIndexes = async (
  node: RaftNode,
  { indexesToCompare }: Remnants,
): Promise<string[]> => {
  const differing: string[] = [];
  for (const { name, isFts5, needsRebuild } of indexesToCompare) {
    const index = quoteName(name);
    // Without the rank, FTS5 does not read external content.
    const check = isFts5
      ? `INSERT INTO main.${index}(${index}, rank) VALUES ('integrity-check', 1)`
      : `INSERT INTO main.${index}(${index}) VALUES ('integrity-check')`;
    const rebuild = `INSERT INTO main.${index}(${index}) VALUES ('rebuild')`;
    const { problem } = await submit(node, commandOf(node, [check]));
    if (problem !== undefined) differing.push(name);
    else if (needsRebuild) await replicate(node, `rebuilding ${index}`, commandOf(node, [rebuild]));
  }
  const [first] = differing.map(quoteName);
  if (first === undefined) return [];
  return [
    `the full-text indexes ${differing.join(', ')}, which differ from their tables, until you rebuild them and purge again, as with: INSERT INTO ${first}(${first}) VALUES ('rebuild')`,
  ];
};

/** A DELETE with foreign keys off does not cascade, and so leaves the rows that belong to it. */
const findOrphans = async (node: RaftNode, { childTables }: Remnants) => {
  const found: string[] = [];
  const unchecked: string[] = [];
  for (const table of childTables) {
    const query = `SELECT count(*) OVER (), parent, CAST(rowid AS TEXT)
      FROM temp.pragma_foreign_key_check(${quoteString(table)}, 'main') LIMIT ${shownOrphansMax}`;
    const { problem, rows } = await submit(node, commandOf(node, [query]));
    if (problem !== undefined) unchecked.push(`${table} (${problem})`);
    else if (rows.length > 0) found.push(describeOrphans(table, rows));
  }
  const orphans: string[] = [];
  const uncheckedTables: string[] = [];
  if (found.length > 0) {
    orphans.push(
      `rows that have lost their parent, until you delete them and purge again: ${found.join('; ')}. PRAGMA foreign_key_check lists them all`,
    );
  }
  if (unchecked.length > 0)
    uncheckedTables.push(`tables whose foreign keys could not be checked: ${unchecked.join(', ')}`);
  return { orphans, uncheckedTables };
};

/** A row has the total count, the parent table, and a rowid unless the table has none. */
const describeOrphans = (table: string, rows: Rows): string => {
  const count = Number(rows[0]?.[0]);
  const examples = rows.map(([, parent, rowid]) =>
    rowid === null ? `without ${parent}` : `rowid ${rowid} without ${parent}`,
  );
  const more = count > rows.length ? ', …' : '';
  return `${count} in ${table} (${[...new Set(examples)].join(', ')}${more})`;
};

/** Only new keys evict expired ones, so an idle cluster would keep those for good. */
const evictExpiredKeys = async (node: RaftNode, requestCount: number): Promise<void> => {
  const sendEmptyRequest = (): Promise<number> => {
    const key = purgeKeyPrefix + randomUUID();
    const command = commandOf(node, [], { key, digest: Buffer.alloc(32), render: 0 });
    return replicate(node, 'evicting expired keys', command);
  };
  for (let left = requestCount; left > 0; left -= requestsInFlightMax) {
    const length = Math.min(left, requestsInFlightMax);
    await Promise.all(Array.from({ length }, sendEmptyRequest));
  }
};

const commandOf = (node: RaftNode, texts: readonly string[], idempotency?: Idempotency): Buffer =>
  encodeCommand({
    ...ownRequest,
    texts,
    statements: texts.map((_, text) => ({ text, positional: [], named: [] })),
    transaction: false,
    changesSchema: false,
    schemaIndex: node.writes.feed.schemaIndex,
    idempotency,
  });

/** Returns the index of a command with at most one statement, once it has succeeded. */
const replicate = async (node: RaftNode, action: string, command: Uint8Array): Promise<number> => {
  const { index, problem } = await submit(node, command);
  if (problem === undefined) return index;
  throw new CodedError('statement_refused', `${action} failed: ${problem}`);
};

/** The same, but the statement's error is returned as `problem`, and a query has `rows`. */
const submit = async (node: RaftNode, command: Uint8Array) => {
  const limits = { long: true, deadlineMs: vacuumDeadlineMs };
  const write = { ...ownRequest, ...limits, command, render: renderBits.wanted | renderBits.rows };
  const reply = accepted(node.state.writeRefusal(true) ?? (await node.writes.submit(write)));
  const json = 'json' in reply.outcome ? Buffer.from(reply.outcome.json).toString() : '';
  const result = JSON.parse(json || '{}') as { readonly error?: string; readonly values?: Rows };
  return {
    index: reply.index,
    problem: errorMessageOf(reply) ?? result.error,
    rows: result.values ?? [],
  };
};

const describeRemaining = (remnants: Remnants, nowMs: number): string[] => {
  const { keys, otherVirtualTables, indexesWithoutTable } = remnants;
  const remaining: string[] = [];
  if (keys.retained > 0) {
    const expiry = formatTime(nowMs + keys.retainedForMs);
    remaining.push(
      `the idempotency keys that applications chose, which retries need (${keys.retained}), until a purge after ${expiry}`,
    );
  }
  if (otherVirtualTables.length > 0) {
    remaining.push(
      `the storage of the virtual tables ${otherVirtualTables.join(', ')}, until you recreate them and purge again`,
    );
  }
  if (indexesWithoutTable.length > 0) {
    remaining.push(
      `the full-text indexes ${indexesWithoutTable.join(', ')}, which have no ordinary table to compare them with; search them for what you have deleted`,
    );
  }
  return remaining;
};
