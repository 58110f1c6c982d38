// The API server's part of an interactive transaction, on the leader. Statements are authorized
// against the schema as the transaction has changed it, then run by the node that holds it.

import { CodedError } from '#base/errors.ts';
import { InvariantError, invariant } from '#base/invariant.ts';
import type { Backend } from '#http/backend.ts';
import { proposeDeadlineMs } from '#http/limits.ts';
import { noMemoryError } from '#http/memory-account.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { stepInProgress } from '#protocol/write-request.ts';
import type {
  RanReply,
  TransactionAction,
  TransactionReply,
} from '#replication/transactions/transactions.ts';
import { credentialIdOf } from '#security/auth/principal.ts';
import type { AuthorizedSql, AuthorizeOptions, RequestAuthorizer } from './authorize.ts';
import { isUnauthorizedSql } from './caller.ts';
import {
  accepted,
  claimOf,
  continuedId,
  type DataRequest,
  type DataResult,
  isHrana,
  jsonResult,
  resultOf,
  SchemaChanged,
  type SqlRequest,
} from './data-request.ts';
import { hasSql, type RunningRequest, type RunningSql } from './running-requests.ts';
import type { StatementRecorder } from './statement-recorder.ts';
import { commandOf, timeoutsOf } from './writes.ts';

type AcceptedReply = Exclude<TransactionReply, BackendRefusal>;
type Opening = Extract<TransactionAction, { readonly kind: 'open' }>;
type TransactionState = Extract<TransactionReply, { readonly kind: 'state' }>;

export interface StepServices {
  readonly backend: Backend;
  readonly authorizer: RequestAuthorizer;
  readonly recorder: StatementRecorder;
  /** The step with SQL that each transaction has in this API server, by its ID and user. */
  readonly stepsInProgress: Map<string, RunningSql>;
  /** The last transaction that was seen to have changed the schema. Only one holds the writer. */
  readonly migration: { id?: string | undefined };
}

/** Whether a request is a step of an interactive transaction or of a Hrana stream. */
export const isTransactionStep = (kind: DataRequest['kind']): boolean =>
  kind.startsWith('transaction-') || kind.startsWith('stream-') || kind === 'describe';

/** @throws CodedError, SchemaChanged */
export const runTransactionStep = async (
  services: StepServices,
  running: RunningRequest,
): Promise<DataResult> => {
  const { backend, authorizer, stepsInProgress } = services;
  if (!hasSql(running)) return resultOfStep(await transact(backend, running, actionOf(running)));
  const { kind, transactionId } = running.request;
  if (kind === 'transaction-open') return openAndRun(services, running);
  if (kind === 'describe' && transactionId === undefined) return describe(authorizer, running, {});
  // Refuse parallel steps here, although the node also runs only one at a time. Before that, the
  // node would send each of them the transaction's schema changes, which can have megabytes.
  const key = `${transactionId} ${running.caller.user}`;
  const other = stepsInProgress.get(key);
  if (other !== undefined) return refuseParallelStep(backend, running, other);
  stepsInProgress.set(key, running);
  try {
    if (kind === 'transaction-run') return await runStatements(services, running);
    const state = await inspect(backend, running);
    return await describe(authorizer, running, connectionOf(running, state));
  } finally {
    stepsInProgress.delete(key);
  }
};

/** Refuses a step as the node would, which first looks at its baton. @throws CodedError */
const refuseParallelStep = async (
  backend: Backend,
  running: RunningSql,
  other: RunningSql,
): Promise<never> => {
  const { claim } = running.request;
  if (claim !== undefined) {
    // The other step may not have reached the node yet, and must not lose its baton to this one.
    if (claim.token === other.request.claim?.token)
      throw new CodedError('transaction_ended', 'another request has used this baton', {
        applied: 'no',
      });
    await transact(backend, running, { kind: 'claim', id: continuedId(running.request), claim });
  }
  return accepted<never>(stepInProgress);
};

