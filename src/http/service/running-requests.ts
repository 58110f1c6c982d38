// Tracks the data requests that run in this API server, for `/queries`, for killing them and for
// the slow request log.

import type { RunningQuery } from '#http/backend.ts';
import { errorResponse } from '#http/error-response.ts';
import { listedRequestsMax, schemaAttemptsMin, schemaRetryMs } from '#http/limits.ts';
import { Slab } from '#io/slab.ts';
import type {
  DataDone,
  DataReply,
  DataRequest,
  RunningRequest,
  RunningState,
} from './data-request.ts';

/** The result of an attempt to kill a request. */
export type KillResult = 'killed' | 'unknown' | 'proposed' | 'forwarded';

/** An entry of the slow request log. */
export type SlowRequest = Omit<RunningQuery, 'state'>;

/** See {@link RunningRequests}. */
export interface RunningRequestsOptions {
  /** A monotonic clock, milliseconds. */
  readonly nowMs: () => number;
  /** The threshold of the slow request log; 0 disables it. */
  readonly slowMs: number;
  /** Whether `"text"` may be a string literal. */
  readonly doubleQuotedStrings: boolean;
  /** Cancels a request's reader jobs. Returns whether there were any. */
  readonly cancel: (requestId: string) => boolean;
  /** Asks the leader to cancel a forwarded query. */
  readonly abandon: (requestId: string) => void;
  readonly onSlow: (slow: SlowRequest) => void;
}

export class RunningRequests {
  readonly #options: RunningRequestsOptions;
  readonly #running = new Slab<RunningRequest>();
  /** Counts of slow and of killed requests. */
  slowTotal = 0;
  killedTotal = 0;

  constructor(options: RunningRequestsOptions) {
    this.#options = options;
  }

  /** Registers a request. The returned function ends it and passes on only the first reply. */
  begin(request: DataRequest, done: DataDone): DataDone {
    const startedMs = this.#options.nowMs();
    const running: RunningRequest = {
      request,
      startedMs,
      done,
      state: 'waiting',
      schemaRetries: 0,
      slot: -1,
    };
    running.slot = this.#running.put(running);
    request.running = running;
    return (reply) => this.#end(running, reply);
  }

  /** Records a new state. Returns false if the request has ended; the caller must then stop. */
  enter(request: DataRequest, state: RunningState): boolean {
    const { running } = request;
    if (running === undefined || running.slot < 0) return false;
    running.state = state;
    return true;
  }

  /** Counts an attempt that met a changed schema. Returns whether to make another. */
  retryAfterSchemaChange({ running, timeoutMs }: DataRequest): boolean {
    if (running === undefined) return false;
    running.schemaRetries += 1;
    const elapsedMs = this.#options.nowMs() - running.startedMs;
    return (
      running.schemaRetries < schemaAttemptsMin || elapsedMs < Math.min(timeoutMs, schemaRetryMs)
    );
  }

