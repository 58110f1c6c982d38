// What the reply to a batch means for the writes in it.
import { type Applied, type ErrorCode, errorMeanings } from '#errors.ts';
import { queueDoubtMsMax, queueRetryMsMax } from '#http/limits.ts';
import type { DataReply } from '#http/service/data-request.ts';
import type { QueueFault } from './queued-write.ts';

/** How a batch ended. */
export type BatchEnd =
  /** `faults`: number of a statement to its error, for those that failed. */
  | { readonly kind: 'written'; readonly faults: ReadonlyMap<number, string> }
  /** `undone`: so the database has said, of whichever try it carried out. */
  | { readonly kind: 'failed'; readonly fault: QueueFault; readonly undone?: true };

/** Refusals that hold for every batch until there is a leader that takes writes again. */
const leaderless: ReadonlySet<string> = new Set<ErrorCode>([
  'no_leader',
  'not_leader',
  'leadership_lost',
  'unreachable',
  'database_locked',
]);

/** Others that may be gone a little later. */
const passing: ReadonlySet<string> = new Set<ErrorCode>([
  'timeout',
  'queue_full',
  'not_ready',
  'schema_changed',
  'shutting_down',
  'disk_full',
]);

/** Refusals of one statement: the others of its batch are not to blame. */
const ofOneStatement: ReadonlySet<string> = new Set<ErrorCode>([
  'statement_refused',
  'statement_too_expensive',
  'permission_denied',
  'bad_request',
  'body_too_large',
]);

/** Whether it is worth to try again; under its key a batch is applied once. */
export const isPassing = ({ code, applied }: QueueFault): boolean =>
  applied !== 'yes' && (passing.has(code) || leaderless.has(code));

/** Whether to give up would help no batch behind this one. */
export const isLeaderless = ({ code }: QueueFault): boolean => leaderless.has(code);

/**
 * The end of a batch of which an earlier try may have been applied: a refusal speaks of the last
 * one only.
 */
export const inDoubt = (end: BatchEnd): BatchEnd =>
  end.kind === 'failed' && end.fault.applied === 'no' && end.undone !== true
    ? failed(end.fault.code, end.fault.message, 'unknown')
    : end;

/** Whether the batch's writes should be tried one by one. */
export const isOfOneStatement = ({ code, applied }: QueueFault): boolean =>
  applied === 'no' && (ofOneStatement.has(code) || code === 'statement_failed');

/** Rows that cannot be shown: their statement has succeeded, and its transaction goes on. */
const ofShownRows = /^result too large: /;

const allUndone = /; nothing (?:of the request )?was applied$/;

/** Reads a reply. In a transaction one fault means that nothing was applied. */
export const batchEndFrom = (reply: DataReply, transaction: boolean): BatchEnd => {
  switch (reply.kind) {
    case 'results': {
      const faults = faultsIn(reply.json);
      const first = [...faults.values()].find((fault) => !ofShownRows.test(fault));
      if (reply.error !== '') {
        // Without an entry it was refused at once; without a transaction one may end midway.
        if (reply.raftIndex === 0) return failed('statement_failed', reply.error, 'no');
        if (!transaction && !allUndone.test(reply.error))
          return failed('statement_failed', reply.error, 'unknown');
        return { ...failed('statement_failed', reply.error, 'no'), undone: true };
      }
      if (transaction && first !== undefined) {
        return { ...failed('statement_failed', first, 'no'), undone: true };
      }
      return { kind: 'written', faults };
    }
    case 'error': {
      const { code, message, applied } = reply.answer;
      return failed(code, message, applied ?? 'no');
    }
    case 'relayed':
      return relayed(reply.json);
    case 'redirect':
      return failed('not_leader', 'This node does not lead', 'no');
  }
};

const failed = (
  code: QueueFault['code'],
  message: string,
  applied: Applied,
): Extract<BatchEnd, { kind: 'failed' }> => ({
  kind: 'failed',
  fault: { code, message, applied },
});

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null;

