// The log entries that replicate a database file; see docs/formats/load.md.

/** After this much log time without a step, a load loses its write lock and may be displaced. */
export const loadExpiryMs = 30_000;

/** Bytes of one piece at most: a heartbeat does not wait long behind it. */
export const loadPieceBytesMax = 256 * 1024;

/** Bytes of a load's id. */
export const loadIdBytes = 16;

interface StepBase {
  /** 16 random bytes: which load. */
  readonly load: Uint8Array;
  /** Who loads, and under which request id; for the audit, never for a decision at apply. */
  readonly user: string;
  readonly requestId: string;
}

/** One step of a load. */
export type LoadStep = StepBase &
  (
    | {
        readonly kind: 'piece';
        /** How many bytes come before it. */
        readonly bytes: number;
        readonly data: Uint8Array;
      }
    | {
        /** All is there: a database file to use from now on. */
        readonly kind: 'database';
        /** How many bytes there are. */
        readonly bytes: number;
        /** SHA-256 of them. */
        readonly digest: Uint8Array;
        /** If not 0, the file extends the database as of this index, and needs the lock. */
        readonly baseIndex: number;
      }
    /** Takes or renews the write lock. */
    | { readonly kind: 'lock' }
    | { readonly kind: 'abandon' }
  );
