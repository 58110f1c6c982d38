// Under which schema statements were judged, or rows read.

/** Which schema was seen. */
export interface SeenSchema {
  /** The last entry that changed it; amid one, the entry before: no write runs by that any more. */
  readonly schemaIndex: number;
  /** Amid an entry that changes it step by step: another number behind each. Else 0 or absent. */
  readonly schemaStep?: number;
}
