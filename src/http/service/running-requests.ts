// The requests for data that are under way in this API server: who sent them, how far they are, for
// how long. From here one is ended before it is done, and here it shows which were slow.

import type { RunningQuery } from '#http/backend.ts';
import { errorResponse } from '#http/error-response.ts';
import { runningShownMax } from '#http/limits.ts';
import { Places } from '#places.ts';
import type { DataDone, DataReply, DataRequest } from './data-request.ts';

/** How far a request is: from `proposed` on the node has it, from `forwarded` on the leader. */
export type RunningState = RunningQuery['state'];

/** What came of the wish to end a request. */
export type KillVerdict = 'killed' | 'unknown' | 'proposed' | 'forwarded';

/** A request that took long; for the log. */
export type SlowRequest = Omit<RunningQuery, 'state'>;

/** See {@link RunningRequests}. */
export interface RunningOptions {
  /** A monotonic clock, milliseconds. */
  readonly nowMs: () => number;
  /** From then on a request is slow; 0: none is. */
  readonly slowMs: number;
  /** `"text"` may be a string here. */
  readonly doubleQuotedStrings: boolean;
  /** Ends what runs in readers for a request; whether there was something. */
  readonly cancel: (requestId: string) => boolean;
  /** Tells the leader that nobody waits for a query that was forwarded to it. */
  readonly abandon: (requestId: string) => void;
  readonly onSlow: (slow: SlowRequest) => void;
}

/** How far a request is; its own, for who has the request. */
export interface Running {
  readonly request: DataRequest;
  readonly startedMs: number;
  readonly done: DataDone;
  state: RunningState;
  /** -1: it has ended. */
  place: number;
  /** Its text as it is shown, once somebody has asked. */
  shown?: string;
}

/** All of them. */
export class RunningRequests {
  readonly #options: RunningOptions;
  readonly #running = new Places<Running>();
  /** Requests that were slow, and requests that were ended from here. */
  slow = 0;
  killed = 0;

  constructor(options: RunningOptions) {
    this.#options = options;
  }

  /** A request begins; the function that is returned ends it, and passes its reply on once. */
  begin(request: DataRequest, done: DataDone): DataDone {
    const startedMs = this.#options.nowMs();
    const running: Running = { request, startedMs, done, state: 'waiting', place: -1 };
    running.place = this.#running.put(running);
    request.running = running;
    return (reply) => this.#end(running, reply);
  }

  /** A request has come so far; false: it was ended meanwhile, and nothing more is done for it. */
  enter(request: DataRequest, state: RunningState): boolean {
    const { running } = request;
    if (running === undefined || running.place < 0) return false;
    running.state = state;
    return true;
  }

