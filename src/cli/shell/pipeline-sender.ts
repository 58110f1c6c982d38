// Sends the shell's pipelines, and repeats them as base/repeat-rule.ts decides.
import { randomUUID } from 'node:crypto';
import { CodedError, isErrorCode } from '#base/errors.ts';
import {
  type Attempt,
  type CallError,
  type CallKind,
  type Failure,
  failureOfLoss,
  headersOf,
  markAgeMsMax,
  resultOfReply,
  sendRepeatably,
} from '#base/repeat-rule.ts';
import { type ApiClient, responseError } from '#cli/client/api-client.ts';
import type { RunOptions } from './connection.ts';
import type { PipelineResponse } from './pipeline.ts';

export interface PipelineCall extends RunOptions {
  readonly kind: CallKind;
  /** Of the open transaction. Without one, a new stream begins from `state`. */
  readonly baton: string | null;
  /** The pragmas and counters, from an earlier response. */
  readonly state: string | undefined;
  readonly requests: readonly object[];
  readonly timeoutMs: number;
}

export interface PipelineSender {
  /** @throws CodedError whose `applied` is true of all attempts, if it is set */
  send(call: PipelineCall): Promise<PipelineResponse>;
}

/** With these system calls fails a request that has not left. */
const connectingCalls: readonly unknown[] = ['connect', 'getaddrinfo'];

const interrupted: CallError = { code: 'UNREACHABLE', message: 'interrupted' };

const cutShort = (cause: unknown): CodedError =>
  new CodedError('unreachable', 'the response was cut short', { cause });

/** What a call has heard last. It gives the error the words and the exit code of the commands. */
interface Exchanges {
  lastError: CodedError | undefined;
}

export class RepeatingSender implements PipelineSender {
  readonly #client: ApiClient;
  #mark: { readonly text: string; readonly atMs: number } | undefined;

  constructor(client: ApiClient) {
    this.#client = client;
  }

  /**
   * Whether the node has the route, which 2.0 lacks. Its reply also brings the first mark.
   *
   * @throws CodedError
   */
  async probe(): Promise<boolean> {
    const headers = { 'idempotency-key': randomUUID() };
    const { status } = await this.#post('', '{"requests":[]}', headers);
    return status !== 404;
  }

  async send(call: PipelineCall): Promise<PipelineResponse> {
    const { kind, baton, state, requests, timeoutMs, signal } = call;
    const body = JSON.stringify({
      // Without any baton, the stream has the cluster's defaults.
      baton: baton ?? (state === undefined ? null : `s~${state}`),
      // The route commits only with `close`.
      requests: kind === 'commit' ? [...requests, { type: 'close' }] : requests,
      plain_values: true,
    });
    const startedMs = performance.now();
    const exchanges: Exchanges = { lastError: undefined };
    const outcome = await sendRepeatably<PipelineResponse>(
      { kind, key: randomUUID(), timeoutMs },
      {
        elapsedMs: () => performance.now() - startedMs,
        recentMark: () =>
          this.#mark && Date.now() - this.#mark.atMs < markAgeMsMax ? this.#mark.text : undefined,
        prepare: () => (signal?.aborted ? interrupted : undefined),
        send: (attempt) => this.#attempt(call, body, attempt, exchanges),
        pause: (ms) => new Promise((resolve) => setTimeout(resolve, ms, false)),
      },
    );
    if ('results' in outcome) return outcome;
    throw errorOf(outcome, exchanges.lastError ?? new CodedError('unreachable', outcome.message));
  }

  async #attempt(
    { level, signal }: PipelineCall,
    body: string,
    attempt: Attempt,
    exchanges: Exchanges,
  ): Promise<PipelineResponse | Failure> {
    const { origin } = this.#client.connection.url;
    try {
      const limits = { timeoutMs: attempt.timeoutMs, signal };
      const { status, text } = await this.#post(
        `?level=${level}`,
        body,
        headersOf(attempt),
        limits,
      );
      const result = resultOfReply<PipelineResponse>(status, text, origin);
      if (!('results' in result)) exchanges.lastError = errorOfReply(status, text, result);
      return result;
    } catch (thrown) {
      const error = thrown instanceof CodedError ? thrown : cutShort(thrown);
      exchanges.lastError = error;
      const { code, syscall } = (error.cause ?? {}) as NodeJS.ErrnoException;
      if (error.code === 'certificate_invalid' || code === 'EPROTO')
        return { ...failureOfLoss(error.message, false), code: 'TLS_FAILED', isTemporary: false };
      return failureOfLoss(error.message, !connectingCalls.includes(syscall));
    }
  }

  async #post(query: string, body: string, headers: Record<string, string>, limits = {}) {
    const path = `/db/repeatable${query}`;
    const { status, body: response } = await this.#client.open({ path, body, headers, ...limits });
    const text = Buffer.concat((await response.toArray()) as Buffer[]).toString('utf8');
    const mark = response.headers['stockade-mark'];
    if (typeof mark === 'string') this.#mark = { text: mark, atMs: Date.now() };
    return { status, text };
  }
}

/** Where libSQL has no code, the route answers with that of Stockade in upper case. */
const errorOfReply = (status: number, text: string, failure: Failure): CodedError => {
  if (status === 200) return cutShort(undefined);
  const error = responseError(status, text);
  const code = failure.code.toLowerCase();
  return isErrorCode(code) ? new CodedError(code, failure.message, error.details) : error;
};

/** Its `cause` is `outcome`. */
const errorOf = (outcome: CallError, { code, message, details }: CodedError): CodedError => {
  if (outcome.code !== 'OUTCOME_UNKNOWN')
    return new CodedError(code, message, { ...details, applied: 'no', cause: outcome });
  const hint = 'It may have been applied, or may still be, so check the data before you repeat it.';
  return new CodedError(code, message, { hint, applied: 'unknown', cause: outcome });
};

/** Sends each pipeline once, to a node of 2.0. See protocol/previous-release.ts. */
export const singleAttemptSender = (client: ApiClient): PipelineSender => ({
  send: async ({ baton, state = null, requests, level, timeoutMs, signal }) => {
    const body = JSON.stringify({ baton: baton ?? state, requests });
    try {
      const request = { path: `/db/pipeline?level=${level}`, body, signal };
      const text = await client.request({ ...request, timeoutMs });
      const response = JSON.parse(text) as PipelineResponse;
      const idleBaton = response.transaction?.state === 'none' ? response.baton : null;
      return idleBaton === null ? response : { ...response, state: idleBaton };
    } catch (error) {
      throw error instanceof CodedError ? error : cutShort(error);
    }
  },
});
