// Encodes statement results as JSON, with the same keys, order and omissions as rqlite.

import { isUtf8 } from 'node:buffer';
import { rowBytesMax } from '#base/limits.ts';
import { renderBits, resultTooLargePrefix } from '#protocol/outcome.ts';
import type { EngineColumn, SqlValue } from './connection.ts';
import { hranaError, hranaHead, hranaTail, hranaValue, plainRow } from './hrana-results.ts';
import { jsonBytes, jsonReal, jsonString, textFromBytes } from './json-text.ts';

/** Limits on the results of one request. A result that exceeds one is replaced by an error. */
export interface ResultLimits {
  readonly rowsMax: number;
  readonly bytesMax: number;
  /** What to do about `bytesMax`, if it cannot be raised. */
  readonly bytesAdvice?: string;
}

const tooLargeCode = 'RESPONSE_TOO_LARGE';

const isHrana = (render: number): boolean => (render & renderBits.hrana) !== 0;

const tooManyRows = ({ rowsMax }: ResultLimits): string =>
  `${resultTooLargePrefix}more than ${rowsMax} rows; select less, or raise db.maxRows`;

const tooManyBytes = ({ bytesMax, bytesAdvice }: ResultLimits): string =>
  `${resultTooLargePrefix}more than ${bytesMax} bytes; ${bytesAdvice ?? 'select less, or raise db.maxBytes'}`;

const rowTooLarge = `${resultTooLargePrefix}a row has more than ${rowBytesMax} bytes; read long values in parts, with substr()`;

/** Returns a JSON element of `results`, or an error element if it exceeds `bytesMax` in UTF-8. */
export const enforceByteLimit = (element: string, limits: ResultLimits, render: number): string => {
  const { bytesMax } = limits;
  // A UTF-16 unit is at most three bytes of UTF-8, so most elements need no counting.
  if (element.length * 3 <= bytesMax || Buffer.byteLength(element) <= bytesMax) return element;
  return formatErrorResult(render, tooManyBytes(limits), true, tooLargeCode);
};

/** Raised while a row is encoded; the statement's result becomes this error. */
export class ResultError extends Error {
  override readonly name = 'ResultError';
  readonly code = tooLargeCode;
}

/** How a column's values are written. */
type ColumnKind = 'plain' | 'boolean' | 'time' | 'text-blob';

/** Column metadata, computed once per prepared statement. */
export interface ResultShape {
  readonly names: readonly string[];
  readonly qualifiedNames: readonly string[];
  /** Declared types in lower case, '' where there is none. */
  readonly types: readonly string[];
  readonly kinds: readonly ColumnKind[];
  /** For `renderBits.times`. */
  readonly kindsWithTimes: readonly ColumnKind[];
  /** The result has inferred types or booleans, which SQLite cannot encode. */
  readonly needsConversion: boolean;
  /** `names` and `types` as JSON. */
  readonly namesText: string;
  readonly typesText: string;
  /** Hrana's `cols` as JSON, with the types as they were declared. */
  readonly hranaColumns: string;
}

const timeTypes = new Set(['date', 'datetime', 'timestamp']);
const textPrefixes = [
  'varchar',
  'varying character',
  'nchar',
  'native character',
  'nvarchar',
  'clob',
];

const kindOf = (type: string): ColumnKind => {
  if (type === 'boolean') return 'boolean';
  const text = type === 'text' || type === 'json';
  return text || textPrefixes.some((prefix) => type.startsWith(prefix)) ? 'text-blob' : 'plain';
};

/** The shape of a statement's result. */
export const shapeOf = (columns: readonly EngineColumn[]): ResultShape => {
  const types = columns.map(({ type }) => (type ?? '').toLowerCase());
  const kinds = types.map(kindOf);
  const names = columns.map(({ name }) => name);
  return {
    names,
    namesText: jsonStringArray(names),
    typesText: jsonStringArray(types),
    hranaColumns: JSON.stringify(columns.map(({ name, type }) => ({ name, decltype: type }))),
    qualifiedNames: columns.map(({ name, table }) => (table === null ? name : `${table}.${name}`)),
    types,
    kinds,
    kindsWithTimes: types.map((type) => (timeTypes.has(type) ? 'time' : kindOf(type))),
    needsConversion: types.includes('') || kinds.includes('boolean'),
  };
};

/** rqlite's clients expect booleans and times. An integer that is neither stays a number. */
const jsonInteger = (value: bigint, kind: ColumnKind): string => {
  if (kind === 'boolean' && (value === 0n || value === 1n)) return String(value === 1n);
  const time = kind === 'time' ? timeFromInteger(value) : undefined;
  return time === undefined ? value.toString() : `"${time}"`;
};

