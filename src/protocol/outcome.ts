// The result of a command as reported by the writer.
import type { StatementCost } from './statement-cost.ts';

/** Results as JSON text, or the reason why the command did not run. */
export type Outcome =
  | {
      readonly kind: 'results';
      /** The elements of `results`, comma separated, without the brackets; UTF-8. */
      readonly json: Uint8Array;
      /** An error of the request as a whole: its transaction failed to commit or was left open. */
      readonly error: string;
      /** Time spent applying, microseconds. */
      readonly microseconds: number;
      /** For statement statistics. Only the leader's execution measures them. */
      readonly costs?: readonly StatementCost[];
    }
  | { readonly kind: 'schema-changed'; readonly schemaIndex: number }
  /** The request already ran as entry `index`. This is its stored outcome. */
  | {
      readonly kind: 'repeated';
      readonly index: number;
      readonly json: Uint8Array;
      readonly error: string;
      /** The outcome was not stored, so `json` and `error` are meaningless. */
      readonly lost: boolean;
    }
  /** The idempotency key belongs to a different request. Nothing ran. */
  | { readonly kind: 'key-reused' }
  /** The interactive transaction has not committed. */
  | { readonly kind: 'conflict' };

/** Flags that select the result format. They fit one byte. */
export const renderBits = {
  /** Results are rendered only if this is set. */
  wanted: 1,
  timings: 2,
  associative: 4,
  blobArray: 8,
  /** Include the rows of reads, for /db/request. */
  rows: 16,
  qualifyColumns: 32,
  /** Declared types do not turn values into booleans or times. */
  rawValues: 64,
  /** Results of libSQL's protocol instead of rqlite's; see db/sqlite/hrana-results.ts. */
  hrana: 128,
} as const;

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
