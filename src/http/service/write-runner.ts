// The API server's part of a write on the leader: authorizes it, submits it to the sequencer, and
// authorizes it again if the schema has changed in between.

import { createHash } from 'node:crypto';
import type { Auth } from '#auth/auth.ts';
import type { Backend } from '#http/backend.ts';
import { errorResponse, errorResponseFrom } from '#http/error-response.ts';
import { proposeDeadlineMs, vacuumDeadlineMs } from '#http/limits.ts';
import type { ProposeReply } from '#protocol/backend.ts';
import type { Idempotency } from '#protocol/command.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { decodeOutcome, type Outcome, renderBits } from '#protocol/outcome.ts';
import type { WriteTimeouts } from '#replication/write-path.ts';
import type { RequestAuthorization, RequestAuthorizer } from './authorize.ts';
import {
  type DataDone,
  type DataReply,
  type DataRequest,
  guardRequestCallback,
  type OnFault,
  schemaChangedReply,
} from './data-request.ts';
import type { RunningRequests } from './running-requests.ts';

/** The inputs for choosing the time limit. The leader's record of the user is authoritative. */
export const timeoutsOf = (
  { kind, user, dbTimeoutMs = 0 }: DataRequest,
  changesSchema: boolean,
  auth: Pick<Auth, 'principal'>,
): WriteTimeouts => ({
  long: changesSchema || kind === 'load',
  userTimeoutMs: auth.principal(user)?.limits.write_timeout_ms ?? 0,
  dbTimeoutMs,
});

/** Runs writes on the leader. */
export class WriteRunner {
  readonly #backend: Backend;
  readonly #authorizer: RequestAuthorizer;
  readonly #auth: Pick<Auth, 'principal'>;
  readonly #onFault: OnFault;
  readonly #running: RunningRequests;

  constructor(
    backend: Backend,
    authorizer: RequestAuthorizer,
    running: RunningRequests,
    onFault: OnFault,
    auth: Pick<Auth, 'principal'>,
  ) {
    this.#auth = auth;
    this.#onFault = onFault;
    this.#backend = backend;
    this.#authorizer = authorizer;
    this.#running = running;
  }