const jsonValue = (value: SqlValue, kind: ColumnKind, blobArray: boolean): string => {
  if (typeof value === 'string') return jsonString(kind === 'time' ? timeFromText(value) : value);
  if (typeof value === 'number') {
    // Infinity as SQLite's JSON functions write it.
    return Number.isFinite(value) ? jsonReal(value) : `${9 * Math.sign(value)}.0e+999`;
  }
  if (value === null) return 'null';
  if (typeof value === 'bigint') return jsonInteger(value, kind);
  // A client does not decode base64 in a column that is declared as text.
  const asText = kind === 'text-blob' && !blobArray && isUtf8(value);
  return asText ? jsonString(textFromBytes(value)) : jsonBytes(value, blobArray);
};

/** One value as the `/db` routes encode it by default, given its declared type in lower case. */
export const encodeValue = (value: SqlValue, type: string): string =>
  jsonValue(value, kindOf(type), false);

const kindsFor = (
  { kinds, kindsWithTimes }: ResultShape,
  render: number,
): readonly ColumnKind[] => {
  if ((render & renderBits.rawValues) !== 0) return [];
  return (render & renderBits.times) === 0 ? kinds : kindsWithTimes;
};

const typeOfValue = (value: SqlValue): string => {
  if (value === null) return '';
  if (typeof value === 'bigint') return 'integer';
  if (value instanceof Uint8Array) return 'blob';
  return typeof value === 'number' ? 'real' : 'text';
};

const jsonStringArray = (texts: readonly string[]): string =>
  `[${texts.map(jsonString).join(',')}]`;

/** UTF-8 order, which is what Go sorts by; UTF-16 order differs beyond the basic plane. */
const byBytes = (left: string, right: string): number =>
  Buffer.compare(Buffer.from(left), Buffer.from(right));

/** An object key and its column. Of columns with the same name, the last one wins. */
type Key = readonly [json: string, column: number];

const sortedKeys = (names: readonly string[]): readonly Key[] => {
  const last = new Map(names.map((name, column) => [name, column]));
  return [...last]
    .sort(([left], [right]) => byBytes(left, right))
    .map(([name, column]) => [jsonString(name), column]);
};

/** It is checked before a value is encoded, which could exceed V8's string limit. */
const lengthOf = (value: SqlValue): number =>
  typeof value === 'string' || value instanceof Uint8Array ? value.length : 0;

const timeField = (render: number, seconds: number): string =>
  (render & renderBits.timings) === 0 ? '' : `,"time":${jsonReal(seconds)}`;

/** Writes the rows of one statement: `add` and `take` them, then `finish` or `fail`. */
export class RowsEncoder {
  readonly #shape: ResultShape;
  readonly #associative: boolean;
  readonly #blobArray: boolean;
  readonly #hrana: boolean;
  readonly #hasPlainValues: boolean;
  readonly #names: readonly string[];
  readonly #limits: ResultLimits;
  readonly #keys: readonly Key[];
  #types: readonly string[];
  readonly #kinds: readonly ColumnKind[];
  /** The rows that were not taken yet. */
  #text = '';
  #rows = 0;
  #takenBytes = 0;

  constructor(shape: ResultShape, render: number, limits: ResultLimits) {
    this.#shape = shape;
    this.#associative = (render & renderBits.associative) !== 0;
    this.#blobArray = (render & renderBits.blobArray) !== 0;
    this.#names = (render & renderBits.qualifyColumns) === 0 ? shape.names : shape.qualifiedNames;
    this.#limits = limits;
    this.#hrana = isHrana(render);
    this.#hasPlainValues = this.#hrana && (render & renderBits.rawValues) !== 0;
    this.#types = shape.types;
    this.#kinds = kindsFor(shape, render);
    this.#keys = this.#associative ? sortedKeys(this.#names) : [];
  }

