// The API server's part of an interactive transaction, on the leader. Statements are authorized
// against the schema as the transaction has changed it, then run by the node that holds it.

import { CodedError } from '#errors.ts';
import type { Backend } from '#http/backend.ts';
import { proposeDeadlineMs } from '#http/limits.ts';
import { invariant, unreachable } from '#invariant.ts';
import type { AuthorizationOptions } from '#protocol/authorization.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import type { ForwardKind } from '#protocol/forward.ts';
import type { TransactionAction, TransactionReply } from '#transactions/transactions.ts';
import type { AuthorizeOptions, RequestAuthorizer } from './authorize.ts';
import {
  accepted,
  type DataRequest,
  type DataResult,
  isHrana,
  jsonResult,
  resultOf,
  SchemaChanged,
} from './data-request.ts';
import type { RunningRequest } from './running-requests.ts';
import { commandOf, timeoutsOf } from './writes.ts';

type AcceptedReply = Exclude<TransactionReply, BackendRefusal>;

/** Whether a request is a step of an interactive transaction or of a Hrana stream. */
export const isTransactionStep = (kind: ForwardKind): boolean =>
  kind.startsWith('transaction-') || kind.startsWith('stream-') || kind === 'describe';

/** @throws CodedError, SchemaChanged */
export const runTransactionStep = async (
  backend: Backend,
  authorizer: RequestAuthorizer,
  running: RunningRequest,
): Promise<DataResult> => {
  const { request, caller } = running;
  const { kind, transactionId: id, render } = request;
  if (kind === 'describe')
    return describe(authorizer, running, id === '' ? {} : await inspect(backend, running));
  if (kind !== 'transaction-run')
    return resultOfStep(await transact(backend, running, actionOf(request)));
  const { revision, ...state } = await inspect(backend, running);
  const sql = await authorizer.authorize(running, state);
  // In Hrana a failed statement undoes only what it would undo in SQLite.
  const command = commandOf(caller, sql, { transaction: !isHrana(request) });
  const timeouts = timeoutsOf(request, sql, running.enter('authorizing'));
  const action = { kind: 'run', id, revision, command, render, ...timeouts } as const;
  const reply = await transact(backend, running, action);
  if (reply.kind === 'schema-changed') throw new SchemaChanged(reply.schemaIndex);
  const isRolledBack = reply.kind === 'ran' && !reply.open && isHrana(request);
  return {
    ...resultOfStep(reply),
    error: isRolledBack ? 'the statement ended its transaction' : '',
  };
};

/** The result columns of a statement, or its error. @throws CodedError */
export const describe = async (
  authorizer: RequestAuthorizer,
  running: RunningRequest,
  connection: AuthorizeOptions,
): Promise<DataResult> => {
  const { description } = await authorizer.authorize(running, { ...connection, describe: true });
  return jsonResult(description ?? []);
};

/** A step is authorized with the settings of its transaction, whatever its request says. */
const inspect = async (
  backend: Backend,
  running: RunningRequest,
): Promise<AuthorizationOptions & { readonly revision: number }> => {
  const id = running.request.transactionId;
  const state = await transact(backend, running, { kind: 'inspect', id });
  invariant(state.kind === 'state', 'inspecting a transaction must return its state');
  return { revision: state.revision, prefix: state.prefix, foreignKeys: state.foreignKeys };
};

const actionOf = (request: DataRequest): TransactionAction => {
  const { kind, transactionId: id, idempotencyKey: key, foreignKeys, statements } = request;
  if (kind === 'transaction-open') return { kind: 'open', foreignKeys };
  if (kind === 'transaction-commit') return { kind: 'commit', id, key };
  if (kind !== 'stream-save' && kind !== 'stream-resume') return { kind: 'rollback', id };
  const [baton, state = ''] = statements[0]?.positional ?? [];
  return { kind, baton: String(baton), state: String(state) };
};

const transact = async (
  backend: Backend,
  running: RunningRequest,
  action: TransactionAction,
): Promise<AcceptedReply> => {
  const { user, requestId } = running.caller;
  running.enter('proposed');
  const step = { ...action, user, requestId, deadlineMs: proposeDeadlineMs };
  const reply = await backend.transact(step);
  // Hrana has an error code of its own for a transaction that ran out of time.
  const timedOut = reply.kind === 'refused' && reply.expired === true && isHrana(running.request);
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
    case 'state':
      return jsonResult({ state: 'open' });
    case 'stream':
      return resultOf(Buffer.from(reply.state));
    case 'ran':
      return resultOf(reply.json);
    case 'committed':
      return jsonResult({ state: 'committed', raft_index: reply.index }, reply.index);
    case 'rolled-back':
      return jsonResult({ state: 'rolled_back' });
    case 'schema-changed':
      throw new CodedError(
        'schema_changed',
        'The schema changed after the statements were authorized; send them again',
      );
    default:
      return unreachable(reply);
  }
};
