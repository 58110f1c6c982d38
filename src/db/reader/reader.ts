// The interface of a reader, which authorizes statements and runs queries. All methods are
// synchronous; deadlines are enforced by killing the reader process.

import type { Message } from '#json/message-shape.ts';
import type { AuthorizeReply, AuthorizeRequest } from '#protocol/authorization.ts';
import type { Sql } from '#protocol/command.ts';
import type { contentHashSchema, ReaderRows } from './reply-schemas.ts';

/** Reads to run in one snapshot. */
export interface ReadRequest extends Sql {
  /** `renderBits`. */
  readonly render: number;
  readonly rowsMax: number;
  readonly bytesMax: number;
  /** Keeps the snapshot for later reads, until `release`. */
  readonly beginsTransaction?: boolean;
}

/** A chunk of a read. */
export type ReadReply = Omit<ReaderRows, 'snapshot' | 'intact'>;

/** The content digests and the outcome chain at one position in the log, all hexadecimal. */
export type ContentHash = Message<typeof contentHashSchema>;

/** An open reader. */
export interface Reader {
  authorize(request: AuthorizeRequest): AuthorizeReply;
  /** Returns the first chunk. This and `authorize` discard the rest of an earlier read. */
  read(request: ReadRequest): ReadReply;
  readMore(): ReadReply;
  /** Whether a transaction or an unfinished read keeps the snapshot. Some errors end it. */
  readonly isHeld: boolean;
  /** Ends both. */
  release(): void;
  /**
   * Lets the reads in `work` share a read transaction, which costs more than a lookup by key. All
   * of them must have arrived before this call, so that each sees every earlier commit.
   */
  withSharedSnapshot(work: () => void): void;
  /**
   * Hashes all rows, at about 500 per millisecond. `onSnapshot` receives the applied index once the
   * read transaction is open; later writes do not affect the result.
   *
   * @throws CodedError `storage_failed`
   */
  contentHash(onSnapshot?: (appliedIndex: number) => void): ContentHash;
  /** The cluster's setting. */
  enforcesForeignKeys(): boolean;
  /** Drops prepared statements and compiled patterns. */
  emptyCaches(): void;
  /** False if a request changed the connection's state. The reader must then be replaced. */
  isIntact(): boolean;
  close(): void;
}