  /** What is under way, oldest first; no more than so many are shown. */
  list(): readonly RunningQuery[] {
    return this.#all()
      .sort((one, other) => one.startedMs - other.startedMs)
      .slice(0, runningShownMax)
      .map((running) => ({ ...this.#shown(running), state: running.state }));
  }

  /**
   * Ends the requests of an id, as far as that can be done here: what the node or the leader has
   * is not ended, but named.
   */
  kill(id: string): KillVerdict {
    let verdict: KillVerdict = 'unknown';
    for (const running of this.#all()) {
      if (running.request.requestId !== id) continue;
      if (running.state === 'proposed' || running.state === 'forwarded') {
        // A load is judged piece by piece between its proposals.
        if (verdict === 'unknown') verdict = running.state;
        continue;
      }
      verdict = 'killed';
      this.#end(running, killedReply(running.request));
    }
    if (this.#options.cancel(id)) verdict = 'killed';
    if (verdict === 'killed') this.killed += 1;
    return verdict;
  }

  /** Ends reads that nobody waits for any more; a write goes on, as its client must expect. */
  endAbandoned(): void {
    for (const running of this.#all()) {
      const { request, state, startedMs } = running;
      const isAtLeader = state === 'forwarded' && request.kind === 'query';
      if (!(state === 'reading' || isAtLeader) || request.client?.readable !== false) continue;
      if (this.#options.nowMs() - startedMs < halfClosedMs) continue;
      this.#end(running, killedReply(request, abandoned));
      if (isAtLeader) this.#options.abandon(request.requestId);
      else this.#options.cancel(request.requestId);
    }
  }

  #all(): Running[] {
    const all: Running[] = [];
    this.#running.forEach((running) => {
      all.push(running);
    });
    return all;
  }

  #end(running: Running, reply: DataReply): void {
    // Ended before: whatever comes later is nobody's.
    if (running.place < 0) return;
    this.#running.take(running.place);
    running.place = -1;
    const { slowMs, nowMs, onSlow } = this.#options;
    const isSlow = slowMs > 0 && nowMs() - running.startedMs >= slowMs;
    // The leader tells of those that it ran.
    if (isSlow && running.state !== 'forwarded' && running.request.kind !== 'load-step') {
      this.slow += 1;
      onSlow(this.#shown(running));
    }
    running.done(reply);
  }

  #shown(running: Running): SlowRequest {
    const { request, startedMs } = running;
    const { doubleQuotedStrings, nowMs } = this.#options;
    running.shown ??= shownText(request.texts[0] ?? '', doubleQuotedStrings);
    return {
      id: request.requestId,
      user: request.user,
      address: request.clientAddress,
      kind: request.kind,
      text: running.shown,
      statements: request.statements.length,
      ms: Math.round(nowMs() - startedMs),
    };
  }
}

/** Who has closed its side looks gone, and may still listen: for so long it is served. */
const halfClosedMs = 1000;

const abandoned = 'The connection was closed while this was read; keep it open until the answer';

const killedReply = ({ kind }: DataRequest, message = killedMessage): DataReply => ({
  kind: 'error',
  answer: errorResponse('killed', message, kind === 'query' ? undefined : 'no'),
});

/** For whoever sent a request that was ended. */
export const killedMessage =
  'Somebody who may (permission kill) ended this request; ask them before you send it again';

// Formats a statement for logs and `/queries`: one short line, with its literals redacted.

/** Longer texts are cut, in characters. */
export const shownCharactersMax = 200;

/** Only this much is scanned. Whitespace and comments in it are dropped. */
const readCharactersMax = 2000;

/** Literals, quoted names, comments, numbers that are no part of a name or a parameter. */
const pieces =
  /[xX]?'(?:[^']|'')*'?|"(?:[^"]|"")*"?|`(?:[^`]|``)*`?|\[[^\]]*\]?|--[^\n]*|\/\*[\s\S]*?(?:\*\/|$)|(?<![\w?:@$])\.?\d[\w.]*(?:(?<=[eE])[+-]\d+)?/g;

const shownPiece = (piece: string, hidesDoubleQuoted: boolean): string => {
  if (piece.startsWith('-') || piece.startsWith('/')) return ' ';
  if (piece.startsWith('"')) return hidesDoubleQuoted ? '?' : piece;
  return piece.startsWith('`') || piece.startsWith('[') ? piece : '?';
};

/** White space and control characters. */
const blanks = /[\s\p{Cc}]+/gu;

/**
 * The text with a question mark for each value in it.
 *
 * @param hidesDoubleQuoted `"text"` may be a string here (`compat.doubleQuotedStrings`)
 */
export const shownText = (text: string, hidesDoubleQuoted: boolean): string => {
  const read = text.slice(0, readCharactersMax);
  const line = read
    .replace(pieces, (piece) => shownPiece(piece, hidesDoubleQuoted))
    .replace(blanks, ' ')
    .trim();
  const isWhole = line.length <= shownCharactersMax && read.length === text.length;
  return isWhole ? line : `${line.slice(0, shownCharactersMax)}…`;
};
