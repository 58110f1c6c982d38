// Parses request bodies into statements by rqlite's rules. Each element is a SQL string, or an
// array of a string and its parameters. A number written as an integer that fits 64 bits is an
// INTEGER; any other is a REAL.

import { isUtf8 } from 'node:buffer';
import { JsonLimitError, jsonPieceLength, parseJsonSliced } from '#base/json/sliced-json.ts';
import { checkStrictJson } from '#base/json/strict-json.ts';
import {
  bodyBytesMax,
  commandStatementsMax,
  jsonDepthMax,
  parametersMax,
  statementBytesMax,
  statementsMax,
} from '#base/limits.ts';
import { itemsOfText, Pace, type Sliced } from '#base/sliced.ts';
import type { Sql, Statement, Value } from '#protocol/command.ts';
import { integerOf } from '#protocol/statement-codec.ts';
import { TextTable } from '#service/data-request.ts';
import { countKeys, firstPlaceholder, withPlaceholders } from './json-scan.ts';

/** Why a body was rejected, in rqlite's wording where it has one. */
export interface BodyFault {
  readonly fault: string;
}

/** rqlite's error for a body without statements. */
export const noStatements = 'no statements';

class ParseError extends Error {}

const fail = (fault: string): never => {
  throw new ParseError(fault);
};

const int64Max = 2n ** 63n - 1n;
const int64Min = -(2n ** 63n);
const integerPattern = /^-?\d{1,19}$/;
const blobPattern = /^\s*[xX]'((?:[0-9a-fA-F]{2})*)'\s*$/;

/** A blob takes the memory of this many other parameters, even if it is empty. */
const valuesPerBlob = 4;
/** A blob of eight bytes, in JSON. A body that is full of those is always accepted. */
const shortBlobBytes = 22;

/** The most blobs among the parameters of a request. See `statementsFromJson` for the arguments. */
export const blobsMaxOf = (bytesMax: number, fittingValues: number): number =>
  Math.floor(Math.max(fittingValues / valuesPerBlob, bytesMax / shortBlobBytes));

/** What becomes of a parameter such as `"x'0aff'"`, which rqlite's clients mean as a BLOB. */
export type HexStrings = 'refused' | 'text' | 'blob';

/**
 * Statements of a JSON body.
 *
 * @param bytesMax `http.limits.bodyBytes`, which limits their number
 * @param fittingValues the positional parameters for which there is memory
 */
export function* statementsFromJson(
  body: Buffer,
  bytesMax = bodyBytesMax,
  fittingValues = Infinity,
  hexStrings: HexStrings = 'refused',
): Sliced<Sql | BodyFault> {
  try {
    const source = body.toString('utf8');
    // Invalid UTF-8 decodes to U+FFFD, so most bodies skip the full check.
    if (source.includes('\ufffd') && !isUtf8(body)) fail(notUtf8Message);
    const state: ParseState = { integers: [], reals: [], keys: 0, blobs: 0, hexStrings };
    let scannedKeys = 0;
    const parsed = yield* parseJsonSliced(source, {
      parsePiece: (piece) =>
        JSON.parse(withPlaceholders(piece, (text) => storeNumber(text, state))),
      onKey: () => {
        scannedKeys += 1;
      },
    });
    if (!Array.isArray(parsed)) return fail('invalid request');
    if (parsed.length === 0) fail(noStatements);
    checkCount(parsed.length, bytesMax);
    const table = new TextTable();
    const statements: Statement[] = [];
    const pace = new Pace();
    const valuesMax = Math.floor(Math.max(bytesMax, bodyBytesMax) / valueBytesMin);
    const blobsMax = blobsMaxOf(bytesMax, fittingValues);
    let values = 0;
    for (const element of parsed) {
      const keysBefore = state.keys;
      const statement = parseStatement(element, table, state);
      if (statement !== undefined) statements.push(statement);
      values += statement?.positional.length ?? 0;
      if (values > valuesMax) fail(`more than ${valuesMax} parameters in all; split the request`);
      if (values > fittingValues)
        fail(`more than ${fittingValues} parameters; split the request, or raise node.memoryBytes`);
      if (state.blobs > blobsMax)
        fail(`more than ${blobsMax} blobs; split the request, or raise node.memoryBytes`);
      if (pace.isDue(itemsOf(element) + state.keys - keysBefore)) yield;
    }
    if (state.keys > 0 && state.keys !== (scannedKeys || countKeys(source)))
      refuseRepeatedKeys(source);
    return { texts: table.texts, statements };
  } catch (error) {
    if (error instanceof SyntaxError) return { fault: 'invalid JSON body' };
    if (error instanceof ParseError || error instanceof JsonLimitError)
      return { fault: error.message };
    throw error;
  }
}

