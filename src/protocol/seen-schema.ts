// Under which schema statements were judged, or rows read.

/** Which schema was seen. */
export interface SeenSchema {
  /** The last entry that changed it. */
  readonly schemaIndex: number;
}
