// Encodes statements and parameters for commands and forwarded requests (command.proto). Encoding
// enforces the same limits as decoding, because an undecodable log entry would stop every node.
import { CodedError } from '#errors.ts';
import { commandStatementsMax, parametersMax, statementBytesMax } from '#limits.ts';
import type { Statement, Value } from './command.ts';
import {
  malformedMessage,
  pushBounded,
  tagOf,
  tooMany,
  type WireReader,
  type WireWriter,
  wireType,
} from './wire.ts';

const { varint, fixed64, bytes } = wireType;

/** NULL_VALUE. Only the presence of the field matters. */
const nullValue = 0;

/** A request's SQL texts and the statements that refer to them by index. */
export interface StatementTable {
  readonly texts: readonly string[];
  readonly statements: readonly Statement[];
}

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

/**
 * Checks the statement count, text sizes, parameter counts and text indexes.
 * @throws CodedError `bad_request`
 */
export const checkStatementTable = ({ texts, statements }: StatementTable): void => {
  if (statements.length > commandStatementsMax) throw tooMany('statements', commandStatementsMax);
  if (texts.length > commandStatementsMax) throw tooMany('texts', commandStatementsMax);
  for (const text of texts) checkText(text);
  for (const statement of statements) checkStatement(statement, texts.length);
};

const writeValue = (writer: WireWriter, field: number, value: Value): void => {
  const start = writer.begin(field);
  if (typeof value === 'bigint') writer.signedField(1, value);
  else if (typeof value === 'string') writer.stringField(3, value);
  else if (typeof value === 'number') writer.doubleField(2, value);
  else if (value === null) writer.varintField(6, nullValue);
  else if (typeof value === 'boolean') writer.varintField(5, value ? 1 : 0);
  else writer.bytesField(4, value);
  writer.end(start);
};

/** Writes a Statement as field number `field` of the message being written. */
export const writeStatement = (writer: WireWriter, field: number, statement: Statement): void => {
  const start = writer.begin(field);
  if (statement.text !== 0) writer.varintField(1, statement.text);
  for (const value of statement.positional) writeValue(writer, 2, value);
  for (const [name, value] of statement.named) {
    const pair = writer.begin(3);
    if (name !== '') writer.stringField(1, name);
    writeValue(writer, 2, value);
    writer.end(pair);
  }
  for (const place of statement.places ?? []) writer.varintField(4, place);
  writer.end(start);
};

/** `previous` is an earlier occurrence of the field: protobuf merges them. */
const readValue = (reader: WireReader, previous?: Value): Value => {
  let value = previous;
  const outer = reader.enter();
  while (!reader.done) {
    const tag = reader.tag();
    switch (tag) {
      case tagOf(1, varint):
        value = reader.signed();
        break;
      case tagOf(2, fixed64):
        value = reader.double();
        break;
      case tagOf(3, bytes):
        value = reader.string();
        break;
      case tagOf(4, bytes):
        value = reader.bytes();
        break;
      case tagOf(5, varint):
        value = reader.varint() !== 0;
        break;
      case tagOf(6, varint):
        reader.varint();
        value = null;
        break;
      default:
        reader.skip(tag, 6);
    }
  }
  reader.leave(outer);
  if (value === undefined) throw malformedMessage('a parameter of unknown kind');
  return value;
};

const readNamed = (reader: WireReader): readonly [string, Value] => {
  let name = '';
  let value: Value | undefined;
  const outer = reader.enter();
  while (!reader.done) {
    const tag = reader.tag();
    if (tag === tagOf(1, bytes)) name = reader.string();
    else if (tag === tagOf(2, bytes)) value = readValue(reader, value);
    else reader.skip(tag, 2);
  }
  reader.leave(outer);
  if (value === undefined) throw malformedMessage('a named parameter without a value');
  return [name, value];
};

const push = <Item>(list: Item[], item: Item): void =>
  pushBounded(list, item, parametersMax, 'parameters of a statement');

/** Protobuf decoders must accept both packed and unpacked repeated numbers. */
const readPacked = (reader: WireReader, into: number[]): void => {
  const outer = reader.enter();
  while (!reader.done) push(into, reader.varint());
  reader.leave(outer);
};

/** Reads one Statement whose tag was just read; blobs are views into the input. */
export const readStatement = (reader: WireReader): Statement => {
  let text = 0;
  const positional: Value[] = [];
  const named: (readonly [string, Value])[] = [];
  const places: number[] = [];
  const outer = reader.enter();
  while (!reader.done) {
    const tag = reader.tag();
    if (tag === tagOf(2, bytes)) push(positional, readValue(reader));
    else if (tag === tagOf(1, varint)) text = reader.varint();
    else if (tag === tagOf(3, bytes)) push(named, readNamed(reader));
    else if (tag === tagOf(4, varint)) push(places, reader.varint());
    else if (tag === tagOf(4, bytes)) readPacked(reader, places);
    else reader.skip(tag, 4);
  }
  reader.leave(outer);
  return places.length === 0 ? { text, positional, named } : { text, positional, named, places };
};
