// The shape of an authorization result. authorization.ts derives its types from it.

import * as Type from 'typebox';
import { fields, flag, kinds, text, texts } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';
import { rowidInsertSchema } from './reserved-rowids.ts';

export const columnSchema = fields({ name: text, decltype: Type.Union([text, Type.Null()]) });

const allowed = fields({
  kind: Type.Literal('allowed'),
  /** `read` changes nothing, `write` needs the writer, `schema` is DDL or maintenance. */
  access: Type.Enum(['read', 'write', 'schema']),
  /** Whether its last statement yields rows (SELECT, RETURNING, EXPLAIN, PRAGMA). */
  returnsRows: flag,
  /** With `describe`, for a single statement other than a PRAGMA. */
  columns: Type.Optional(Type.Array(columnSchema)),
  /** Number of parameters in the text. */
  parameters: count(),
  /** Tables read and written, also through views, triggers and foreign key actions. */
  reads: texts,
  writes: texts,
  /** If known, the only tables whose structure the pragmas in `reads` show. */
  describes: Type.Optional(texts),
  /** The granted views among these, in lower case. `reads` omits what only they reach. */
  views: Type.Optional(texts),
  /** Why the grant of a view in `reads` does not apply, and what to do. */
  viewProblem: Type.Optional(text),
  /** Why it is refused unless someone has asked for foreign keys. See cascading-replace.ts. */
  cascadingReplace: Type.Optional(text),
  /** With `withoutQuery`: it cannot reveal what a table holds. */
  isBlind: Type.Optional(flag),
  /** It only removes data, so it is accepted when the disk is nearly full. */
  frees: flag,
  /** A write that selects rows by LIMIT without an order that determines which. */
  unordered: flag,
  /** It holds a VACUUM, which the API server proposes after the request. */
  vacuum: flag,
  /** It depends on or affects other texts of its request, so it must not be cached. */
  ofRequest: flag,
  /**
   * The text to run, if not the one that was sent: double-quoted strings have single quotes, and a
   * statement that cannot be prepared is replaced, with all that follow it, by its error.
   */
  instead: Type.Optional(text),
  /** With `reservesRowids`, for a text that is one plain INSERT. */
  rowidInsert: Type.Optional(rowidInsertSchema),
});

export const resultSchema = kinds([
  allowed,
  // SQLite cannot prepare the text, so it was not authorized. `instead` runs in its place and only
  // fails with the same message.
  fields({ kind: Type.Literal('error'), message: text, instead: text }),
  // The whole request is refused with `statement_refused`.
  fields({
    kind: Type.Literal('refused'),
    reason: text,
    hint: text,
    ofRequest: Type.Optional(flag),
  }),
]);

export const replySchema = fields({
  schemaIndex: count(),
  authorizations: Type.Array(resultSchema),
  /** The distinct literals in the definitions of indexes; see `parameterize`. */
  indexLiterals: texts,
});
