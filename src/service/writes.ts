// Submits an authorized write to the leader's sequencer, and interprets its outcome.

import { createHash } from 'node:crypto';
import { CodedError } from '#base/errors.ts';
import { andThen } from '#base/io/awaitable.ts';
import { releaseMemory } from '#base/io/garbage-collector.ts';
import { loadRequestStatementsMax } from '#base/limits.ts';
import type { Sliced } from '#base/sliced.ts';
import type { Idempotency, WriteOrigin } from '#protocol/command.ts';
import { encodeCommandSliced } from '#protocol/command-codec.ts';
import { encodeLoadStep, type LoadStep } from '#protocol/load-step.ts';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { indexOfMark } from '#protocol/mark.ts';
import {
  conditionOfOutcome,
  type Outcome,
  renderBits,
  requestedRenderBits,
} from '#protocol/outcome.ts';
import type { WriteReply } from '#protocol/write-request.ts';
import type { WriteTimeouts } from '#replication/write-path.ts';
import { credentialIdOf, type Principal } from '#security/auth/principal.ts';
import type { AuthorizedSql } from './authorize.ts';
import type { Backend } from './backend.ts';
import type { Caller } from './caller.ts';
import {
  accepted,
  type DataResult,
  resultOf,
  SchemaChanged,
  type SqlRequest,
} from './data-request.ts';
import { loadStepDeadlineMs, proposeDeadlineMs, vacuumDeadlineMs } from './limits.ts';
import type { RunningRequest, RunningSql } from './running-requests.ts';
import type { StatementRecorder } from './statement-recorder.ts';
import { inSlices } from './time-slices.ts';

const hashedBytesPerStep = 256 * 1024;

const unorderedLimitWarning =
  'limit_unordered: LIMIT without ORDER BY on a unique key; which rows it takes may change with the query plan';

/** Resolves when the write is committed and applied here. @throws CodedError, SchemaChanged */
export const write = async (
  { backend, recorder }: { readonly backend: Backend; readonly recorder: StatementRecorder },
  running: RunningSql,
  sql: AuthorizedSql,
): Promise<DataResult> => {
  const { request, caller } = running;
  const key = request.idempotencyKey;
  const since =
    request.mark === undefined ? undefined : indexOfMark(request.mark, backend.view.history);
  const identified =
    key === undefined ? undefined : inSlices(caller.user, idempotencyOf(running, key, since));
  const encoding = andThen(identified, (idempotency) =>
    commandOf(caller, sql, request, idempotency, mustEndWithFailedTransaction(running)),
  );
  const command = encoding instanceof Promise ? await encoding : encoding;
  // The writer is about to need the memory that encoding a long script has left behind.
  if (request.kind === 'load' && sql.statements.length > loadRequestStatementsMax) releaseMemory();
  const { long, userTimeoutMs, dbTimeoutMs } = timeoutsOf(running, sql, running.enter('proposed'));
  const startedMs = running.elapsedMs;
  const reply = await backend.propose({
    command,
    render: running.options.render,
    user: caller.user,
    requestId: caller.requestId,
    long,
    userTimeoutMs,
    dbTimeoutMs,
    frees: sql.frees,
    deadlineMs: proposeDeadlineMs,
    startWithinMs: running.startWithinMs,
  });
  if (reply.kind === 'refused') recorder.recordRefusal(running, sql, 'writer', reply, startedMs);
  else if (reply.outcome.kind === 'results') {
    const { costs, error } = reply.outcome;
    recorder.record(caller.user, sql, 'writer', costs);
    // After a failed statement, the error of the request is only its consequence.
    if (error !== '' && !costs?.some(({ errors }) => errors > 0))
      recorder.recordCommitFailure(conditionOfOutcome(reply.outcome), 'SQLITE_ERROR');
  }
  const known = since === undefined ? reply : withLostResults(reply, sql);
  const outcome = resultOfProposal(known, request.kind !== 'load');
  const result = sql.unordered ? { ...outcome, warning: unorderedLimitWarning } : outcome;
  if (!sql.vacuum) return result;
  caller.hasCommitted = true;
  const vacuumStartedMs = running.elapsedMs;
  const vacuumed = await vacuum(backend, caller, result);
  recorder.recordVacuum(caller.user, running.elapsedMs - vacuumStartedMs);
  return vacuumed;
};

/** A failure ends an atomic request or a single text anyway. libSQL's batches have conditions. */
const mustEndWithFailedTransaction = ({ request, options }: RunningSql): true | undefined => {
  const runsOn = request.transaction !== true && request.statements.length > 1;
  return (runsOn && options.isStream !== true && options.rqliteHabits !== true) || undefined;
};

/** VACUUM replaces the database file, so it is an entry of its own, after the request's. */
const vacuum = async (
  backend: Backend,
  caller: Caller,
  result: DataResult,
): Promise<DataResult> => {
  const { user, requestId } = caller;
  const reply = await backend.propose({
    command: encodeMaintenance('vacuum', { user, requestId, ...originOf(caller) }),
    render: renderBits.wanted,
    user,
    requestId,
    long: true,
    frees: true,
    deadlineMs: vacuumDeadlineMs,
  });
  if (reply.kind !== 'refused') return { ...result, raftIndex: reply.index };
  const error = `the request was applied, but its VACUUM may not have run: ${reply.message}`;
  return { ...result, error: result.error || error };
};

