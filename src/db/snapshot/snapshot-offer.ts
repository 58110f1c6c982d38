// What is said of a snapshot before its bytes: which state it is, how large it is, and its digest.
// The page docs/formats/image.md describes the file.

/** Version of a snapshot's bytes: a database file, compressed with zstd. */
export const snapshotFormatVersion = 1;

/** A snapshot's particulars. */
export interface SnapshotOffer {
  /** The last entry that the database holds. */
  readonly index: number;
  readonly term: number;
  /** Bytes of the snapshot as it travels. */
  readonly bytes: number;
  /** Bytes of the database file in it. */
  readonly rawBytes: number;
  /** SHA-256 of the snapshot as it travels, hexadecimal. */
  readonly digest: string;
}
