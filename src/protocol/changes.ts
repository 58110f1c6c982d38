// A read of captured changes, as readers serve it.

/** The range of events to read. */
export interface ChangesRange {
  /** Only entries after this index. */
  readonly after: number;
  /** No further entry is read once this size is reached. */
  readonly bytesMax: number;
}

/** An event as it is sent: its table ('' for a gap), and the members of its object. */
export interface ReadEvent {
  readonly table: string;
  readonly head: string;
  readonly images: string;
}

/** The events of one entry. */
export interface ReadEntry {
  readonly index: number;
  readonly timeMs: number;
  readonly events: readonly ReadEvent[];
}

/** A page of the change stream. */
export interface ChangesPage {
  readonly entries: readonly ReadEntry[];
  /** The last index covered. Pass it as `after` to continue. */
  readonly through: number;
  /** Every change up to this entry is stored. */
  readonly storedIndex: number;
  /** Events up to and including this entry are not available. */
  readonly droppedIndex: number;
}
