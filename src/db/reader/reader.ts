// The interface of a reader: judges statements and runs reads, in a process that is killed when a
// deadline passes. Every method is synchronous.

import type {
  AuthorizationOptions,
  AuthorizationResult,
  SeenSchema,
} from '#protocol/authorization.ts';
import type { Statement } from '#protocol/command.ts';
import type { Content } from './content-hash.ts';

/** Texts to judge together: DDL of an earlier one is in force for the later ones. */
export interface AuthorizeRequest extends AuthorizationOptions {
  readonly texts: readonly string[];
}

/** Verdicts in the order of the texts, and the schema they hold for. */
export interface AuthorizeReply extends SeenSchema {
  readonly authorizations: readonly AuthorizationResult[];
}

/** Reads to run in one snapshot. */
export interface ReadRequest {
  readonly texts: readonly string[];
  readonly statements: readonly Statement[];
  readonly transaction: boolean;
  /** `renderBits`. */
  readonly render: number;
  readonly rowsMax: number;
  readonly bytesMax: number;
}

/** Elements of `results`, comma separated, UTF-8, without the brackets. */
export interface ReadReply extends SeenSchema {
  readonly json: Buffer;
  /** Set when the request as a whole failed; `json` is empty then. */
  readonly error: string;
  readonly appliedIndex: number;
  readonly microseconds: number;
}

/** A digest of everything that users stored, and at which point of the log. */
export interface ContentHash extends Content {
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly schemaIndex: number;
  /** The outcome chain at that index, hexadecimal. */
  readonly outcomeChain: string;
}

/** An open reader. */
export interface Reader {
  authorize(request: AuthorizeRequest): AuthorizeReply;
  read(request: ReadRequest): ReadReply;
  /**
   * Reads within `work` may share a snapshot, which costs more than a read by key. All of them must
   * have been asked for before this is called: each then sees all that was committed before it was.
   */
  together(work: () => void): void;
  /**
   * Reads all rows: some 500 a millisecond. `onSnapshot` is told the index that is hashed before
   * that begins: from then on what is applied makes no difference.
   *
   * @throws CodedError `storage_failed`
   */
  contentHash(onSnapshot?: (appliedIndex: number) => void): ContentHash;
  /** The cluster's setting. */
  enforcesForeignKeys(): boolean;
  /** Between requests: gives memory back that has piled up. */
  tidy(): void;
  /** False when a request left the connection in another state: replace this reader. */
  intact(): boolean;
  close(): void;
}