  /** Lists the oldest running requests. */
  list(): readonly RunningQuery[] {
    return this.#all()
      .sort((left, right) => left.startedMs - right.startedMs)
      .slice(0, listedRequestsMax)
      .map((running) => ({ ...this.#describe(running), state: running.state }));
  }

  /** Kills the requests with this id. Proposed and forwarded requests are only reported. */
  kill(id: string): KillResult {
    let result: KillResult = 'unknown';
    for (const running of this.#all()) {
      if (running.request.requestId !== id) continue;
      if (running.state === 'proposed' || running.state === 'forwarded') {
        // The steps of a load share one id, so another match may have been killed.
        if (result === 'unknown') result = running.state;
        continue;
      }
      result = 'killed';
      this.#end(running, killedReply(running.request));
    }
    if (this.#options.cancel(id)) result = 'killed';
    if (result === 'killed') this.killedTotal += 1;
    return result;
  }

  /** Cancels reads whose client has disconnected. Writes continue, and stay connected. */
  cancelAbandonedReads(): void {
    for (const running of this.#all()) {
      const { request, state, startedMs } = running;
      // Restarts the idle timer: a write, or a pipeline of reads, may take longer than that.
      if (request.kind !== 'query' || request.client?.readable === true)
        request.client?.setTimeout?.(request.client.timeout ?? 0);
      const isAtLeader = state === 'forwarded' && request.kind === 'query';
      if (!(state === 'reading' || isAtLeader) || request.client?.readable !== false) continue;
      if (this.#options.nowMs() - startedMs < halfCloseGraceMs) continue;
      this.#end(running, killedReply(request, abandonedMessage));
      if (isAtLeader) this.#options.abandon(request.requestId);
      else this.#options.cancel(request.requestId);
    }
  }

  #all(): RunningRequest[] {
    const all: RunningRequest[] = [];
    this.#running.forEach((running) => {
      all.push(running);
    });
    return all;
  }

  #end(running: RunningRequest, reply: DataReply): void {
    if (running.slot < 0) return;
    this.#running.take(running.slot);
    running.slot = -1;
    const { slowMs, nowMs, onSlow } = this.#options;
    const isSlow = slowMs > 0 && nowMs() - running.startedMs >= slowMs;
    // The leader logs forwarded requests.
    if (isSlow && running.state !== 'forwarded' && running.request.kind !== 'load-step') {
      this.slowTotal += 1;
      onSlow(this.#describe(running));
    }
    running.done(reply);
  }

  #describe(running: RunningRequest): SlowRequest {
    const { request, startedMs } = running;
    const { doubleQuotedStrings, nowMs } = this.#options;
    running.redacted ??= redactSql(request.texts[0] ?? '', doubleQuotedStrings);
    return {
      id: request.requestId,
      user: request.user,
      address: request.clientAddress,
      kind: request.kind,
      text: running.redacted,
      statements: request.statements.length,
      ms: Math.round(nowMs() - startedMs),
    };
  }
}

/** A half-closed client looks disconnected but may still be reading, so it gets this long. */
const halfCloseGraceMs = 1000;

const abandonedMessage =
  'The connection was closed during the read; keep it open until the response arrives';

const killedReply = ({ kind }: DataRequest, message = killedMessage): DataReply => ({
  kind: 'error',
  response: errorResponse('killed', message, kind === 'query' ? undefined : 'no'),
});

/** The error message of a killed request. */
export const killedMessage =
  'A user with the permission kill ended this request; check with them before you send it again';

/** Longer texts are truncated. */
const shownCharactersMax = 200;

/** Only this much is scanned. Whitespace and comments in it are dropped. */
const scannedCharactersMax = 2000;

/** Matches literals, quoted names, comments, and numbers outside names and parameters. */
const tokenPattern =
  /[xX]?'(?:[^']|'')*'?|"(?:[^"]|"")*"?|`(?:[^`]|``)*`?|\[[^\]]*\]?|--[^\n]*|\/\*[\s\S]*?(?:\*\/|$)|(?<![\w?:@$])\.?\d[\w.]*(?:(?<=[eE])[+-]\d+)?/g;

const redactToken = (token: string, hidesDoubleQuoted: boolean): string => {
  if (token.startsWith('-') || token.startsWith('/')) return ' ';
  if (token.startsWith('"')) return hidesDoubleQuoted ? '?' : token;
  return token.startsWith('`') || token.startsWith('[') ? token : '?';
};

/** White space and control characters. */
const whitespacePattern = /[\s\p{Cc}]+/gu;

/**
 * Formats a statement as one short line, with `?` in place of each literal.
 *
 * @param hidesDoubleQuoted whether `"text"` may be a string (`compat.doubleQuotedStrings`)
 */
export const redactSql = (text: string, hidesDoubleQuoted: boolean): string => {
  const prefix = text.slice(0, scannedCharactersMax);
  const line = prefix
    .replace(tokenPattern, (token) => redactToken(token, hidesDoubleQuoted))
    .replace(whitespacePattern, ' ')
    .trim();
  const isComplete = line.length <= shownCharactersMax && prefix.length === text.length;
  return isComplete ? line : `${line.slice(0, shownCharactersMax)}…`;
};
