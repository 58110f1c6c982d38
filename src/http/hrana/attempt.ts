// One attempt at a pipeline that its client may repeat. It gives each write a key, and watches the
// replies for one that would make a response with status 200 untrue of some attempt, or that a
// repeat could improve on. The pipeline then stops, and fails as a whole.
// See "Repeating requests" in docs/reference/libsql.md.

import { CodedError, type ErrorCode } from '#base/errors.ts';
import { statusOf } from '#http/error-response.ts';
import type { DataRequest } from '#http/service/data-request.ts';
import { refused, type WriteRefusal } from '#protocol/write-request.ts';

/** What the client has said about a request. */
export interface AttemptOptions {
  readonly key: string;
  /** See protocol/mark.ts. */
  readonly mark: string | undefined;
  /** An earlier attempt may have run. */
  readonly isRepeat: boolean;
  readonly hasBaton: boolean;
  /** The pipeline has the request `close`. */
  readonly closes: boolean;
}

/** No further attempt can tell whether an earlier one was applied. */
export class OutcomeUnknown extends Error {
  constructor(reason: string) {
    super(
      `The write may or may not have been committed; check before sending it again (${reason})`,
    );
  }
}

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
  stoppedBy: Interrupted | OutcomeUnknown | undefined;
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

  /**
   * Returns the request to send, or a refusal in place of its reply. Pass either reply to `note`.
   * The refusals let a repeat tell from its own shape what an earlier attempt can have committed.
   */
  prepare(request: DataRequest): DataRequest | WriteRefusal {
    const { key, mark, hasBaton, closes } = this.#options;
    if (request.kind === 'transaction-open') this.#hasBegunTransaction = true;
    if (request.kind === 'transaction-commit') {
      // A transaction has no key. A repeat can look up only one whose ID is in its baton.
      const couldBeDoubled = this.#hasBegunTransaction && this.hasWrite;
      return closes && !couldBeDoubled ? request : commitWithoutLookup;
    }
    if (request.kind !== 'request') return request;
    if (hasBaton) return writeWithBaton;
    if (mark === undefined) return markMissing;
    return { ...request, idempotencyKey: `${key}/${this.#writeCount++}`, mark };
  }

  /** Takes note of the reply to a request. `refusal` is undefined after a success. */
  note(request: DataRequest, refusal: WriteRefusal | undefined): void {
    const mayWrite = request.kind === 'request' || request.kind === 'transaction-commit';
    if (mayWrite && refusal?.applied !== 'no') this.mayBeApplied = true;
    if (refusal === undefined) return;
    const { code, message } = refusal;
    // A repeat would keep its mark, so that would be refused again.
    const isForgotten = code === 'mark_required' && this.#options.isRepeat;
    if (!isForgotten && this.#isWorthRepeating(request.kind, refusal))
      this.stoppedBy ??= new Interrupted(code, message);
    else if (request.kind === 'request' && refusal.applied === 'no') this.noteRefusal(message);
  }

  /** Call it when writes are refused without a look at their keys. */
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