/** Statements that are refused, or whose schema changes meanwhile, are left to a later step. */
const openAndRun = async (services: StepServices, running: RunningSql): Promise<DataResult> => {
  const sql = await authorizeForCommittedSchema(services.authorizer, running);
  const reply = await (sql === undefined
    ? transact(services.backend, running, actionOf(running))
    : run(services, running, sql));
  const opened = resultOfStep(reply);
  if (reply.kind !== 'opened' || reply.first === undefined) return opened;
  const first = resultOfRun(running, reply.first);
  return { ...first, json: Buffer.concat([opened.json, Buffer.from('\n'), first.json]) };
};

/**
 * Few transactions change the schema, so a step is first authorized for the committed schema. If
 * the transaction has changed it, the node runs nothing and returns those changes, and the step is
 * authorized again. Later steps of that transaction skip the first try, for which the reader would
 * have to undo the schema changes, and then apply them all again.
 */
const runStatements = async (services: StepServices, running: RunningSql): Promise<DataResult> => {
  const { backend, authorizer, migration } = services;
  const id = continuedId(running.request);
  const guess =
    migration.id === id ? undefined : await authorizeForCommittedSchema(authorizer, running);
  let reply = await (guess === undefined
    ? inspect(backend, running)
    : run(services, running, guess));
  if (reply.kind === 'state') {
    migration.id = reply.prefix.length > 0 ? id : undefined;
    const sql = await authorizeStep(authorizer, running, connectionOf(running, reply));
    reply = await run(services, running, sql, reply.revision);
  }
  if (reply.kind === 'schema-changed') throw new SchemaChanged(reply.schemaIndex);
  invariant(reply.kind === 'ran', 'a step with a revision must run or be refused');
  return resultOfRun(running, reply);
};

const resultOfRun = ({ options }: RunningSql, { json, open }: RanReply): DataResult =>
  resultOf(json, 0, !open && isHrana(options) ? 'the statement ended its transaction' : '');

const isUnauthorized = (error: unknown): boolean =>
  error instanceof CodedError && isUnauthorizedSql(error.code);

/**
 * The statements before a denied one must run, and the denial must be reported for the right one.
 * So of a bulk step that is denied, only the first statement is tried. Its sender then continues.
 */
const authorizeStep = async (
  authorizer: RequestAuthorizer,
  running: RunningSql,
  connection: AuthorizeOptions,
): Promise<AuthorizedSql> => {
  try {
    return await authorizer.authorize(running, connection);
  } catch (error) {
    if (!isUnauthorized(error) || !running.shortenBulkStep()) throw error;
    return authorizer.authorize(running, connection);
  }
};

/** Undefined for a refusal: the transaction's own schema may allow what this one does not. */
const authorizeForCommittedSchema = async (
  authorizer: RequestAuthorizer,
  running: RunningSql,
): Promise<AuthorizedSql | undefined> => {
  try {
    return await authorizer.authorize(running, { prefix: [] });
  } catch (error) {
    if (isUnauthorized(error)) return undefined;
    throw error;
  }
};

const run = async (
  { backend, recorder }: StepServices,
  running: RunningSql,
  sql: AuthorizedSql,
  revision?: number,
): Promise<AcceptedReply> => {
  const { request, options, caller } = running;
  const { claim, foreignKeys, isBulk } = request;
  const statements = {
    // In Hrana a failed statement undoes only what it would undo in SQLite.
    command: await commandOf(caller, sql, { transaction: !isHrana(options) }),
    frees: sql.frees,
    render: options.render,
    shown: { statements: sql.statements.length, text: recorder.describeLast(sql) },
    ...timeoutsOf(running, sql, running.checkAccess()),
  };
  const action: TransactionAction =
    request.kind === 'transaction-open'
      ? openingOf(running, request, statements)
      : {
          kind: 'run',
          id: continuedId(request),
          credential: credentialIdOf(caller),
          claim,
          revision,
          foreignKeys,
          isBulk,
          ...statements,
        };
  const startedMs = running.elapsedMs;
  try {
    const reply = await transact(backend, running, action);
    const ran = reply.kind === 'opened' ? reply.first : reply;
    if (ran?.kind === 'ran') recorder.record(caller.user, sql, 'writer', ran.costs);
    return reply;
  } catch (error) {
    if (error instanceof CodedError)
      recorder.recordRefusal(running, sql, 'writer', error, startedMs);
    throw error;
  }
};

