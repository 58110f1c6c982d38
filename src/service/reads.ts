// Runs reads on this node, after waiting for whatever their consistency level requires. A result is
// a series of chunks, usually of one. A reader produces each when the one before it was taken.

import { CodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import { type Awaitable, andThen } from '#base/io/awaitable.ts';
import type { Level } from '#protocol/forward.ts';
import { renderBits } from '#protocol/outcome.ts';
import type { AuthorizedSql } from './authorize.ts';
import { type Backend, type BackendRows, leaderSilentMs, type ReadSnapshot } from './backend.ts';
import {
  accepted,
  type DataResult,
  isRefusal,
  type RequestOptions,
  resultOf,
  SchemaChanged,
} from './data-request.ts';
import type { RunningRequest, RunningSql } from './running-requests.ts';
import type { StatementRecorder } from './statement-recorder.ts';
import { commandOf } from './writes.ts';

/** The configured limits of reads. */
export interface ReadLimits {
  readonly rowsMax: number;
  readonly bytesMax: number;
  readonly deadlineMs: number;
}

/** The end of the wait for a level. `error` is rqlite's message, or empty if the read may run. */
type LevelOutcome = Pick<DataResult, 'error' | 'raftIndex'>;

const satisfied: LevelOutcome = { error: '', raftIndex: 0 };
const stale: LevelOutcome = { error: 'stale read', raftIndex: 0 };

/**
 * The least time for confirming leadership, however short the client's timeout is. As in rqlite,
 * that timeout is meant for applying entries.
 */
const confirmMsMin = 1000;
/** How often a read that waits for a new leader's database looks for other reasons to stop. */
const inheritedPollMs = 100;

/** Waits until this node satisfies a level. Some need the leader. @throws CodedError */
export const awaitLevel = (
  backend: Backend,
  running: RunningRequest,
  level: Level,
): Awaitable<LevelOutcome> => {
  if (level === 'none') return isStale(backend, running.options) ? stale : satisfied;
  if (level !== 'weak') return awaitQuorum(backend, running, level);
  if (lacksInherited(backend))
    return awaitInherited(backend, running).then(() => awaitLevel(backend, running, level));
  return hasLease(backend) ? satisfied : awaitQuorum(backend, running, level);
};

/** Whether this node is certain to be the only leader; see replication/read-lease.ts. */
export const hasLease = (backend: Backend): boolean => backend.viewAgeMs() < backend.view.leaseMs;

/** Has a quorum confirm that this node leads, within the time of a write. @throws CodedError */
export const confirmLeader = async (backend: Backend, running: RunningRequest): Promise<void> => {
  running.enter('waiting');
  const waitMs = Math.min(running.options.timeoutMs, running.startWithinMs ?? Infinity);
  accepted(await backend.readIndex('linearizable', Math.max(waitMs, confirmMsMin)));
  // A follower gets its index from the leader.
  if (backend.view.role !== 'leader') throw noLongerLeader();
};

/** Whether this node is a new leader that has yet to apply the entries of earlier leaders. */
export const lacksInherited = ({ view }: Backend): boolean =>
  view.appliedIndex < view.inheritedIndex;

/**
 * Followers begin a statement only when the leader has finished it, so a new leader may need
 * minutes to apply writes that clients have long seen.
 *
 * @throws CodedError `not_ready` at the request's deadline, `not_leader`, `replica_differs`
 */
export const awaitInherited = async (backend: Backend, running: RunningRequest): Promise<void> => {
  for (;;) {
    running.enter('waiting');
    const { role, inheritedIndex, quarantined } = backend.view;
    if (role !== 'leader') throw noLongerLeader();
    if (!lacksInherited(backend)) return;
    if (quarantined) throw new CodedError('replica_differs', replicaDiffersMessage);
    // A node that has forwarded the read gives up at the same deadline, and knows no reason.
    if (running.options.timeoutMs - running.elapsedMs < 2 * inheritedPollMs) {
      throw new CodedError('not_ready', inheritedMessage, { applied: 'no' });
    }
    await backend.whenApplied(inheritedIndex, inheritedPollMs);
  }
};

const noLongerLeader = () => new CodedError('not_leader', 'This node is no longer the leader');

const awaitQuorum = async (
  backend: Backend,
  running: RunningRequest,
  level: Level,
): Promise<LevelOutcome> => {
  running.enter('waiting');
  const waitMs = running.options.linearizableTimeoutMs;
  const kind = level === 'strong' ? level : 'linearizable';
  const { index } = accepted(await backend.readIndex(kind, Math.max(waitMs, confirmMsMin)));
  if (!(await backend.whenApplied(index, waitMs)))
    return { error: `index ${index}: timeout waiting for fsm`, raftIndex: 0 };
  return { error: '', raftIndex: level === 'strong' ? index : 0 };
};

export class Reads {
  readonly #backend: Backend;
  readonly #limits: ReadLimits;
  readonly #recorder: StatementRecorder;

  constructor(backend: Backend, limits: ReadLimits, recorder: StatementRecorder) {
    this.#recorder = recorder;
    this.#backend = backend;
    this.#limits = limits;
  }

  /**
   * Runs authorized statements in a transaction's snapshot, or else in a new one.
   *
   * @throws CodedError, SchemaChanged
   */
  async read(
    running: RunningSql,
    sql: AuthorizedSql,
    transaction?: ReadSnapshot,
  ): Promise<DataResult> {
    const startedMs = running.elapsedMs;
    const reply = await this.#start(running, sql, transaction?.id);
    if (isRefusal(reply)) {
      this.#recorder.recordRefusal(running, sql, 'reader', reply, startedMs);
      if (reply.code === 'timeout' && running.options.isStream !== true) {
        this.#recorder.counts.addFailed(reply.code, sql.statements.length);
        return resultOf(timeoutResults(running));
      }
    }
    const rows = accepted(reply);
    const { snapshot, schemaIndex } = rows;
    const ownSnapshot = transaction === undefined ? snapshot : undefined;
    if (ownSnapshot !== undefined) running.onEnd(() => this.#backend.closeSnapshot(ownSnapshot));
    // Under another schema the rows could come from tables that were not checked against the
    // caller's rules, or from a text that could not be checked at all, or a cached error could be
    // out of date. A transaction's schema can be far from the latest.
    const { tables } = running.enter('reading');
    const needsSameSchema =
      tables !== undefined || sql.rewritten || sql.hasPrepareError || transaction !== undefined;
    if (schemaIndex !== sql.schemaIndex && needsSameSchema) {
      if (ownSnapshot !== undefined) this.#backend.closeSnapshot(ownSnapshot);
      throw new SchemaChanged(schemaIndex);
    }
    // A read may end after any chunk.
    const measured = { costs: rows.costs };
    running.onEnd(() => this.#recorder.record(running.caller.user, sql, 'reader', measured.costs));
    return this.#resultOf(running, rows, 0, measured);
  }

  /** Opens a snapshot, which the caller must close. @throws CodedError */
  async openSnapshot(running: RunningRequest): Promise<ReadSnapshot> {
    const { snapshot: id, schemaIndex } = accepted(await this.#start(running, noSql));
    invariant(id !== undefined, 'a reader keeps the snapshot of a transaction');
    return { id, schemaIndex };
  }

  #start(
    running: RunningRequest,
    sql: Parameters<typeof commandOf>[1],
    snapshot?: string,
  ): ReturnType<Backend['read']> {
    const { request, options, caller } = running;
    return andThen(commandOf(caller, sql, {}), (command) => {
      const deadlineMs = this.#deadlineMs(running);
      if (this.#backend.view.quarantined)
        throw new CodedError('replica_differs', replicaDiffersMessage);
      const read = {
        user: caller.user,
        rights: running.checkAccess().rights,
        requestId: caller.requestId,
        mayBeStale: options.level === 'none' && options.freshnessMs === 0,
        command,
        render: options.render,
        rowsMax: this.#limits.rowsMax,
        bytesMax: this.#limits.bytesMax,
        deadlineMs,
        snapshot,
        beginsTransaction: request.kind === 'read-begin',
      };
      return this.#backend.read(read, running);
    });
  }

  /** @param earlierMs what the reader has spent on earlier chunks */
  #resultOf(
    running: RunningRequest,
    rows: BackendRows,
    earlierMs: number,
    measured: { costs: BackendRows['costs'] },
  ): DataResult {
    measured.costs = rows.costs;
    const { json, hasMore, snapshot } = rows;
    if (!hasMore) return resultOf(json);
    invariant(snapshot !== undefined, 'a reader keeps the snapshot of an unfinished read');
    const spentMs = earlierMs + rows.microseconds / 1000;
    const next = async (): Promise<DataResult> => {
      const { user, requestId } = running.caller;
      const deadlineMs = this.#deadlineMs(running) - spentMs;
      if (deadlineMs <= 0) throw new CodedError('timeout', timeoutMessage);
      const job = { user, requestId, snapshot, deadlineMs: Math.max(deadlineMs, chunkMsMin) };
      const chunk = accepted(await this.#backend.readMore(job, running));
      // Rows go only to a caller who may still read them.
      running.enter('reading');
      return this.#resultOf(running, chunk, spentMs, measured);
    };
    return { ...resultOf(json), rest: running.restOfResult(next) };
  }

  /** Begins a step of reading, and returns the time limit of the whole read. */
  #deadlineMs(running: RunningRequest): number {
    const userMs = running.enter('reading').limits.statement_deadline_ms ?? Infinity;
    // Opening a snapshot runs no SQL of the user's, but may have to open a connection.
    if (running.request.kind === 'read-begin') return this.#limits.deadlineMs;
    return Math.min(this.#limits.deadlineMs, userMs, running.options.dbTimeoutMs ?? Infinity);
  }
}

/**
 * The least time that a reader gets for a further chunk. A read that still yields rows then ends
 * between two chunks at its deadline, so that its reader need not be killed.
 */
const chunkMsMin = 1000;

const noSql = { texts: [], statements: [], schemaIndex: 0, access: 'read' } as const;

const timeoutMessage =
  'the statement exceeded its time limit; see db.statementDeadlineMs, db_timeout and the deadline of the user';

const inheritedMessage =
  'The new leader is still applying earlier writes; try again, or read older data at level none';

const replicaDiffersMessage =
  'This replica differs from the others; send the request to another node';

const isStale = (backend: Backend, { freshnessMs, freshnessStrict }: RequestOptions): boolean => {
  if (freshnessMs === 0) return false;
  if (leaderSilentMs(backend) > freshnessMs) return true;
  const { role, dataAgeMs } = backend.view;
  // As in rqlite, a leader satisfies any freshness bound, unless its writer is far behind.
  const boundMs = role === 'leader' ? Math.max(freshnessMs, backend.electionMs) : freshnessMs;
  return freshnessStrict && dataAgeMs + backend.viewAgeMs() > boundMs;
};

/** The result after the reader was killed: rqlite's timeout error for every statement. */
const timeoutResults = ({ request, options }: RunningSql): Buffer => {
  const associative = (options.render & renderBits.associative) !== 0;
  const entry = associative ? '{"rows":[],"error":"query timeout"}' : '{"error":"query timeout"}';
  return Buffer.from(request.statements.map(() => entry).join(','));
};