const isErrorCode = (code: unknown): code is ErrorCode =>
  typeof code === 'string' && Object.hasOwn(errorMeanings, code);

/** An error body of another node; what it does not say clearly counts as not known. */
const relayed = (json: Uint8Array): BatchEnd => {
  const body = parsed(Buffer.from(json).toString('utf8'));
  const { code, error, applied } = isObject(body) ? body : {};
  return failed(
    isErrorCode(code) ? code : 'internal',
    typeof error === 'string' ? error : 'The leader gave an answer that cannot be read',
    applied === 'no' || applied === 'yes' ? applied : 'unknown',
  );
};

const errorKey = Buffer.from('"error":');

/** Parsed only when something looks like an error: nobody else reads the results. */
const faultsIn = (json: Uint8Array): ReadonlyMap<number, string> => {
  const faults = new Map<number, string>();
  const bytes = Buffer.from(json.buffer, json.byteOffset, json.byteLength);
  if (!bytes.includes(errorKey)) return faults;
  const results = parsed(`[${bytes.toString('utf8')}]`);
  if (!Array.isArray(results)) return faults;
  for (const [at, result] of results.entries()) {
    if (!isObject(result)) continue;
    const { error } = result;
    if (typeof error === 'string') faults.set(at, error);
  }
  return faults;
};

const parsed = (text: string): unknown => {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
};

// Whether a batch is sent again, and what is known of it when it is not. All tries go under one
// key, so that one of them at most is applied, as long as the key is remembered.

/** The tries of one batch. */
export class Tries {
  /** One of them may have been applied. */
  #inDoubt = false;
  #untilMs: number | undefined;
  /** Met in doubt. The others of the batch can go by themselves once no try is applied. */
  #refusal: BatchEnd | undefined;
  /** What the last try met. */
  #failed: BatchEnd | undefined;

  /** Whether a probe is to be sent in the place of the batch. */
  get probes(): boolean {
    return this.#refusal !== undefined;
  }

  /** Takes what came of a try; gives the end of the batch, undefined: try again. */
  met(said: BatchEnd, sentMs: number, nowMs: number): BatchEnd | undefined {
    // A probe may have found its key free because it is forgotten.
    if (this.probes && this.#isOverdue(nowMs)) return this.overdue(nowMs);
    if (said.kind === 'written' || this.#isOverdue(nowMs)) return this.last(said);
    this.#failed = said;
    const { fault } = said;
    if (this.#inDoubt && !this.probes && said.undone !== true && isOfOneStatement(fault)) {
      this.#refusal = said;
      return undefined;
    }
    if (!isPassing(fault)) return this.last(said);
    if (fault.applied === 'unknown' && !this.#inDoubt) {
      this.#inDoubt = true;
      this.#untilMs = sentMs + queueDoubtMsMax;
    }
    if (!this.#inDoubt && isLeaderless(fault)) {
      this.#untilMs = undefined;
      return undefined;
    }
    this.#untilMs ??= nowMs + queueRetryMsMax;
    return nowMs < this.#untilMs ? undefined : this.last(said);
  }

  /** The end of a batch that is not to be sent any more; asked before each try. */
  overdue(nowMs: number): BatchEnd | undefined {
    const end = this.#refusal ?? this.#failed;
    return end !== undefined && this.#isOverdue(nowMs) ? inDoubt(end) : undefined;
  }

  #isOverdue(nowMs: number): boolean {
    return this.#inDoubt && nowMs >= (this.#untilMs ?? 0);
  }

  /** The end of the batch behind a try that no other follows. */
  last(said: BatchEnd): BatchEnd {
    if (this.#refusal === undefined) return this.#inDoubt ? inDoubt(said) : said;
    return said.kind === 'written' ? this.#refusal : inDoubt(this.#refusal);
  }
}