/** One statement text as the whole request: a GET's `q`, or a text/plain body. */
export const statementsFromText = (text: string): Sql | BodyFault => {
  if (text === '') return { texts: [], statements: [] };
  if (text.length > statementBytesMax) return { fault: tooLongMessage };
  return { texts: [text], statements: [{ text: 0, positional: [], named: [] }] };
};

/** A text/plain body; it must be UTF-8. */
export const statementsFromTextBody = (body: Buffer): Sql | BodyFault =>
  isUtf8(body) ? statementsFromText(body.toString('utf8')) : { fault: notUtf8Message };

const notUtf8Message = 'the body is not UTF-8';
const tooLongMessage = `a statement has more than ${statementBytesMax} bytes`;

/** A value and its placeholder take at least this much of a body: `1,` and `?,`. */
const valueBytesMin = 4;

const checkCount = (count: number, bytesMax: number): void => {
  if (count > commandStatementsMax)
    fail(`more than ${commandStatementsMax} statements; split the request, or use /db/load`);
  const countMax = Math.floor(statementsMax * Math.max(1, bytesMax / bodyBytesMax));
  if (count > countMax)
    fail(`more than ${countMax} statements; split the request, or raise http.limits.bodyBytes`);
};

const itemsOf = (element: unknown): number =>
  Array.isArray(element) ? element.length + itemsOf(element[0]) : itemsOfText(String(element));

/** Integers become bigint, so that whatever stays a number is REAL. */
const exactNumber = (source: string): bigint | number => {
  const integer = integerPattern.test(source) ? BigInt(source) : undefined;
  if (integer !== undefined && integer >= int64Min && integer <= int64Max) return integer;
  const real = Number(source);
  return Number.isFinite(real) ? real : fail(invalidNumber(source));
};

const invalidNumber = (source: string): string => `invalid number ${source.slice(0, 40)}`;

interface ParseState {
  /**
   * The numbers that were replaced by placeholders. In an array of their own, reals are no objects:
   * two million more of those would double the pause of a garbage collection.
   */
  readonly integers: bigint[];
  readonly reals: number[];
  /** The number of object keys and of blobs seen so far. */
  keys: number;
  blobs: number;
  readonly hexStrings: HexStrings;
}

/** Undefined for an empty text, which has no result entry. */
const parseStatement = (
  element: unknown,
  table: TextTable,
  state: ParseState,
): Statement | undefined => {
  const parts: readonly unknown[] = Array.isArray(element) ? element : [element];
  const text = parts[0];
  if (typeof text !== 'string') return fail('invalid request');
  if (text.length > statementBytesMax) fail(tooLongMessage);
  if (parts.length - 1 > parametersMax) fail(`more than ${parametersMax} parameters`);
  const positional: Value[] = [];
  let named: Map<string, Value> | undefined;
  let places: number[] | undefined;
  for (let at = 1; at < parts.length; at++) {
    const part = parts[at];
    if (isObject(part)) {
      named ??= new Map();
      places ??= positional.map((_value, before) => before + 1);
      addNamed(named, part, state);
    } else {
      places?.push(positional.length + (named?.size ?? 0) + 1);
      positional.push(parseValue(part, state));
    }
  }
  if (text === '') return undefined;
  const textIndex = table.indexOf(text);
  if (named === undefined || named.size === 0)
    return { text: textIndex, positional, named: noNamedParameters };
  const statement = { text: textIndex, positional, named: [...named] };
  // Explicit positions are needed only if a named parameter precedes a positional one.
  return places !== undefined && (places.at(-1) ?? 0) > positional.length
    ? { ...statement, places }
    : statement;
};