/** The result columns of a statement, or its error. @throws CodedError */
export const describe = async (
  authorizer: RequestAuthorizer,
  running: RunningSql,
  connection: AuthorizeOptions,
): Promise<DataResult> => {
  const { description } = await authorizer.authorize(running, { ...connection, describe: true });
  return jsonResult(description ?? []);
};

const inspect = async (backend: Backend, running: RunningSql): Promise<TransactionState> => {
  const id = continuedId(running.request);
  const state = await transact(backend, running, {
    kind: 'inspect',
    id,
    claim: running.request.claim,
  });
  invariant(state.kind === 'state', 'inspecting a transaction must return its state');
  return state;
};

/**
 * A step is authorized with the settings of its transaction, whatever its request says.
 * @throws CodedError `queue_full` if its user has no memory left for the schema changes
 */
const connectionOf = (
  { caller }: RunningSql,
  { prefix, foreignKeys }: TransactionState,
): AuthorizeOptions => {
  const bytes = prefix.reduce((sum, text) => sum + text.length, 0);
  if (caller.charge?.cover(bytes) === false) throw noMemoryError();
  return { prefix, foreignKeys };
};

const openingOf = (
  { caller, startWithinMs }: RunningRequest,
  { foreignKeys, attempt }: Pick<SqlRequest, 'foreignKeys' | 'attempt'>,
  first?: Opening['first'],
): Opening => ({
  kind: 'open',
  credential: credentialIdOf(caller),
  address: caller.address,
  foreignKeys,
  startWithinMs,
  attempt,
  first,
});

const actionOf = (running: RunningRequest): TransactionAction => {
  const { request } = running;
  const { kind } = request;
  if (kind === 'transaction-open') return openingOf(running, request);
  if (kind === 'stream-save') return request;
  if (kind === 'stream-resume') return { kind, baton: request.baton, state: '' };
  const id = continuedId(request);
  const claim = claimOf(request);
  if (kind === 'transaction-claim') return { kind: 'claim', id, claim };
  return kind === 'transaction-commit'
    ? { kind: 'commit', id, claim, key: request.idempotencyKey ?? '' }
    : { kind: 'rollback', id, claim };
};

const transact = async (
  backend: Backend,
  running: RunningRequest,
  action: TransactionAction,
): Promise<AcceptedReply> => {
  const { user, requestId } = running.caller;
  running.enter('proposed');
  const step = { user, requestId, deadlineMs: proposeDeadlineMs, ...action };
  const reply = await backend.transact(step);
  // Hrana has an error code of its own for a transaction that ran out of time.
  const timedOut = reply.kind === 'refused' && reply.expired === true && isHrana(running.options);
  return accepted<AcceptedReply>(timedOut ? { ...reply, code: 'timeout' } : reply);
};

const resultOfStep = (reply: AcceptedReply): DataResult => {
  switch (reply.kind) {
    case 'opened':
      return jsonResult({
        id: reply.id,
        idle_ms: reply.idleMs,
        total_ms: reply.totalMs,
        block_ms: reply.blockMs,
      });
    case 'stream':
      return resultOf(Buffer.from(reply.state));
    case 'committed':
      return jsonResult({ state: 'committed', raft_index: reply.index }, reply.index);
    case 'rolled-back':
      return jsonResult({ state: 'rolled_back' });
    case 'state':
    case 'ran':
    case 'schema-changed':
      throw new InvariantError(`only a step with statements has the reply ${reply.kind}`);
  }
};
