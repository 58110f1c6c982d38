// Entries, appends and directories that the log's tests share.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { type Entry, type EntryKind, type HardState, logIndex, nodeId, term } from '#raft/types.ts';
import type { LogAppend } from '#replication/raft-log/durable-log.ts';

/** An entry with self-describing data. */
export const entryAt = (
  index: number,
  entryTerm = 1,
  data: string | Uint8Array = `entry ${index} of term ${entryTerm}`,
  kind: EntryKind = 'command',
): Entry => ({
  index: logIndex(index),
  term: term(entryTerm),
  kind,
  data: typeof data === 'string' ? Buffer.from(data) : data,
});

/** Entries `from` to `through`. */
export const entriesAt = (from: number, through: number, entryTerm = 1): Entry[] =>
  Array.from({ length: through - from + 1 }, (_, offset) => entryAt(from + offset, entryTerm));

export const hardStateOf = (stateTerm: number, commitIndex = 0, votedFor?: string): HardState => ({
  term: term(stateTerm),
  votedFor: votedFor === undefined ? undefined : nodeId(votedFor),
  commitIndex: logIndex(commitIndex),
});

/** An append with defaults for omitted fields. */
export const appendOf = (parts: Partial<LogAppend>): LogAppend => ({
  snapshot: undefined,
  truncateFrom: undefined,
  entries: [],
  hardState: undefined,
  ...parts,
});

/** A private directory that is removed after the test. */
export const temporaryDirectory = (context: TestContext): string => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-log-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  return join(directory, 'raft');
};

/** Entries as plain values: their data may be Buffers or views of any kind. */
export const plainEntries = (entries: readonly Entry[]): unknown[] =>
  entries.map(({ index, term: entryTerm, kind, data }) => [
    index,
    entryTerm,
    kind,
    Buffer.from(data).toString('latin1'),
  ]);
