// What the guard says of a text: the readers judge, the fronts act on it.
import type { StoredMove } from './stored-lengths.ts';

/** What a statement may cost: nothing to speak of, a while, or there is no bound. */
export type Cost = 'small' | 'large' | 'unbounded';

/** What the guard says of one text. */
export type Verdict =
  | {
      readonly kind: 'allowed';
      /** `read`: changes nothing. `write`: data. `schema`: DDL. */
      readonly access: 'read' | 'write' | 'schema';
      /** Whether it yields rows (SELECT, RETURNING, EXPLAIN, PRAGMA). */
      readonly returnsRows: boolean;
      /** Number of parameters the text wants. */
      readonly parameters: number;
      /** Tables read and written, for per-user rules. */
      readonly reads: readonly string[];
      readonly writes: readonly string[];
      /**
       * What running it on every node may cost: `small` needs no second thought, `large` is to be
       * tried out before it is proposed, `unbounded` may never end. A read matters here only when
       * it travels with a write: a query has a deadline.
       */
      readonly cost: Cost;
      /** Bytes that a byte of its parameters may become: long ones make a small write large. */
      readonly copies: number;
      /** Turns of its loops, at most; those of a request are added up. */
      readonly steps: number;
      /** How often it looks for one of its parameters in a text. */
      readonly searches: number;
      /** Bytes that it writes or makes, at most, parameters aside; added up, too. */
      readonly bytes: number;
      /** Its statements that work on stored rows: how long these are no verdict knows. */
      readonly touches: number;
      /** What it makes of stored values; one that others have made longer may grow further. */
      readonly moves: readonly StoredMove[];
      /** Tables whose rows were counted for `steps`, and those it adds rows to; lower case. */
      readonly scans: readonly string[];
      readonly fills: readonly string[];
      /** How long it may be remembered: all but `always` follows from the rows of tables. */
      readonly holds: 'always' | 'awhile' | 'once';
      /** It only makes room (DELETE, DROP): a disk that is nearly full still takes it. */
      readonly frees: boolean;
      /** A write that takes some rows by LIMIT without an order that fixes which. */
      readonly unordered: boolean;
      /** A read that no entry of the log may hold: older versions refuse it there. */
      readonly onlyInQueries: boolean;
      /**
       * What goes into the log in place of the text that was sent: with `doubleQuotedStrings` the
       * one that was judged, in which "text" is a string; for an ANALYZE one that also moves the
       * schema's index. Undefined: they are the same.
       */
      readonly instead?: string;
      /**
       * How long its changes of the schema would hold the writers without `transaction`, at their
       * place in the request; and one more reading of the schema. Undefined for the first change of
       * a request, and with `heavy`.
       */
      readonly schemaWork?: { readonly ms: number; readonly readingMs: number } | undefined;
    }
  /**
   * SQLite cannot prepare it: a statement error, inside a result. The text was not judged: what
   * goes into the log in its place is `instead`, which gives the same error and does nothing.
   */
  | { readonly kind: 'error'; readonly message: string; readonly instead: string }
  /** The guard refuses it: `code` is `statement_refused` or `statement_too_expensive`. */
  | {
      readonly kind: 'refused';
      readonly code: string;
      readonly reason: string;
      readonly hint: string;
      /** It is refused for what else the request holds: by itself it may be allowed. */
      readonly ofRequest?: boolean;
    };

/** The verdict on a text that may run. */
export type Allowed = Extract<Verdict, { readonly kind: 'allowed' }>;
