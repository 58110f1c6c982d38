// Encodes statements and parameters for commands and forwarded requests (command.proto). Encoding
// enforces the same limits as decoding, because an undecodable log entry would stop every node.

import { CodedError } from '#base/errors.ts';
import { commandStatementsMax, parametersMax, statementBytesMax } from '#base/limits.ts';
import { atOnce, itemsOfText, itemsPerSlice, mapSliced, Pace, type Sliced } from '#base/sliced.ts';
import type { Sql, Statement, Value } from './command.ts';
import {
  Statements_Kind as Kind,
  type Naming,
  type Statements,
  StatementsSchema,
} from './generated/command_pb.js';
import {
  decodeListsSliced,
  encodeProto,
  type ListLimits,
  malformedMessage,
  tooMany,
} from './protobuf.ts';

/** The parameters of all statements together. A body of 8 MiB cannot hold many more. */
const valuesMax = 4 * 1024 * 1024;

/** Stops many tiny items from exhausting the memory of the decoder. */
export const statementLimits: ListLimits = {
  texts: commandStatementsMax,
  text_indexes: commandStatementsMax,
  parameter_counts: commandStatementsMax,
  namings: commandStatementsMax,
  names: parametersMax,
  places: parametersMax,
  kinds: valuesMax,
  integers: valuesMax,
  reals: valuesMax,
  strings: valuesMax,
  blobs: valuesMax,
};

/** Like {@link statementLimits}, for a decoder that has memory for fewer parameters. */
export const statementLimitsFor = (fittingValues: number, fittingBlobs: number): ListLimits => {
  const count = Math.min(valuesMax, Math.floor(fittingValues));
  const blobs = Math.min(count, Math.floor(fittingBlobs));
  return { ...statementLimits, kinds: count, integers: count, reals: count, strings: count, blobs };
};

/**
 * Returns the text if UTF-8 can hold it. Replacing a lone surrogate would alter the data.
 * @throws CodedError `bad_request`
 */
export const wellFormed = (text: string): string => {
  if (!text.isWellFormed()) throw malformedMessage('text with an unpaired surrogate');
  return text;
};

const checkText = (text: string): void => {
  // A UTF-16 unit is at most three bytes of UTF-8, so most texts need no counting.
  if (text.length * 3 <= statementBytesMax) return;
  if (Buffer.byteLength(text) > statementBytesMax) {
    throw new CodedError('bad_request', `a statement is longer than ${statementBytesMax} bytes`, {
      hint: 'pass data as parameters',
    });
  }
};

const checkStatement = (statement: Statement, texts: number): void => {
  if (!Number.isInteger(statement.text) || statement.text < 0 || statement.text >= texts) {
    throw malformedMessage(`statement text ${statement.text} of ${texts}`);
  }
  if (statement.positional.length + statement.named.length > parametersMax) {
    throw tooMany('parameters of a statement', parametersMax);
  }
  if (statement.places !== undefined) checkPlaces(statement.places, statement);
};

const checkPlaces = (places: readonly number[], { positional, named }: Statement): void => {
  let last = 0;
  for (const place of places) {
    if (!Number.isInteger(place) || place <= last)
      throw malformedMessage(`a value at position ${place}`);
    last = place;
  }
  const hasGap = places.length > 0 && last > places.length;
  if (!hasGap || places.length !== positional.length || last > positional.length + named.length) {
    throw malformedMessage(
      `${places.length} places of ${positional.length} values, the last ${last}`,
    );
  }
};

const checkCounts = (statements: number, texts: readonly string[]): void => {
  if (statements > commandStatementsMax) throw tooMany('statements', commandStatementsMax);
  if (texts.length > commandStatementsMax) throw tooMany('texts', commandStatementsMax);
  for (const text of texts) checkText(text);
};

const smallIntegers = Array.from({ length: 256 }, (_, value) => BigInt(value));

/** Small integers are shared: one takes two bytes of a request, and a bigint 24 of memory. */
export const integerOf = (value: number): bigint => smallIntegers[value] ?? BigInt(value);

const emptyMessage = (texts: string[]): Statements => ({
  texts,
  textIndexes: [],
  parameterCounts: [],
  kinds: [],
  integers: [],
  reals: [],
  strings: [],
  blobs: [],
  namings: [],
});

/** Appends a value to the list of its kind, and returns that kind. */
const storeValue = (message: Statements, value: Value): number => {
  if (value === null) return Kind.NULL;
  if (typeof value === 'boolean') return value ? Kind.TRUE : Kind.FALSE;
  if (typeof value === 'bigint') {
    if (BigInt.asIntN(64, value) !== value) throw malformedMessage('an integer beyond 64 bits');
    message.integers.push(value);
    return Kind.INTEGER;
  }
  if (typeof value === 'number') {
    message.reals.push(value);
    return Kind.REAL;
  }
  if (typeof value === 'string') {
    message.strings.push(wellFormed(value));
    return Kind.STRING;
  }
  message.blobs.push(value);
  return Kind.BLOB;
};

