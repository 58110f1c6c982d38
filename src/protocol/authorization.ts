// The authorization result for one SQL text. Readers compute it and the API server acts on it.

import type { Message } from '#base/json/message-shape.ts';
import type { columnSchema, replySchema, resultSchema } from './authorization-schema.ts';

/**
 * Where "text" is a string: wherever no column has that name, nowhere, only in the rows of
 * INSERT ... VALUES, or as dumps need it: in those rows, and in the definitions of the schema.
 */
export type DoubleQuotedStrings = boolean | 'in-rows' | 'in-dumps';

/** The state of the connection on which texts will run. */
export interface AuthorizationOptions {
  /**
   * For a step of a held transaction: the earlier statements that succeeded and for which
   * `affectsAuthorization` holds, in order.
   */
  readonly prefix?: readonly string[] | undefined;
  /** Overrides the cluster's setting, as `Command.foreignKeys` does. */
  readonly foreignKeys?: boolean | undefined;
  /** Overrides the node's setting, which a reader otherwise fills in. */
  readonly doubleQuotedStrings?: DoubleQuotedStrings | undefined;
  /** The user lacks the permission `query`. Asks for `Allowed.isBlind`. */
  readonly withoutQuery?: boolean | undefined;
  /**
   * What ends with these texts, and is therefore refused if none of them uses it: the whole
   * `connection`, or only its `temporary` objects, because a stream keeps the pragmas.
   */
  readonly ending?: 'connection' | 'temporary' | undefined;
  /** For a step of a concurrent transaction. Asks for `Allowed.rowidInsert`. */
  readonly reservesRowids?: boolean | undefined;
  /** Asks for `Allowed.columns`. */
  readonly describe?: boolean | undefined;
}

/** A result column and its declared type, which is null for an expression. */
export type ResultColumn = Message<typeof columnSchema>;

/** Texts to authorize in order. DDL in one text applies to those after it. */
export interface AuthorizeRequest extends AuthorizationOptions {
  readonly texts: readonly string[];
  /** The lower-case names of the views that the user may read without their tables. */
  readonly views?: readonly string[] | undefined;
}

/** An allowed text and the objects that it accesses. User permissions are checked separately. */
export type Allowed = Extract<AuthorizationResult, { kind: 'allowed' }>;

export type AuthorizationResult = Message<typeof resultSchema>;

/** The schema version under which statements were authorized or rows were read. */
export interface SeenSchema {
  /** The index of the last log entry that changed the schema. */
  readonly schemaIndex: number;
}

/** One result per text, and the schema version for which they are valid. */
export type AuthorizeReply = Message<typeof replySchema>;
