// The API server's part of an interactive transaction, on the leader. Statements are authorized
// against the schema as the transaction has changed it, then run by the node that holds it.

import type { Auth } from '#auth/auth.ts';
import type { Backend } from '#http/backend.ts';
import { type ErrorResponse, errorResponse, errorResponseFrom } from '#http/error-response.ts';
import { proposeDeadlineMs } from '#http/limits.ts';
import { unreachable } from '#invariant.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import type { ForwardKind } from '#protocol/forward.ts';
import { renderBits } from '#protocol/outcome.ts';
import { refused } from '#protocol/write-request.ts';
import type { TransactionAction, TransactionReply } from '#transactions/transactions.ts';
import type { RequestAuthorization, RequestAuthorizer } from './authorize.ts';
import { type DataReply, type DataRequest, resultsReply } from './data-request.ts';
import type { RunningRequests } from './running-requests.ts';
import { timeoutsOf } from './write-runner.ts';

/** Whether a request is a step of an interactive transaction or of a Hrana stream. */
export const isTransactionStep = (kind: ForwardKind): boolean =>
  kind.startsWith('transaction-') || kind.startsWith('stream-') || kind === 'describe';

export class TransactionRunner {
  readonly #backend: Backend;
  readonly #authorizer: RequestAuthorizer;
  readonly #running: RunningRequests;
  readonly #auth: Pick<Auth, 'principal'>;

  constructor(
    backend: Backend,
    authorizer: RequestAuthorizer,
    running: RunningRequests,
    auth: Pick<Auth, 'principal'>,
  ) {
    this.#backend = backend;
    this.#authorizer = authorizer;
    this.#running = running;
    this.#auth = auth;
  }

  async run(request: DataRequest): Promise<DataReply> {
    const { kind, transactionId: id = '', idempotencyKey: key } = request;
    if (kind === 'transaction-run') return this.#runStatements(request, id);
    if (kind === 'describe') return this.#describe(request, id);
    let action: TransactionAction = { kind: 'open', foreignKeys: request.foreignKeys };
    if (kind === 'stream-save' || kind === 'stream-resume') {
      const [baton, state = ''] = request.statements[0]?.positional ?? [];
      action = { kind, baton: String(baton), state: String(state) };
    }
    if (kind === 'transaction-commit') action = { kind: 'commit', id, key };
    if (kind === 'transaction-rollback') action = { kind: 'rollback', id };
    return replyOf(await this.#transact(request, action));
  }

  /** Responds with the result columns as a JSON array, or with SQLite's error as a string. */
  async #describe(request: DataRequest, id: string): Promise<DataReply> {
    const state = id === '' ? undefined : await this.#transact(request, { kind: 'inspect', id });
    if (state !== undefined && state.kind !== 'state') return replyOf(state);
    const result = await new Promise<RequestAuthorization>((resolve) => {
      this.#authorizer.authorize({ ...request, prefix: state?.prefix, describe: true }, resolve);
    });
    return result.kind === 'refused'
      ? errorReply(result.response)
      : bodyReply(result.description ?? []);
  }

  async #runStatements(request: DataRequest, id: string): Promise<DataReply> {
    const { user, requestId, render } = request;
    for (;;) {
      const state = await this.#transact(request, { kind: 'inspect', id });
      if (state.kind !== 'state') return replyOf(state);
      const { prefix, revision } = state;
      this.#running.enter(request, 'authorizing');
      const decision = await new Promise<RequestAuthorization>((resolve) => {
        this.#authorizer.authorize({ ...request, prefix }, resolve);
      });
      if (decision.kind === 'refused') return errorReply(decision.response);
      const { texts, statements, schemaIndex } = decision;
      const changesSchema = decision.access === 'schema';
      let command: Buffer;
      try {
        command = encodeCommand({
          texts,
          statements,
          schemaIndex,
          changesSchema,
          // In Hrana a failed statement undoes only what it would undo in SQLite.
          transaction: !isHrana(request),
          user,
          requestId,
        });
      } catch (error) {
        return errorReply({ ...errorResponseFrom(error), applied: 'no' });
      }
      const timeouts = timeoutsOf(request, changesSchema, this.#auth);
      const reply = await this.#transact(request, {
        kind: 'run',
        id,
        revision,
        command,
        render,
        ...timeouts,
      });
      if (reply.kind !== 'schema-changed' || !this.#running.retryAfterSchemaChange(request))
        return replyOf(reply);
      this.#authorizer.advance(reply.schemaIndex);
    }
  }

  #transact(request: DataRequest, action: TransactionAction): Promise<TransactionReply> {
    const { user, requestId } = request;
    return new Promise((resolve) => {
      const step = { ...action, user, requestId, deadlineMs: proposeDeadlineMs };
      const done = (reply: TransactionReply): void => {
        // Hrana has an error code of its own for a transaction that ran out of time.
        const timedOut = reply.kind === 'refused' && reply.expired === true && isHrana(request);
        resolve(timedOut ? { ...reply, code: 'timeout' } : reply);
      };
      if (this.#running.enter(request, 'proposed')) this.#backend.transact(step, done);
      else resolve(refused('killed', 'the request was killed'));
    });
  }
}

const isHrana = ({ render }: DataRequest): boolean => (render & renderBits.hrana) !== 0;

const errorReply = (response: ErrorResponse): DataReply => ({ kind: 'error', response });

const bodyReply = (body: unknown, raftIndex = 0): DataReply =>
  resultsReply(Buffer.from(JSON.stringify(body)), raftIndex);

const schemaChangedMessage =
  'The schema changed after the statements were authorized; send them again';

const replyOf = (reply: TransactionReply): DataReply => {
  switch (reply.kind) {
    case 'opened':
      return bodyReply({
        id: reply.id,
        idle_ms: reply.idleMs,
        total_ms: reply.totalMs,
        block_ms: reply.blockMs,
      });
    case 'state':
      return bodyReply({ state: 'open' });
    case 'stream':
      return resultsReply(Buffer.from(reply.state), 0);
    case 'ran':
      return resultsReply(reply.json, 0);
    case 'committed':
      return bodyReply({ state: 'committed', raft_index: reply.index }, reply.index);
    case 'rolled-back':
      return bodyReply({ state: 'rolled_back' });
    case 'schema-changed':
      return errorReply(errorResponse('schema_changed', schemaChangedMessage, 'no'));
    case 'refused':
      return errorReply(errorResponse(reply.code, reply.message, reply.applied));
    default:
      return unreachable(reply);
  }
};