/**
 * Converts statements to a message.
 * @throws CodedError `bad_request` for an exceeded limit, a text index out of range, an integer
 *   wider than 64 bits, or a lone surrogate
 */
export function* statementsMessage({ texts, statements }: Sql): Sliced<Statements> {
  if (texts.length > itemsPerSlice) yield;
  checkCounts(statements.length, texts);
  const message = emptyMessage(texts.map(wellFormed));
  const pace = new Pace();
  for (const statement of statements) {
    checkStatement(statement, texts.length);
    storeStatement(message, statement);
    const values = statement.positional.length + statement.named.length;
    if (pace.isDue(itemsOfText(texts[statement.text] ?? '') + values)) yield;
  }
  if (message.kinds.length > valuesMax) throw tooMany('parameters', valuesMax);
  return message;
}

const storeStatement = (message: Statements, statement: Statement): void => {
  const { text, positional, named } = statement;
  const at = message.textIndexes.push(text) - 1;
  message.parameterCounts.push(positional.length + named.length);
  for (const value of positional) message.kinds.push(storeValue(message, value));
  if (named.length === 0) return;
  for (const [, value] of named) message.kinds.push(storeValue(message, value));
  const names = named.map(([name]) => wellFormed(name));
  message.namings.push({ statement: at, names, places: [...(statement.places ?? [])] });
};

/** Whether a message takes long enough to be encoded in slices. */
export const isLong = ({ textIndexes, kinds }: Statements): boolean =>
  textIndexes.length + kinds.length > 4 * itemsPerSlice;

const required = <T>(value: T | undefined): T => {
  if (value === undefined) throw malformedMessage('a parameter is missing or of unknown kind');
  return value;
};

/** Returns a function that converts each of `textIndexes`, in order, to its statement. */
const statementSource = (message: Statements) => {
  const { texts, textIndexes, parameterCounts, kinds, integers, reals, strings, blobs } = message;
  checkCounts(textIndexes.length, texts);
  const count = textIndexes.reduce((sum, _text, at) => sum + required(parameterCounts[at]), 0);
  if (count !== kinds.length)
    throw malformedMessage(`${kinds.length} values for ${count} parameters`);
  const namings = message.namings[0] && new Map(message.namings.map((one) => [one.statement, one]));
  const taken = { kinds: 0, integers: 0, reals: 0, strings: 0, blobs: 0 };
  const nextValue = (kind: number): Value => {
    if (kind === Kind.NULL) return null;
    if (kind === Kind.FALSE || kind === Kind.TRUE) return kind === Kind.TRUE;
    if (kind === Kind.INTEGER) return required(integers[taken.integers++]);
    if (kind === Kind.REAL) return required(reals[taken.reals++]);
    if (kind === Kind.STRING) return required(strings[taken.strings++]);
    return required(kind === Kind.BLOB ? blobs[taken.blobs++] : undefined);
  };
  return (text: number, at: number): Statement => {
    const values = kinds.slice(taken.kinds, taken.kinds + (parameterCounts[at] ?? 0));
    taken.kinds += values.length;
    const statement = statementOf(text, values.map(nextValue), namings?.get(at));
    checkStatement(statement, texts.length);
    return statement;
  };
};

/** Reverses {@link statementsMessage}. @throws CodedError `bad_request` */
export const statementTableFrom = (message: Statements | null): Sql =>
  message === null
    ? { texts: [], statements: [] }
    : { texts: message.texts, statements: message.textIndexes.map(statementSource(message)) };

/**
 * As {@link statementTableFrom}, but in slices, so that an API server can serve others meanwhile.
 */
export function* statementTableSliced(message: Statements | null): Sliced<Sql> {
  if (message === null) return statementTableFrom(message);
  const { texts, textIndexes, parameterCounts } = message;
  const itemsOf = (_text: number, at: number) => 1 + (parameterCounts[at] ?? 0);
  return { texts, statements: yield* mapSliced(textIndexes, statementSource(message), itemsOf) };
}

/** Encodes statements by themselves. @throws CodedError as {@link statementsMessage} */
export const encodeStatements = (sql: Sql): Buffer =>
  encodeProto(StatementsSchema, atOnce(statementsMessage(sql)));

/** Reverses {@link encodeStatements}. Blobs are views into `input`. @throws CodedError */
export function* decodeStatements(input: Uint8Array): Sliced<Sql> {
  const message = yield* decodeListsSliced(StatementsSchema, input, statementLimits);
  return yield* statementTableSliced(message);
}

const statementOf = (text: number, positional: Value[], naming: Naming | undefined): Statement => {
  if (naming === undefined) return { text, positional, named: [] };
  const { names, places } = naming;
  const last = positional.splice(positional.length - names.length);
  const named = names.map((name, index) => [name, required(last[index])] as const);
  return { text, positional, named, ...(places.length > 0 && { places }) };
};
