// The API server's part of an interactive transaction, on the leader. Statements are authorized
// against the schema as the transaction has changed it, then run by the node that holds it.

import { CodedError } from '#base/errors.ts';
import { InvariantError, invariant } from '#base/invariant.ts';
import { type Awaitable, andThen, orElse } from '#base/io/awaitable.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { stepInProgress } from '#protocol/write-request.ts';
import type { RanReply, TransactionReply } from '#replication/transactions/replies.ts';
import type { TransactionAction } from '#replication/transactions/step-schema.ts';
import { credentialIdOf } from '#security/auth/principal.ts';
import type { AuthorizedSql, AuthorizeOptions, RequestAuthorizer } from './authorize.ts';
import type { Backend } from './backend.ts';
import { isUnauthorizedSql } from './caller.ts';
import {
  accepted,
  claimOf,
  continuedId,
  type DataReply,
  type DataRequest,
  type DataResult,
  resultOf,
  SchemaChanged,
  type SqlRequest,
} from './data-request.ts';
import { proposeDeadlineMs } from './limits.ts';
import { noMemoryError } from './memory-account.ts';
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
export const runTransactionStep = (
  services: StepServices,
  running: RunningRequest,
): Awaitable<DataReply> => {
  const { backend, authorizer, stepsInProgress } = services;
  if (!hasSql(running)) return transact(backend, running, actionOf(running)).then(replyOfStep);
  const { kind, transactionId } = running.request;
  if (kind === 'transaction-open') return openAndRun(services, running);
  if (kind === 'describe' && transactionId === undefined) return describe(authorizer, running, {});
  // Refuse parallel steps here, although the node also runs only one at a time. Before that, the
  // node would send each of them the transaction's schema changes, which can have megabytes.
  const key = `${transactionId} ${running.caller.user}`;
  const other = stepsInProgress.get(key);
  if (other !== undefined) return refuseParallelStep(backend, running, other);
  return runAlone(services, running, key);
};

const runAlone = async (services: StepServices, running: RunningSql, key: string) => {
  const { backend, authorizer, stepsInProgress } = services;
  stepsInProgress.set(key, running);
  try {
    if (running.request.kind === 'describe')
      return await describe(
        authorizer,
        running,
        connectionOf(running, await inspect(backend, running)),
      );
    const reply = await runOrInspect(services, running);
    const ran = reply.kind === 'state' ? await runInspected(services, running, reply) : reply;
    if (ran.kind === 'schema-changed') throw new SchemaChanged(ran.schemaIndex);
    invariant(ran.kind === 'ran', 'a step with a revision must run or be refused');
    return resultOfRun(ran);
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
const openAndRun = (services: StepServices, running: RunningSql): Promise<DataReply> =>
  andThen(authorizeForCommittedSchema(services.authorizer, running), (sql) =>
    sql === undefined
      ? transact(services.backend, running, actionOf(running))
      : run(services, running, sql),
  ).then(replyOfStep);

/**
 * Few transactions change the schema, so a step is first authorized for the committed schema. If
 * the transaction has changed it, the node runs nothing and returns those changes, and the step is
 * authorized again. Later steps of that transaction skip the first try, for which the reader would
 * have to undo the schema changes, and then apply them all again.
 */
const runOrInspect = (services: StepServices, running: RunningSql): Promise<AcceptedReply> => {
  const { backend, authorizer, migration } = services;
  if (migration.id === continuedId(running.request)) return inspect(backend, running);
  return andThen(authorizeForCommittedSchema(authorizer, running), (guess) =>
    guess === undefined ? inspect(backend, running) : run(services, running, guess),
  );
};

const runInspected = async (
  services: StepServices,
  running: RunningSql,
  state: TransactionState,
): Promise<AcceptedReply> => {
  services.migration.id = state.prefix.length > 0 ? continuedId(running.request) : undefined;
  const sql = await authorizeStep(services.authorizer, running, connectionOf(running, state));
  return run(services, running, sql, state.revision);
};

const resultOfRun = ({ json, open }: RanReply): DataResult =>
  open ? resultOf(json) : { ...resultOf(json), hasEndedTransaction: true };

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
const authorizeForCommittedSchema = (authorizer: RequestAuthorizer, running: RunningSql) =>
  orElse<AuthorizedSql | undefined>(
    () => authorizer.authorize(running, { prefix: [] }),
    (error) => {
      if (!isUnauthorized(error)) throw error;
      return undefined;
    },
  );

const run = (
  { backend, recorder }: StepServices,
  running: RunningSql,
  sql: AuthorizedSql,
  revision?: number,
): Promise<AcceptedReply> => {
  const { request, options, caller } = running;
  const { claim, foreignKeys, isBulk } = request;
  // In a stream a failed statement undoes only what it would undo in SQLite.
  return andThen(commandOf(caller, sql, { transaction: options.isStream !== true }), (command) => {
    const statements = {
      command,
      frees: sql.frees,
      rowids: sql.rowids,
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
    return transact(backend, running, action, (reply) => {
      const ran = reply.kind === 'opened' ? reply.first : reply;
      if (ran?.kind === 'ran') recorder.record(caller.user, sql, 'writer', ran.costs);
      if (ran?.kind === 'refused') recorder.recordRefusal(running, sql, 'writer', ran, startedMs);
    });
  });
};

/** The result columns of a statement, or its error. @throws CodedError */
export const describe = async (
  authorizer: RequestAuthorizer,
  running: RunningSql,
  connection: AuthorizeOptions,
): Promise<DataReply> => {
  const { description } = await authorizer.authorize(running, { ...connection, describe: true });
  return { kind: 'described', description: description ?? [] };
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
  running: RunningRequest,
  {
    foreignKeys,
    attempt,
    concurrency,
  }: Pick<SqlRequest, 'foreignKeys' | 'attempt' | 'concurrency'>,
  first?: Opening['first'],
): Opening => ({
  kind: 'open',
  credential: credentialIdOf(running.caller),
  address: running.caller.address,
  foreignKeys,
  concurrency,
  userTimeoutMs: running.checkAccess().limits.write_timeout_ms ?? 0,
  startWithinMs: running.startWithinMs,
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
  if (kind !== 'transaction-commit') return { kind: 'rollback', id, claim };
  const credential = credentialIdOf(running.caller);
  return { kind: 'commit', id, claim, credential, key: request.idempotencyKey ?? '' };
};

/** @throws CodedError, also before it returns */
const transact = (
  backend: Backend,
  running: RunningRequest,
  action: TransactionAction,
  record?: (reply: TransactionReply) => void,
): Promise<AcceptedReply> => {
  const { user, requestId } = running.caller;
  running.enter('proposed');
  const step = { user, requestId, deadlineMs: proposeDeadlineMs, ...action };
  return backend.transact(step).then((reply) => {
    record?.(reply);
    // A stream has an error code of its own for a transaction that ran out of time.
    const timedOut = reply.kind === 'refused' && reply.expired && running.options.isStream;
    return accepted<AcceptedReply>(timedOut === true ? { ...reply, code: 'timeout' } : reply);
  });
};

const replyOfStep = (reply: AcceptedReply): DataReply => {
  switch (reply.kind) {
    case 'opened':
      return { ...reply, first: reply.first && resultOfRun(reply.first) };
    case 'stream':
    case 'committed':
    case 'rolled-back':
      return reply;
    case 'state':
    case 'ran':
    case 'schema-changed':
      throw new InvariantError(`only a step with statements has the reply ${reply.kind}`);
  }
};
