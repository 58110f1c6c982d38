// One attempt at a pipeline that its client may send again. Each write gets a key, so that the
// cluster applies it once.
//
// A client passes a response with status 200 to its application unread, so an error in such a
// response must be final, and true of all attempts. Two kinds of refusal are not: a temporary one,
// such as "no leader", and one of a write that an earlier attempt may have applied. After either,
// the pipeline stops, and the whole request fails with an error status that the client acts on.
// See "Repeating requests" in docs/reference/libsql.md.

import { CodedError, type ErrorCode } from '#base/errors.ts';
import { describeUnknownOutcome } from '#base/repeat-rule.ts';
import { statusOf } from '#http/error-response.ts';
import { refused, type WriteRefusal } from '#protocol/write-request.ts';
import type { DataRequest } from '#service/data-request.ts';

/** What the client has said about a request. */
export interface AttemptOptions {
  readonly key: string;
  /** See protocol/mark.ts. */
  readonly mark: string | undefined;
  /** An earlier attempt may have run. */
  readonly isRepeat: boolean;
  /** Counts the client's attempts with this key, from 1. A client need not send it. */
  readonly number: number | undefined;
  /**
   * The milliseconds that remain for a write or BEGIN to get the writer. Undefined if the client
   * has named no deadline.
   */
  readonly remainingWaitMs: (() => number) | undefined;
  /** The client has given up, and sends this attempt only to end the earlier ones at its BEGIN. */
  readonly isWithdrawal: boolean;
  readonly hasBaton: boolean;
  /** The pipeline has the request `close`. */
  readonly closes: boolean;
}

/** No further attempt can tell whether an earlier one was applied. */
export class OutcomeUnknown extends Error {
  constructor(reason: string) {
    super(describeUnknownOutcome(reason));
  }
}

/** A write or BEGIN did not get the writer in time for the client's deadline, and never will. */
export class DeadlineMissed extends Error {}

/** The pipeline has stopped for a reason that may be gone at the next attempt. */
export class Interrupted extends CodedError {}

const otherTransientCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'mark_required',
  'queue_full',
  'result_lost',
  'schema_changed',
  'storage_failed',
]);

/** Whether the same request may succeed a moment later, or at another node. */
export const isTransient = (code: ErrorCode): boolean =>
  statusOf(code) === 503 || otherTransientCodes.has(code);

/** The calls for SQL that change nothing until a later one commits. */
const kindsWithoutCommit: ReadonlySet<DataRequest['kind']> = new Set([
  'query',
  'describe',
  'read-begin',
  'transaction-open',
  'transaction-run',
]);

const markMissing = refused(
  'mark_required',
  'A write needs a mark; send the request again with the Stockade-Mark of this response',
);
const commitWithoutLookup = refused(
  'permission_denied',
  "This COMMIT could be applied twice after a lost response; use batch(), or a transaction's commit()",
);
const writeWithBaton = refused(
  'transaction_ended',
  'On this route a stream that has lasted for several requests can write only in a transaction',
);

export class Attempt {
  /** Once it is set, nothing more runs, and the response is this error. */
  stoppedBy: Interrupted | OutcomeUnknown | DeadlineMissed | undefined;
  /** Whether this attempt may have changed the database. */
  mayBeApplied = false;
  /** Whether the statements that were parsed so far include a write. */
  hasWrite = false;
  readonly #options: AttemptOptions;
  #writeCount = 0;
  #hasBegunTransaction = false;

  constructor(options: AttemptOptions) {
    this.#options = options;
  }

  get isWithdrawal(): boolean {
    return this.#options.isWithdrawal;
  }

  /**
   * Returns the request to send, or a refusal in place of its reply. Pass either reply to `note`. A
   * write or COMMIT is refused if a repeat of the pipeline could not find out whether it was
   * applied.
   */
  prepare(request: DataRequest): DataRequest | WriteRefusal {
    const { key, mark, number, remainingWaitMs, hasBaton, closes } = this.#options;
    if (request.kind === 'transaction-open') {
      this.#hasBegunTransaction = true;
      const attempt = number === undefined ? undefined : { key, number };
      return { ...request, attempt, startWithinMs: remainingWaitMs?.() };
    }
    if (request.kind === 'transaction-commit') {
      // A transaction has no key. A repeat can look up only one whose ID is in its baton.
      const couldBeDoubled = this.#hasBegunTransaction && this.hasWrite;
      return closes && !couldBeDoubled ? request : commitWithoutLookup;
    }
    if (request.kind !== 'request') return request;
    if (hasBaton) return writeWithBaton;
    if (mark === undefined) return markMissing;
    const idempotencyKey = `${key}/${this.#writeCount++}`;
    return { ...request, idempotencyKey, mark, startWithinMs: remainingWaitMs?.() };
  }

  /** Takes note of the reply to a request. `refusal` is undefined after a success. */
  note(request: DataRequest, refusal: WriteRefusal | undefined): void {
    const mayWrite = request.kind === 'request' || request.kind === 'transaction-commit';
    if (mayWrite && refusal?.applied !== 'no') this.mayBeApplied = true;
    if (refusal === undefined) return;
    const { code, message } = refusal;
    // The mark is too old for the cluster to know whether an earlier attempt was applied. A further
    // repeat must send the same mark, so it would be refused too.
    const isForgotten = code === 'mark_required' && this.#options.isRepeat;
    if (this.#hasMissedDeadline(request.kind, refusal)) this.stoppedBy ??= new DeadlineMissed();
    else if (!isForgotten && this.#isWorthRepeating(request.kind, refusal))
      this.stoppedBy ??= new Interrupted(code, message);
    else if (request.kind === 'request' && refusal.applied === 'no') this.noteRefusal(message);
  }

  /**
   * Call it when a write is refused before its key is looked up. In a repeat, the outcome is then
   * unknown, because an earlier attempt may have applied that write.
   */
  noteRefusal(reason: string): void {
    if (this.#options.isRepeat) this.stoppedBy ??= new OutcomeUnknown(reason);
  }

  /**
   * Call it when a read fails outside a transaction. That ends a script, although an earlier
   * attempt may have gone on to its writes, and these may even be why the read fails now.
   */
  noteFailedRead(reason: string): void {
    if (this.hasWrite) this.noteRefusal(reason);
  }

  #hasMissedDeadline(kind: DataRequest['kind'], { code, applied }: WriteRefusal): boolean {
    const waitsForWriter = kind === 'request' || kind === 'transaction-open';
    const wasWriterBusy = code === 'timeout' || code === 'database_locked';
    if (!waitsForWriter || !wasWriterBusy || applied !== 'no') return false;
    return (this.#options.remainingWaitMs?.() ?? Infinity) <= 0;
  }

  #isWorthRepeating(kind: DataRequest['kind'], { code, applied }: WriteRefusal): boolean {
    // A transaction that has lasted for several requests cannot be replayed, only looked up.
    if (this.#options.hasBaton) return kind === 'transaction-commit' && applied === 'unknown';
    if (kind === 'request') return isTransient(code) || code === 'timeout' || applied === 'unknown';
    if (!kindsWithoutCommit.has(kind)) return false;
    // Only BEGIN waits for others. Any other request that times out would do so again.
    if (code === 'timeout') return kind === 'transaction-open';
    return isTransient(code) || code === 'transaction_ended';
  }
}
