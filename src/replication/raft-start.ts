// Reconciles the log with the database at startup. Computes the core's initial state, and refuses a
// data directory in which the two do not match.

import { CodedError } from '#base/errors.ts';
import type { ConfigurationStorage } from '#config/data-directory/configuration-file.ts';
import { rejoinAdvice } from '#db/sqlite/damage.ts';
import { snapshotGeneration } from '#db/storage/generations.ts';
import type { OpenWriter } from '#db/workers/writer/writer-main.ts';
import { membershipFrom } from '#protocol/configuration-codec.ts';
import type { RaftStart } from '#raft/raft-state.ts';
import { logIndex, type Term, term } from '#raft/types.ts';
import type { LogAppend, RecoveredLog } from '#replication/raft-log/durable-log.ts';

/** The core's initial state, and an append that must be durable before the core starts. */
export interface StartPlan {
  readonly start: RaftStart;
  readonly append: LogAppend | undefined;
}

/** Begins the log of a cluster whose entry 1 is a snapshot. */
export const firstSnapshotAppend: LogAppend = {
  snapshot: { index: logIndex(1), term: term(1) },
  truncateFrom: undefined,
  entries: [],
  hardState: { term: term(1), votedFor: undefined, commitIndex: logIndex(1) },
};

/** The term of an entry of the recovered log; undefined when the log does not hold it. */
export const termAt = (log: RecoveredLog, index: number): Term | undefined => {
  if (index === log.compactedIndex) return log.compactedTerm;
  if (index < log.compactedIndex || index > log.lastIndex) return undefined;
  return log.terms.findLast(({ from }) => from <= index)?.term;
};

/**
 * Computes the core's initial state. Call `requireLogCoversDatabase` first: this discards a log
 * that lacks the database's last entry.
 *
 * @param configurationIndex a committed entry at which `membership` is in effect. The database may
 *   be behind it, after a power cut.
 * @throws CodedError `log_damaged` if entries are missing between the database and the log
 */
export const planRaftStart = (
  log: RecoveredLog,
  database: Pick<OpenWriter, 'appliedIndex' | 'appliedTerm' | 'membership'>,
  configurationIndex = database.appliedIndex,
): StartPlan => {
  const appliedIndex = logIndex(database.appliedIndex);
  const membership = membershipFrom(database.membership);
  if (log.compactedIndex > appliedIndex) {
    throw new CodedError(
      'log_damaged',
      `the log begins after entry ${log.compactedIndex}, but the database ends at ${appliedIndex}`,
      { hint: rejoinAdvice },
    );
  }
  if (termAt(log, appliedIndex) === database.appliedTerm) {
    const knownIndex = Math.max(appliedIndex, configurationIndex);
    const laterEntries = log.configurationEntries.filter(({ index }) => index > knownIndex);
    return {
      append: undefined,
      start: {
        hardState: {
          ...log.hardState,
          // Applied entries are committed, even if the stored commit index is lower.
          commitIndex: logIndex(Math.max(log.hardState.commitIndex, knownIndex)),
        },
        compactedIndex: log.compactedIndex,
        compactedTerm: log.compactedTerm,
        terms: log.terms,
        lastIndex: log.lastIndex,
        recentEntries: log.recentEntries,
        appliedIndex,
        membership,
        configurationEntries: laterEntries,
      },
    };
  }
  // After a snapshot, the database is ahead of the log or has a different history, so the log
  // restarts after the applied index. The term and vote stay, or the node could vote twice in a
  // term.
  const appliedTerm = term(database.appliedTerm);
  const hardState = { ...log.hardState, commitIndex: appliedIndex };
  return {
    append: {
      snapshot: { index: appliedIndex, term: appliedTerm },
      truncateFrom: undefined,
      entries: [],
      hardState,
    },
    start: {
      hardState,
      compactedIndex: appliedIndex,
      compactedTerm: appliedTerm,
      terms: [],
      lastIndex: appliedIndex,
      recentEntries: [],
      appliedIndex,
      membership,
      configurationEntries: [],
    },
  };
};

/**
 * Refuses a database whose last entry is not in the log. Only durable entries are applied, so
 * either the log has lost its tail, or a hijacked writer has forged the position to have the log
 * discarded. The node would then vote without entries that it has acknowledged, and could elect a
 * leader that lacks them.
 *
 * There are two exceptions. A single voter has no other to elect, and a database that came in a
 * snapshot never had its entries in this log.
 *
 * @param stored the node's own records, which include the last snapshot that it received. In format
 *   2 there are none, and the name of the generation identifies a snapshot.
 * @throws CodedError `log_damaged`
 */
export const requireLogCoversDatabase = (
  log: RecoveredLog,
  database: Pick<OpenWriter, 'appliedIndex' | 'appliedTerm' | 'membership' | 'generation'>,
  stored: ConfigurationStorage['stored'],
): void => {
  const { appliedIndex, appliedTerm, membership, generation } = database;
  const isSnapshot =
    stored?.some((known) => known.index === appliedIndex && known.term === appliedTerm) ??
    generation === snapshotGeneration(appliedIndex, appliedTerm);
  // `planRaftStart` refuses a database that is behind the log's beginning.
  const isCovered = appliedIndex < log.compactedIndex || termAt(log, appliedIndex) === appliedTerm;
  if (isCovered || isSnapshot || membership.voters.length < 2) return;
  throw new CodedError(
    'log_damaged',
    appliedIndex > log.lastIndex
      ? `the log ends at entry ${log.lastIndex}, but the database has ${appliedIndex}: this node has lost acknowledged entries`
      : `the log and the database differ at entry ${appliedIndex}`,
    { hint: rejoinAdvice },
  );
};