const isObject = (part: unknown): part is object =>
  typeof part === 'object' && part !== null && !Array.isArray(part);

const noNamedParameters: readonly (readonly [string, Value])[] = [];

const addNamed = (named: Map<string, Value>, part: object, state: ParseState): void => {
  for (const [name, value] of Object.entries(part)) {
    if (named.has(name)) fail(`the parameter ${JSON.stringify(name)} is given twice`);
    if (named.size === parametersMax) fail(`more than ${parametersMax} parameters`);
    named.set(name, parseValue(value, state));
    state.keys += 1;
  }
};

const parseValue = (part: unknown, state: ParseState): Value => {
  if (typeof part === 'string') return textOrBlob(part, state);
  if (typeof part === 'number') return parseNumber(part, state);
  if (typeof part === 'boolean' || part === null) return part;
  return Array.isArray(part) ? parseByteArray(part, state) : fail(unsupportedTypeMessage(part));
};

/** Stores a number, and returns its placeholder, which is negative for a real. */
const storeNumber = (literal: string, { integers, reals }: ParseState): number => {
  const value = exactNumber(literal);
  if (typeof value === 'bigint') return firstPlaceholder + integers.push(value) - 1;
  return -(firstPlaceholder + reals.push(value) - 1);
};

const parseNumber = (value: number, { integers, reals }: ParseState): bigint | number => {
  const at = Math.abs(value) - firstPlaceholder;
  if (at >= 0) return (value > 0 ? integers[at] : reals[at]) ?? fail(invalidNumber(`${value}`));
  return Number.isInteger(value) ? integerOf(value) : value;
};

const ambiguousMessage =
  "a parameter of the form x'...' could be text or a BLOB; add raw_values to the URL for text, or send a BLOB as an array of bytes; compat.rqlite reads it as a BLOB";

const textOrBlob = (text: string, state: ParseState): Value => {
  if (state.hexStrings === 'text' || !text.includes("'")) return text;
  if (!text.endsWith("'") && !/'\s+$/.test(text.slice(-64))) return text;
  const hex = blobPattern.exec(text)?.[1];
  if (hex === undefined) return text;
  if (state.hexStrings === 'refused') fail(ambiguousMessage);
  state.blobs += 1;
  return Buffer.from(hex, 'hex');
};

const parseByteArray = (items: readonly unknown[], state: ParseState): Uint8Array => {
  state.blobs += 1;
  const bytes = Buffer.alloc(items.length);
  for (let at = 0; at < items.length; at += 1) {
    const byte = items[at];
    if (typeof byte !== 'number') return fail(unsupportedTypeMessage(byte));
    if ((byte & 0xff) !== byte) return fail(unsupportedTypeMessage(parseNumber(byte, state)));
    bytes[at] = byte;
  }
  return bytes;
};

/** rqlite's error for a value that cannot be bound, including Go's type names. */
const unsupportedTypeMessage = (value: unknown): string => {
  if (value === null) return 'unsupported type <nil>';
  if (Array.isArray(value)) return 'unsupported type []interface {}';
  if (typeof value === 'string') return 'unsupported type string';
  if (typeof value === 'boolean') return 'unsupported type bool';
  if (typeof value === 'number' || typeof value === 'bigint') return `unsupported type ${value}`;
  return 'unsupported type map[string]interface {}';
};

/** Parsers disagree on which duplicate key wins, and JSON.parse silently keeps the last. */
const refuseRepeatedKeys = (source: string): void => {
  // Finding the key is too slow for a long body.
  if (source.length > jsonPieceLength) fail('invalid JSON body: a key is given twice');
  const strict = checkStrictJson(source, jsonDepthMax);
  if (strict.kind === 'fault') fail(`invalid JSON body: ${strict.reason}`);
};