  /** Authorizes and proposes a write. */
  run(request: DataRequest, done: DataDone): void {
    if (!this.#running.enter(request, 'authorizing')) return;
    const onAuthorized = (decision: RequestAuthorization): void => {
      if (decision.kind === 'refused') done({ kind: 'error', response: decision.response });
      else this.#propose(request, decision, done);
    };
    this.#authorizer.authorize(
      request,
      guardRequestCallback(this.#onFault, request, done, onAuthorized),
    );
  }

  #propose(
    request: DataRequest,
    decision: Extract<RequestAuthorization, { kind: 'authorized' }>,
    done: DataDone,
  ): void {
    const { transaction, user, requestId, render, idempotencyKey } = request;
    const { texts, statements, schemaIndex } = decision;
    const changesSchema = decision.access === 'schema';
    const fields = {
      texts,
      statements,
      transaction,
      schemaIndex,
      changesSchema,
      foreignKeys: request.foreignKeys,
      user,
      requestId,
    };
    let command: Buffer;
    try {
      command = encodeCommand(
        idempotencyKey === '' ? fields : { ...fields, idempotency: idempotencyOf(request) },
      );
    } catch (error) {
      // Encoding fails for a lone surrogate, or if a limit of the codec is exceeded.
      done({ kind: 'error', response: { ...errorResponseFrom(error), applied: 'no' } });
      return;
    }
    const proposal = {
      command,
      render,
      user,
      requestId,
      ...timeoutsOf(request, changesSchema, this.#auth),
      frees: decision.frees,
      deadlineMs: proposeDeadlineMs,
    };
    if (!this.#running.enter(request, 'proposed')) return;
    const warning = decision.unordered ? unorderedLimitWarning : '';
    const finish: DataDone = (data) => {
      if (data.kind !== 'results') done(data);
      else if (decision.vacuum) this.#vacuum(request, { ...data, warning }, done);
      else done(warning === '' ? data : { ...data, warning });
    };
    const onReply = (reply: ProposeReply): void => {
      this.#handleProposeReply(request, reply, finish, done);
    };
    this.#backend.propose(proposal, guardRequestCallback(this.#onFault, request, done, onReply));
  }

  /** VACUUM replaces the database file, so it is an entry of its own, after the request's. */
  #vacuum(
    request: DataRequest,
    results: Extract<DataReply, { kind: 'results' }>,
    done: DataDone,
  ): void {
    const { user, requestId, render } = request;
    const command = encodeMaintenance('vacuum');
    const onReply = (reply: ProposeReply): void => {
      if (reply.kind !== 'refused') done({ ...results, raftIndex: reply.index });
      else
        done({
          ...results,
          error:
            results.error ||
            `the request was applied, but its VACUUM may not have run: ${reply.message}`,
        });
    };
    this.#backend.propose(
      { command, render, user, requestId, long: true, frees: true, deadlineMs: vacuumDeadlineMs },
      guardRequestCallback(this.#onFault, request, done, onReply),
    );
  }

  /**
   * `done` gets this attempt's reply; `doneAfterRetry` gets that of a further attempt.
   */
  #handleProposeReply(
    request: DataRequest,
    reply: ProposeReply,
    done: DataDone,
    doneAfterRetry: DataDone,
  ): void {
    if (reply.kind === 'refused') {
      done({ kind: 'error', response: errorResponse(reply.code, reply.message, reply.applied) });
      return;
    }
    const outcome = tryDecodeOutcome(reply.outcome);
    // Only the look-up of a transaction has the outcome `conflict`.
    if (outcome === undefined || outcome.kind === 'conflict') {
      const message = 'The write was applied, but its result cannot be read';
      done({ kind: 'error', response: errorResponse('result_lost', message, 'yes') });
      return;
    }
    if (outcome.kind === 'results') {
      const { json, error } = outcome;
      done({ kind: 'results', json, error, raftIndex: reply.index, servedBy: '', warning: '' });
      return;
    }
    if (outcome.kind === 'repeated') {
      done(repeatedReply(outcome));
      return;
    }
    if (outcome.kind === 'key-reused') {
      done({ kind: 'error', response: errorResponse('key_reused', keyReusedMessage, 'no') });
      return;
    }
    this.#authorizer.advance(outcome.schemaIndex);
    if (this.#running.retryAfterSchemaChange(request)) this.run(request, doneAfterRetry);
    else done(schemaChangedReply());
  }
}

const unorderedLimitWarning =
  'limit_unordered: LIMIT without ORDER BY on a unique key; which rows it takes may change with the query plan';

/** The stored reply to an earlier request with the same idempotency key. */
const repeatedReply = ({
  index,
  json,
  error,
  lost,
}: Extract<Outcome, { kind: 'repeated' }>): DataReply => {
  if (!lost) return { kind: 'results', json, error, raftIndex: index, servedBy: '', warning: '' };
  const message = `The write was already applied as entry ${index}; its results were not kept`;
  return { kind: 'error', response: errorResponse('result_lost', message, 'yes') };
};

const keyReusedMessage = 'This Idempotency-Key was used for another request; use a new key';

/** Decodes the outcome of a proposal, or returns undefined if it is malformed. */
export const tryDecodeOutcome = (bytes: Uint8Array): Outcome | undefined => {
  try {
    return decodeOutcome(bytes);
  } catch {
    return undefined;
  }
};

/**
 * Identifies a request by its key and a digest of its content. Results are stored already rendered,
 * so the digest covers the render options, except timings, which are never stored.
 *
 * @throws CodedError `bad_request` as `encodeCommand` does
 */
const idempotencyOf = (request: DataRequest): Idempotency => {
  const { idempotencyKey: key, kind, texts, statements, transaction } = request;
  const render = request.render & ~renderBits.timings;
  const command = encodeCommand({
    texts,
    statements,
    transaction,
    schemaIndex: 0,
    changesSchema: false,
    user: '',
    requestId: '',
  });
  const digest = createHash('sha256').update(`${kind} ${render} `).update(command).digest();
  return { key, digest, render };
};
