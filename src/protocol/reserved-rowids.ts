// A concurrent transaction gets its rowids from the leader. With SQLite's "largest plus one", any
// two that insert into one table would see the same number, and so conflict.
//
// The API server gives each new row a parameter for its rowid, which is NULL. The writer chooses
// the numbers, and the node puts them into the command that it logs. So a follower runs an ordinary
// INSERT, and a hijacked writer can choose nothing but these numbers.

import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { fields, flag, type Message, text, texts } from '#base/json/message-shape.ts';
import { count } from '#base/json/shapes.ts';
import type { Value } from './command.ts';
import { decodeCommand, encodeCommand } from './command-codec.ts';

/** A table of the main database, and a name for its rowid. Both names are in lower case. */
const rowidTableSchema = fields({ name: text, column: text, isAutoincrement: flag });

export type RowidTable = Message<typeof rowidTableSchema>;

/** An INSERT with a parameter for each rowid, as a reader has rewritten it. */
export const rowidInsertSchema = fields({
  table: rowidTableSchema,
  /** All its parameters are a plain `?`. */
  text,
  /** The names of the original's parameters, in order. Empty for a plain `?`. */
  names: texts,
  /** For each parameter, the position of the original's whose value it takes, or -1 for NULL. */
  sources: Type.Array(count({ minimum: -1 })),
  /** The positions of the parameters that are rowids. */
  rowids: Type.Array(count()),
});

export type RowidInsert = Message<typeof rowidInsertSchema>;

export const rowidRequestSchema = fields({
  /** The position of an INSERT in its command. */
  statement: count(),
  table: rowidTableSchema,
  /** The positions of its parameters that get consecutive numbers. */
  parameters: Type.Array(count()),
});

export type RowidRequest = Message<typeof rowidRequestSchema>;

/** For each request of a step, its first number in decimal. Empty if the statement did not run. */
export const firstRowidsSchema = Type.Array(Type.String({ pattern: '^(?:[1-8]?\\d{0,18})$' }));

/** Numbers above this are not reserved. SQLite then chooses, as in any other INSERT. */
export const reservedRowidMax = 8n * 10n ** 18n;

/**
 * Returns the parameters of a statement with the numbers from `first` on.
 *
 * @throws CodedError `bad_request` if the request does not fit the statement
 */
export const withNumbers = (
  positional: readonly Value[] | undefined,
  { parameters }: RowidRequest,
  first: bigint,
): readonly Value[] => {
  if (positional === undefined || parameters.some((at) => at >= positional.length))
    throw new CodedError('bad_request', 'a rowid was requested for a parameter that is missing');
  const values = [...positional];
  for (const [row, at] of parameters.entries()) values[at] = first + BigInt(row);
  return values;
};

/** Returns an encoded Command with the numbers that the writer has chosen. @throws CodedError */
export const withRowids = (
  encoded: Uint8Array,
  requests: readonly RowidRequest[],
  firstRowids: readonly string[],
): Uint8Array => {
  if (firstRowids.every((first) => first === '')) return encoded;
  const command = decodeCommand(encoded);
  const statements = [...command.statements];
  for (const [at, request] of requests.entries()) {
    const [statement, first] = [statements[request.statement], firstRowids[at]];
    if (statement === undefined || !first) continue;
    const positional = withNumbers(statement.positional, request, BigInt(first));
    statements[request.statement] = { ...statement, positional };
  }
  return encodeCommand({ ...command, statements });
};
