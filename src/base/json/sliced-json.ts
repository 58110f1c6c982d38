// Parses JSON of any size without blocking the event loop. A scan finds the structure of the text,
// and JSON.parse gets a few members of one array or object at a time.
import { jsonDepthMax, parametersMax } from '#base/limits.ts';
import type { Sliced } from '#base/sliced.ts';

/** JSON.parse takes about a millisecond for this much, whatever it holds. */
export const jsonPieceLength = 16 * 1024;

/** The text may be valid, but would take too much memory. The message says why. */
export class JsonLimitError extends Error {}

export interface JsonOptions {
  /** Replaces JSON.parse for the pieces, except those that are one long string. */
  readonly parsePiece?: (text: string) => unknown;
  readonly containersMax?: number;
  readonly onKey?: () => void;
}

/**
 * An array or object takes about 60 bytes of memory, and as little as three of text. Those that
 * clients send take more than ten, or are one of few in a statement.
 */
const containersMaxOf = (source: string): number => Math.ceil(Math.max(3e5, source.length / 10));

const [quote, backslash, comma, colon] = [0x22, 0x5c, 0x2c, 0x3a];
/** Setting the bit `braceBit` turns a square bracket into the matching brace. */
const [opening, closing, braceBit] = [0x7b, 0x7d, 0x20];

/**
 * Returns what JSON.parse would. The limits apply only to a text of more than one piece.
 *
 * @throws SyntaxError, JsonLimitError
 */
export function* parseJsonSliced(source: string, options: JsonOptions = {}): Sliced<unknown> {
  if (source.length <= jsonPieceLength) return (options.parsePiece ?? JSON.parse)(source);
  const scanner = new Scanner(source, options);
  do yield;
  while (scanner.scanPiece());
  yield;
  return scanner.finish();
}

/** The index of the closing quote of the string that starts at `open`, or beyond the text. */
export const findClosingQuote = (source: string, open: number): number => {
  // For a string of megabytes, the loop takes tens of milliseconds.
  const next = source.indexOf('"', open + 1);
  if (next >= 0 && source.charCodeAt(next - 1) !== backslash) return next;
  let at = open + 1;
  while (at < source.length && source.charCodeAt(at) !== quote) {
    at += source.charCodeAt(at) === backslash ? 2 : 1;
  }
  return at;
};

/** `splitJsonElements` reads this many characters in less than a millisecond. */
const splitSliceLength = 64 * 1024;

/**
 * Returns the source text of each element of an array. No value is converted, because JSON.parse
 * and JSON.stringify would round long integers, drop the sign of -0.0 and turn 9e999 into null.
 *
 * @param elements valid, compact JSON values with commas between them, without the array's
 *   brackets. A leading comma is skipped, so the text may continue an earlier part of the array.
 */
export function* splitJsonElements(elements: string): Sliced<string[]> {
  const texts: string[] = [];
  let start = elements.startsWith(',') ? 1 : 0;
  let depth = 0;
  // `findClosingQuote` is not used, because it cannot pause within a string of megabytes.
  let place: 'structure' | 'string' | 'escape' = 'structure';
  for (let at = start; at < elements.length; at++) {
    const code = elements.charCodeAt(at);
    if (place === 'escape') place = 'string';
    else if (place === 'string') {
      if (code === backslash) place = 'escape';
      else if (code === quote) place = 'structure';
    } else if (code === quote) place = 'string';
    else if ((code | braceBit) === opening) depth += 1;
    else if ((code | braceBit) === closing) depth -= 1;
    else if (code === comma && depth === 0) {
      texts.push(elements.slice(start, at));
      start = at + 1;
    }
    if ((at + 1) % splitSliceLength === 0) yield;
  }
  if (start < elements.length) texts.push(elements.slice(start));
  return texts;
}

/** A value of more than one piece, which was parsed by itself. */
interface LongValue {
  readonly start: number;
  readonly end: number;
  value: unknown;
}

/** An array or object whose end has not been reached. */
interface Container {
  readonly parent: Container | undefined;
  readonly isArray: boolean;
  readonly start: number;
  /** Where the members begin that are not in `parsed` yet, and where the current one does. */
  unparsedStart: number;
  memberStart: number;
  /** The position of the latest colon. */
  colonAt: number;
  keys: number;
  parsed: object | undefined;
  /** The value of the current member, if that is long. */
  long: LongValue | undefined;
}

const containerAt = (start: number, isArray: boolean, parent?: Container): Container => ({
  parent,
  isArray,
  start,
  unparsedStart: start + 1,
  memberStart: start + 1,
  colonAt: -1,
  keys: 0,
  parsed: undefined,
  long: undefined,
});

