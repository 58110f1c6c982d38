// Sends the attempts at a repeatable pipeline with `fetch`. base/repeat-rule.ts decides about them.
import {
  type CallError,
  type CallKind,
  type Failure,
  failureOfLoss,
  headersOf,
  markAgeMsMax,
  resultOfReply,
  sendRepeatably,
} from '#base/repeat-rule.ts';

/** Resolves for any status. */
export type Post = (init: RequestInit) => Promise<Response>;

export interface SendOptions {
  readonly kind: CallKind;
  /** Ends the call, as its deadline does. */
  readonly signal: AbortSignal;
  readonly timeoutMs?: number;
}

/** A call without results. `cause` and `status` are of its last attempt. */
export interface CallFailure {
  readonly error: CallError;
  readonly cause: CallError;
  /** 0 without a response. */
  readonly status: number;
}

export const notRespondingMessage = 'This node is not responding.';

const cancelled: CallError = { code: 'UNREACHABLE', message: 'It was cancelled.' };

/** Keeps the mark from one pipeline to the next. */
export class FetchSender {
  readonly #post: Post;
  #mark: { readonly text: string; readonly atMs: number } | undefined;

  constructor(post: Post) {
    this.#post = post;
  }

  async send<Body extends { readonly results: unknown }>(
    pipeline: object,
    { kind, signal, timeoutMs = Infinity }: SendOptions,
  ): Promise<Body | CallFailure> {
    const startedMs = performance.now();
    const request = { method: 'POST', body: JSON.stringify(pipeline), signal };
    let cause = cancelled;
    let status = 0;
    const exchange = async (headers: Record<string, string>): Promise<Body | Failure> => {
      try {
        const response = await this.#post({ ...request, headers });
        const text = await response.text();
        const mark = response.headers.get('stockade-mark');
        if (mark !== null) this.#mark = { text: mark, atMs: Date.now() };
        ({ status } = response);
        return resultOfReply<Body>(status, text, 'The server');
      } catch {
        status = 0;
        // A browser does not tell whether the request has left.
        return failureOfLoss(notRespondingMessage, true);
      }
    };
    const outcome = await sendRepeatably<Body>(
      { kind, key: crypto.randomUUID(), timeoutMs },
      {
        elapsedMs: () => performance.now() - startedMs,
        recentMark: () =>
          this.#mark && Date.now() - this.#mark.atMs < markAgeMsMax ? this.#mark.text : undefined,
        prepare: () => (signal.aborted ? cancelled : undefined),
        send: (attempt) => exchange(headersOf(attempt)),
        noteFailure: (failure) => {
          cause = failure;
        },
        pause: (ms) => new Promise((resolve) => setTimeout(resolve, ms, false)),
      },
    );
    return 'results' in outcome ? outcome : { error: outcome, cause, status };
  }
}
