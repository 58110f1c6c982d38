// The authorization result for one SQL text. Readers compute it and the API server acts on it.

/** The state of the connection on which texts will run. */
export interface AuthorizationOptions {
  /**
   * For a step of a held transaction: the earlier statements that succeeded and for which
   * `affectsAuthorization` holds, in order.
   */
  readonly prefix?: readonly string[] | undefined;
  /** Overrides the cluster's setting, as `Command.foreignKeys` does. */
  readonly foreignKeys?: boolean | undefined;
  /** Whether "text" is a string where no column has that name. Overrides the node's setting. */
  readonly doubleQuotedStrings?: boolean | undefined;
  /** Asks for `Allowed.columns`. */
  readonly describe?: boolean | undefined;
}

/** A result column and its declared type, which is null for an expression. */
export interface ResultColumn {
  readonly name: string;
  readonly decltype: string | null;
}

/** Texts to authorize in order. DDL in one text applies to those after it. */
export interface AuthorizeRequest extends AuthorizationOptions {
  readonly texts: readonly string[];
}

/** An allowed text and the objects that it accesses. User permissions are checked separately. */
export interface Allowed {
  readonly kind: 'allowed';
  /** `read` changes nothing, `write` needs the writer, `schema` is DDL or maintenance. */
  readonly access: 'read' | 'write' | 'schema';
  /** Whether its last statement yields rows (SELECT, RETURNING, EXPLAIN, PRAGMA). */
  readonly returnsRows: boolean;
  /** With `describe`, for a single statement other than a PRAGMA. */
  readonly columns?: readonly ResultColumn[];
  /** Number of parameters in the text. */
  readonly parameters: number;
  /** Tables read and written, also through views, triggers and foreign key actions. */
  readonly reads: readonly string[];
  readonly writes: readonly string[];
  /** It only removes data, so it is accepted when the disk is nearly full. */
  readonly frees: boolean;
  /** A write that selects rows by LIMIT without an order that determines which. */
  readonly unordered: boolean;
  /** It holds a VACUUM, which the API server proposes after the request. */
  readonly vacuum: boolean;
  /** It depends on or affects other texts of its request, so it must not be cached. */
  readonly ofRequest: boolean;
  /**
   * The text to run, if not the one that was sent: double-quoted strings have single quotes, and a
   * statement that cannot be prepared is replaced, with all that follow it, by its error.
   */
  readonly instead?: string;
}

export type AuthorizationResult =
  | Allowed
  /**
   * SQLite cannot prepare the text, so it was not authorized. `instead` runs in its place and only
   * fails with the same message.
   */
  | { readonly kind: 'error'; readonly message: string; readonly instead: string }
  /** The whole request is refused with `statement_refused`. */
  | {
      readonly kind: 'refused';
      readonly reason: string;
      readonly hint: string;
      /** As in {@link Allowed}. */
      readonly ofRequest?: boolean;
    };

/** The schema version under which statements were authorized or rows were read. */
export interface SeenSchema {
  /** The index of the last log entry that changed the schema. */
  readonly schemaIndex: number;
}

/** One result per text, and the schema version for which they are valid. */
export interface AuthorizeReply extends SeenSchema {
  readonly authorizations: readonly AuthorizationResult[];
  /** The distinct literals in the definitions of indexes; see `parameterize`. */
  readonly indexLiterals: readonly string[];
}