/** Up to 256 Ki characters of a string, which do not end within an escape sequence. */
const stringPiece = /(?:\\u.{4}|\\.|[^"\\]{1,64}){1,4096}/y;

const invalid = (): SyntaxError => new SyntaxError('invalid JSON');

class Scanner {
  readonly #source: string;
  readonly #parsePiece: (text: string) => unknown;
  readonly #containersMax: number;
  readonly #onKey: (() => void) | undefined;
  /** The whole text counts as the only member of an array. */
  #container = containerAt(-1, true);
  #at = 0;
  /** How far a long string has been parsed, or 0. The scan pauses at its end meanwhile. */
  #stringAt = 0;
  #depth = 0;
  #containers = 0;

  constructor(source: string, { parsePiece = JSON.parse, containersMax, onKey }: JsonOptions) {
    this.#source = source;
    this.#parsePiece = parsePiece;
    this.#containersMax = containersMax ?? containersMaxOf(source);
    this.#onKey = onKey;
  }

  /** Returns whether text remains. */
  scanPiece(): boolean {
    const { long } = this.#container;
    if (long !== undefined && this.#stringAt > 0) return this.#parseStringPiece(long);
    const source = this.#source;
    const end = Math.min(source.length, this.#at + jsonPieceLength);
    let at = this.#at;
    for (; at < end; at++) {
      const code = source.charCodeAt(at);
      if (code === quote) at = this.#skipString(at);
      else if (code === comma) this.#endMember(at);
      else if (code === colon) this.#endKey(at);
      else if ((code | braceBit) === opening) this.#open(at, code !== opening);
      else if ((code | braceBit) === closing) this.#close(at, code !== closing);
    }
    this.#at = at;
    return at < source.length || this.#stringAt > 0;
  }

  finish(): unknown {
    if (this.#depth > 0) throw invalid();
    const [value] = Object.values(this.#parseMembers(this.#source.length));
    return value;
  }

  #skipString(start: number): number {
    const end = findClosingQuote(this.#source, start) + 1;
    const { isArray, colonAt, memberStart } = this.#container;
    if (end - start > jsonPieceLength && (isArray || colonAt > memberStart)) {
      this.#setLong({ start, end, value: '' });
      this.#stringAt = start + 1;
    }
    return end - 1;
  }

  #parseStringPiece(long: LongValue): true {
    stringPiece.lastIndex = this.#stringAt;
    const piece = stringPiece.exec(this.#source)?.[0];
    if (piece === undefined) throw invalid();
    long.value += JSON.parse(`"${piece}"`);
    this.#stringAt = this.#source[stringPiece.lastIndex] === '"' ? 0 : stringPiece.lastIndex;
    return true;
  }

  #endKey(at: number): void {
    this.#container.colonAt = at;
    this.#onKey?.();
    // Only named parameters make a large object.
    if (++this.#container.keys > parametersMax)
      throw new JsonLimitError(`more than ${parametersMax} parameters`);
  }

  #endMember(at: number): void {
    const container = this.#container;
    if (this.#depth === 0) throw invalid();
    if (container.long !== undefined || at - container.unparsedStart > jsonPieceLength)
      this.#parseMembers(at);
    container.memberStart = at + 1;
  }

  #open(at: number, isArray: boolean): void {
    if (++this.#depth > jsonDepthMax)
      throw new JsonLimitError(`nested deeper than ${jsonDepthMax} levels`);
    if (++this.#containers > this.#containersMax)
      throw new JsonLimitError(`more than ${this.#containersMax} arrays and objects; split it`);
    this.#container = containerAt(at, isArray, this.#container);
  }

  #close(at: number, closesArray: boolean): void {
    const { parent, isArray, start, parsed } = this.#container;
    if (parent === undefined || isArray !== closesArray) throw invalid();
    const isLong = parsed !== undefined || at - start > jsonPieceLength;
    const value = isLong ? this.#parseMembers(at) : undefined;
    this.#depth -= 1;
    this.#container = parent;
    if (isLong) this.#setLong({ start, end: at + 1, value });
  }

  #setLong(long: LongValue): void {
    if (this.#container.long !== undefined) throw invalid();
    this.#container.long = long;
  }

  /** Parses the current container up to `end`, and returns all its members so far. */
  #parseMembers(end: number): object {
    const container = this.#container;
    const { long, unparsedStart, memberStart } = container;
    const source = this.#source;
    container.unparsedStart = end + 1;
    container.long = undefined;
    if (long === undefined) {
      const members = this.#parseList(source.slice(unparsedStart, end));
      const isWhole = unparsedStart === container.start + 1 && source.charCodeAt(end) !== comma;
      return this.#append(members, isWhole && this.#depth > 0);
    }
    if (memberStart > unparsedStart)
      this.#append(this.#parseList(source.slice(unparsedStart, memberStart - 1)));
    const around = `${source.slice(memberStart, long.start)}null${source.slice(long.end, end)}`;
    const [key = ''] = Object.keys(this.#parseList(around));
    return this.#append(container.isArray ? [long.value] : { [key]: long.value });
  }

  #parseList(members: string): object {
    return this.#parsePiece(this.#container.isArray ? `[${members}]` : `{${members}}`) as object;
  }

  #append(members: object, mayBeEmpty = false): object {
    const container = this.#container;
    const count = (Array.isArray(members) ? members : Object.keys(members)).length;
    if (count === 0 && !mayBeEmpty) throw invalid();
    const { parsed } = container;
    if (Array.isArray(parsed) && Array.isArray(members)) parsed.push(...members);
    // Unlike an assignment, this takes `__proto__` for an ordinary key.
    else if (parsed !== undefined)
      Object.defineProperties(parsed, Object.getOwnPropertyDescriptors(members));
    container.parsed = parsed ?? members;
    return container.parsed;
  }
}