/** Proposes one step of a load on the leader. @throws CodedError */
export const proposeLoadStep = async (
  backend: Pick<Backend, 'propose'>,
  { user, requestId }: Pick<Caller, 'user' | 'requestId'>,
  step: LoadStep,
): Promise<DataResult> => {
  if (step.user !== user) throw new CodedError('bad_request', 'this step of a load cannot be read');
  const reply = await backend.propose({
    command: encodeLoadStep(step),
    render: renderBits.wanted,
    user,
    requestId,
    long: true,
    frees: false,
    deadlineMs: loadStepDeadlineMs,
  });
  return resultOfProposal(reply);
};

/** What the log records about the sender of a write. */
export const originOf = (caller: Caller): WriteOrigin => ({
  credentialId: credentialIdOf(caller) || undefined,
  clientAddress: caller.address,
});

/**
 * Encodes what was authorized, which may differ from what was sent.
 *
 * @throws CodedError `bad_request` for a lone surrogate, or if a limit of the codec is exceeded
 */
export const commandOf = (
  caller: Caller,
  sql: Pick<AuthorizedSql, 'texts' | 'statements' | 'schemaIndex' | 'access'>,
  { transaction = false, foreignKeys }: Pick<SqlRequest, 'transaction' | 'foreignKeys'>,
  idempotency?: Idempotency,
  endsWithFailedTransaction?: true,
): Buffer | Promise<Buffer> => {
  const { user, requestId } = caller;
  const { credentialId, clientAddress } = originOf(caller);
  return inSlices(
    user,
    encodeCommandSliced({
      texts: sql.texts,
      statements: sql.statements,
      schemaIndex: sql.schemaIndex,
      changesSchema: sql.access === 'schema',
      user,
      requestId,
      transaction,
      foreignKeys,
      idempotency,
      endsWithFailedTransaction,
      credentialId,
      clientAddress,
    }),
  );
};

/** The inputs for choosing the time limit of a write. */
export const timeoutsOf = (
  { request, options }: RunningRequest,
  { access }: AuthorizedSql,
  { limits }: Principal,
): Required<WriteTimeouts> => ({
  long: access === 'schema' || request.kind === 'load',
  userTimeoutMs: limits.write_timeout_ms ?? 0,
  dbTimeoutMs: options.dbTimeoutMs ?? 0,
});

/** In libSQL's protocol, the error of a statement that succeeded in an earlier attempt. */
export const resultLostCode = 'RESULT_LOST';

const lostResult = JSON.stringify({
  message: 'The write was applied; its results were not kept',
  code: resultLostCode,
});

/** Gives each statement that error, in the form of db/sqlite/hrana-results.ts. */
const withLostResults = (reply: WriteReply, { statements }: AuthorizedSql): WriteReply => {
  if (reply.kind === 'refused' || reply.outcome.kind !== 'repeated' || !reply.outcome.lost)
    return reply;
  const json = Buffer.from(statements.map(() => `${lostResult}\n`).join());
  return { ...reply, outcome: { ...reply.outcome, json, lost: false } };
};

/**
 * @param needsResults false if it is enough to know that no statement has failed
 * @throws CodedError, SchemaChanged
 */
const resultOfProposal = (reply: WriteReply, needsResults = true): DataResult => {
  const { index, outcome } = accepted(reply);
  switch (outcome.kind) {
    case 'results':
      return resultOfOutcome(outcome, index);
    case 'repeated':
      if (!outcome.lost || !needsResults) return resultOfOutcome(outcome, outcome.index);
      throw resultLost(
        `The write was already applied as entry ${outcome.index}; its results were not kept`,
      );
    case 'key-reused':
      throw new CodedError(
        'key_reused',
        'This Idempotency-Key was used for another request; use a new key',
      );
    case 'schema-changed':
      throw new SchemaChanged(outcome.schemaIndex);
    // Only the look-up of a transaction has the outcome `conflict`.
    case 'conflict':
      throw resultLost('The write was applied, but its result cannot be read');
  }
};

const resultOfOutcome = (
  outcome: Extract<Outcome, { error: string }>,
  index: number,
): DataResult => {
  const result = resultOf(outcome.json, index, outcome.error);
  return outcome.error === '' ? result : { ...result, condition: conditionOfOutcome(outcome) };
};

const resultLost = (message: string): CodedError =>
  new CodedError('result_lost', message, { applied: 'yes' });

/**
 * Identifies a request by its key and a digest of its content. Results are stored already rendered,
 * so the digest covers the render options, except timings, which are never stored.
 *
 * @throws CodedError `bad_request` as `encodeCommand` does
 */
function* idempotencyOf(
  { request, options }: RunningSql,
  key: string,
  since: number | undefined,
): Sliced<Idempotency> {
  const { kind, texts, statements, transaction = false } = request;
  const render = options.render & requestedRenderBits & ~renderBits.timings;
  const command = yield* encodeCommandSliced({
    texts,
    statements,
    transaction,
    schemaIndex: 0,
    changesSchema: false,
    user: '',
    requestId: '',
  });
  const hash = createHash('sha256').update(`${kind} ${render} `);
  for (let at = 0; at < command.length; at += hashedBytesPerStep) {
    if (at > 0) yield;
    hash.update(command.subarray(at, at + hashedBytesPerStep));
  }
  return { key, digest: hash.digest(), render, since };
}