  /** Integers must be bigints. @throws ResultError if a limit is exceeded */
  add(row: readonly SqlValue[]): void {
    if (this.#rows === 0) this.#inferTypes(row);
    this.#rows += 1;
    const separator = this.#rows === 1 ? '' : ',';
    this.#text +=
      separator + (this.#associative ? this.#encodeObject(row) : this.#encodeArray(row));
    if (this.#rows > this.#limits.rowsMax) {
      throw new ResultError(tooManyRows(this.#limits));
    }
    this.#checkBytes(this.#text.length);
  }

  /** Whether rows are arrays and no column type affects the encoding. */
  get isPlain(): boolean {
    const converts = this.#shape.needsConversion || this.#kinds.includes('time');
    return !converts && !this.#associative && !this.#hrana;
  }

  /** Rows so far. */
  get count(): number {
    return this.#rows;
  }

  /** Sets all rows from JSON. The caller checks the row limit. @throws ResultError if too long */
  addEncoded(text: string, count: number): void {
    this.#rows = count;
    this.#text = text;
    this.#checkBytes(text.length);
  }

  /** Whether a part of the element was taken. */
  get hasBegun(): boolean {
    return this.#takenBytes > 0;
  }

  /** The length of the rows that were not taken yet. */
  get length(): number {
    return this.#text.length;
  }

  /**
   * Removes the text so far, which must have a row and ends after one.
   *
   * @throws ResultError if a limit is exceeded
   */
  take(): string {
    const text = this.#head() + this.#text;
    const bytes = Buffer.byteLength(text);
    this.#checkBytes(bytes);
    this.#takenBytes += bytes;
    this.#text = '';
    return text;
  }

  /** The element of `results`, or its rest. `seconds` is written when timings are wanted. */
  finish(render: number, seconds: number, rowsAffected = 0, lastInsertId = 0n): string {
    const text = this.#head() + this.#text;
    if (this.#hrana) return text + hranaTail(rowsAffected, lastInsertId);
    const time = timeField(render, seconds);
    if (this.#associative || this.#rows > 0) return `${text}]${time}}`;
    return this.#names.length === 0 ? '{}' : `${text}${time}}`;
  }

  /**
   * An error in place of the element, or of its rest. The key of the rows is then repeated. JSON
   * parsers keep the last value, so a client that overlooks the error sees no partial result.
   */
  fail(render: number, message: string, code?: string): string {
    const element = formatErrorResult(render, message, true, code);
    if (!this.hasBegun || this.#hrana) return element;
    return `],${this.#associative ? '' : '"values":null,'}${element.slice(1)}`;
  }

  /** What precedes the first row. Empty once it was taken. */
  #head(): string {
    const shape = this.#shape;
    if (this.hasBegun) return '';
    if (this.#hrana) return hranaHead(shape.hranaColumns);
    if (this.#associative) {
      const types = this.#keys.map(([key, at]) => `${key}:${jsonString(this.#types[at] ?? '')}`);
      return `{"types":{${types.join(',')}},"rows":[`;
    }
    const names = this.#names === shape.names ? shape.namesText : jsonStringArray(this.#names);
    const types = this.#types === shape.types ? shape.typesText : jsonStringArray(this.#types);
    return `{"columns":${names},"types":${types}${this.#rows === 0 ? '' : ',"values":['}`;
  }

  #inferTypes(row: readonly SqlValue[]): void {
    if (!this.#types.includes('')) return;
    this.#types = this.#types.map((type, at) =>
      type === '' ? typeOfValue(row[at] ?? null) : type,
    );
  }

  #encodeArray(row: readonly SqlValue[]): string {
    if (this.#hasPlainValues) {
      this.#checkBytes(row.reduce((sum: number, value) => sum + lengthOf(value), 0));
      return plainRow(row);
    }
    const kinds = this.#kinds;
    let text = '[';
    for (let at = 0; at < row.length; at++) {
      if (at > 0) text += ',';
      text += this.#encodeValue(row[at] ?? null, kinds[at] ?? 'plain');
      this.#checkBytes(text.length);
    }
    return `${text}]`;
  }

  #encodeObject(row: readonly SqlValue[]): string {
    let text = '{';
    for (const [key, at] of this.#keys) {
      if (text.length > 1) text += ',';
      text += `${key}:${this.#encodeValue(row[at] ?? null, this.#kinds[at] ?? 'plain')}`;
      this.#checkBytes(text.length);
    }
    return `${text}}`;
  }

  #encodeValue(value: SqlValue, kind: ColumnKind): string {
    this.#checkBytes(lengthOf(value));
    return this.#hrana ? hranaValue(value) : jsonValue(value, kind, this.#blobArray);
  }

  #checkBytes(length: number): void {
    if (this.#takenBytes + length > this.#limits.bytesMax)
      throw new ResultError(tooManyBytes(this.#limits));
    if (length > rowBytesMax) throw new ResultError(rowTooLarge);
  }
}

/** The element for a statement that was run for its effect; zeros are left out. */
export const formatWriteResult = (
  render: number,
  lastInsertId: bigint,
  rowsAffected: number,
  seconds: number,
): string => {
  if (isHrana(render)) return hranaHead('[]') + hranaTail(rowsAffected, lastInsertId);
  const rows = rowsAffected === 0 ? '' : `,"rows_affected":${rowsAffected}`;
  const nullRows = (render & renderBits.associative) === 0 ? '' : ',"rows":null';
  const rest = `${rows}${timeField(render, seconds)}${nullRows}`;
  return lastInsertId === 0n ? `{${rest.slice(1)}}` : `{"last_insert_id":${lastInsertId}${rest}}`;
};

/** The element for a query text that contains no statement. */
export const formatEmptyResult = (render: number, seconds: number): string => {
  if (isHrana(render)) return hranaHead('[]') + hranaTail();
  const rows = (render & renderBits.associative) === 0 ? '' : ',"rows":[]';
  return `{${`${rows}${timeField(render, seconds)}`.slice(1)}}`;
};

/** The element for a statement that failed; `asRead` adds the empty rows of associative reads. */
export const formatErrorResult = (
  render: number,
  message: string,
  asRead: boolean,
  code = '',
): string => {
  if (isHrana(render)) return hranaError(message, code);
  const rows = asRead && (render & renderBits.associative) !== 0 ? '"rows":[],' : '';
  return `{${rows}"error":${jsonString(message)}}`;
};

/** A message can quote a value of any length, and a request can have 10,000 of them. */
const messageCharactersMax = 1000;

/** The limit once a command has used up its result budget. */
const messageCharactersMin = 60;

/** Truncates the error message of a write. `bytesLeft` is the remaining result budget. */
export const truncateMessage = (message: string, bytesLeft: number): string => {
  const length = bytesLeft > 0 ? messageCharactersMax : messageCharactersMin;
  return message.length > length ? `${message.slice(0, length).toWellFormed()}...` : message;
};

// With `renderBits.times`, columns declared `date`, `datetime` or `timestamp` are returned as RFC
// 3339, like rqlite's. Text that is not a time is unchanged, where rqlite returns the year 1.

const timePattern =
  /^(\d{4})-(\d\d)-(\d\d)(?:[ T](\d{1,2}):(\d\d)(?::(\d\d)(?:[.,](\d+))?([+-]\d\d:\d\d)?)?)?$/;

const daysInMonth = (year: number, month: number): number =>
  new Date(Date.UTC(2000 + (year % 400), month, 0)).getUTCDate();

const inRange = (value: number, min: number, max: number): boolean => value >= min && value <= max;

/** Nanoseconds at most, without trailing zeros. */
const formatFraction = (digits: string | undefined): string => {
  const significant = (digits ?? '').slice(0, 9).replace(/0+$/, '');
  return significant === '' ? '' : `.${significant}`;
};

const formatOffset = (offset: string | undefined): string =>
  offset === undefined || offset.slice(1) === '00:00' ? 'Z' : offset;

const isValidOffset = (offset: string | undefined): boolean =>
  offset === undefined || (Number(offset.slice(1, 3)) <= 24 && Number(offset.slice(4)) < 60);

/** Converts to RFC 3339, or returns the text unchanged if it is not a valid time. */
const timeFromText = (text: string): string => {
  const match = timePattern.exec(text.endsWith('Z') ? text.slice(0, -1) : text);
  if (match === null) return text;
  const [, year = '', month = '', day = '', hour = '0', minute = '00', second = '00'] = match;
  const [fraction, offset] = match.slice(7);
  const valid =
    inRange(Number(month), 1, 12) &&
    inRange(Number(day), 1, daysInMonth(Number(year), Number(month))) &&
    Number(hour) < 24 &&
    Number(minute) < 60 &&
    Number(second) < 60 &&
    isValidOffset(offset);
  if (!valid) return text;
  const clock = `${hour.padStart(2, '0')}:${minute}:${second}${formatFraction(fraction)}`;
  return `${year}-${month}-${day}T${clock}${formatOffset(offset)}`;
};

/** Larger integers are read as milliseconds instead of seconds. */
const secondsMax = 1_000_000_000_000n;
/** The range of RFC 3339, years 0 to 9999, in milliseconds since 1970. */
const msMin = -62_167_219_200_000n;
const msMax = 253_402_300_799_999n;

/** A Unix time as RFC 3339; undefined outside the years 0 to 9999. */
const timeFromInteger = (value: bigint): string | undefined => {
  const seconds = value >= -secondsMax && value <= secondsMax;
  const ms = seconds ? value * 1000n : value;
  if (ms < msMin || ms > msMax) return undefined;
  return new Date(Number(ms)).toISOString().replace(/\.?0*Z$/, 'Z');
};
