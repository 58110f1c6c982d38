// Runs an authorized read on this node, after waiting for whatever its consistency level requires.
import { CodedError } from '#errors.ts';
import { type Backend, leaderSilentMs } from '#http/backend.ts';
import { leadershipTransferMs } from '#limits.ts';
import type { Level } from '#protocol/forward.ts';
import { renderBits } from '#protocol/outcome.ts';
import type { AuthorizedSql } from './authorize.ts';
import {
  accepted,
  type DataRequest,
  type DataResult,
  emptyResult,
  resultOf,
  SchemaChanged,
} from './data-request.ts';
import type { RunningRequest } from './running-requests.ts';
import { commandOf } from './writes.ts';

/** The configured limits of reads. */
export interface ReadLimits {
  readonly rowsMax: number;
  readonly bytesMax: number;
  readonly deadlineMs: number;
}

/** As in rqlite, the client's timeout is meant for applying. Confirming leadership gets this. */
const confirmMsMin = 1000;

/** Levels other than `none` need the leader. @throws CodedError, SchemaChanged */
export const read = async (
  backend: Backend,
  running: RunningRequest,
  sql: AuthorizedSql,
  level: Level,
  limits: ReadLimits,
): Promise<DataResult> => {
  const { request, caller } = running;
  const { appliedIndex, inheritedIndex } = backend.view;
  let raftIndex = 0;
  if (level === 'none') {
    if (isStale(backend, request)) return emptyResult('stale read');
  } else if (level !== 'weak' || leaderSilentMs(backend) > 0) {
    running.enter('waiting');
    const waitMs = request.linearizableTimeoutMs;
    const kind = level === 'strong' ? level : 'linearizable';
    const { index } = accepted(await backend.readIndex(kind, Math.max(waitMs, confirmMsMin)));
    if (!(await backend.whenApplied(index, waitMs)))
      return emptyResult(`index ${index}: timeout waiting for fsm`);
    if (level === 'strong') raftIndex = index;
  } else if (appliedIndex < inheritedIndex) {
    running.enter('waiting');
    // Read even on timeout: if a write is stuck, no other node has newer data.
    await backend.whenApplied(inheritedIndex, leadershipTransferMs);
  }

  const userDeadlineMs = running.enter('reading').limits.statement_deadline_ms ?? Infinity;
  if (backend.view.quarantined) throw new CodedError('replica_differs', replicaDiffersMessage);
  const reply = await backend.read(
    {
      user: caller.user,
      requestId: caller.requestId,
      mayBeStale: request.level === 'none' && request.freshnessMs === 0,
      texts: sql.texts,
      command: commandOf(caller, sql, { transaction: request.transaction }),
      render: request.render,
      rowsMax: limits.rowsMax,
      bytesMax: limits.bytesMax,
      deadlineMs: Math.min(limits.deadlineMs, userDeadlineMs, request.dbTimeoutMs ?? Infinity),
    },
    running.signal,
  );
  const isRqlite = (request.render & renderBits.hrana) === 0;
  if (reply.kind === 'refused' && reply.code === 'timeout' && isRqlite)
    return resultOf(timeoutResults(request), raftIndex);
  const { json, error, schemaIndex } = accepted(reply);
  // Rows go only to a caller who may still read them. Under another schema they could come from
  // tables that were not checked against its rules, or a cached error could be out of date.
  const { tables } = running.enter('reading');
  if (schemaIndex !== sql.schemaIndex && (tables !== undefined || sql.rewritten))
    throw new SchemaChanged(schemaIndex);
  return resultOf(json, raftIndex, error);
};

const replicaDiffersMessage =
  'This replica differs from the others; send the request to another node';

const isStale = (backend: Backend, { freshnessMs, freshnessStrict }: DataRequest): boolean => {
  if (freshnessMs === 0) return false;
  if (leaderSilentMs(backend) > freshnessMs) return true;
  const { role, dataAgeMs } = backend.view;
  // As in rqlite, a leader satisfies any freshness bound, unless its writer is far behind.
  const boundMs = role === 'leader' ? Math.max(freshnessMs, backend.electionMs) : freshnessMs;
  return freshnessStrict && dataAgeMs + backend.viewAgeMs() > boundMs;
};

/** The result after the reader was killed: rqlite's timeout error for every statement. */
const timeoutResults = ({ render, statements }: DataRequest): Buffer => {
  const associative = (render & renderBits.associative) !== 0;
  const entry = associative ? '{"rows":[],"error":"query timeout"}' : '{"error":"query timeout"}';
  return Buffer.from(statements.map(() => entry).join(','));
};
