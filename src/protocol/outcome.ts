// The result of a command as reported by the writer.
import type { Condition } from '#base/errors.ts';
import type { Message } from '#base/json/message-shape.ts';
import type { outcomeSchema } from './outcome-schema.ts';

/** Results as JSON text, or the reason why the command did not run. */
export type Outcome = Message<typeof outcomeSchema>;

/** Flags that select the result format. */
export const renderBits = {
  /** Results are rendered only if this is set. */
  wanted: 1,
  timings: 2,
  associative: 4,
  blobArray: 8,
  /** Include the rows of reads, for /db/request. */
  rows: 16,
  qualifyColumns: 32,
  /**
   * Declared types do not turn values into booleans or times. With `hrana`, values are plain JSON
   * where that is exact. A node of 2.0 ignores that, so a client that asks reads both forms.
   */
  rawValues: 64,
  /** Results of libSQL's protocol instead of rqlite's; see db/sqlite/hrana-results.ts. */
  hrana: 128,
  /** Declared types turn values into RFC 3339 times. From `compat.rqlite`, not from the request. */
  times: 256,
} as const;

/** The `renderBits` that a log entry or a forwarded request can hold. */
export const requestedRenderBits = 255;

/** Whether a result in the format `renderBits.hrana` is an Error, and not a StmtResult. */
export const isHranaError = (text: string): boolean => text.startsWith('{"message"');

/** Begins the error of a statement that has succeeded, but whose rows were dropped. */
export const resultTooLargePrefix = 'result too large: ';

/** SQLite's message, which replicas store without a code if a deferred key fails a commit. */
export const foreignKeyMessage = 'FOREIGN KEY constraint failed';

/** The condition of the error of a request as a whole. */
export const conditionOfOutcome = (
  outcome: Extract<Outcome, { error: string }>,
): Condition | undefined => {
  if (outcome.error === foreignKeyMessage) return 'foreign-key';
  return outcome.kind === 'repeated' && outcome.wasRolledBack === true ? 'rolled-back' : undefined;
};

/** The outcome of a request without statements, such as a barrier. */
export const noResults: Outcome = {
  kind: 'results',
  json: new Uint8Array(0),
  error: '',
  microseconds: 0,
};

/** About the size of an outcome in a message. */
export const outcomeBytesOf = (outcome: Outcome | undefined): number =>
  outcome !== undefined && 'json' in outcome
    ? outcome.json.length + Buffer.byteLength(outcome.error)
    : 0;
