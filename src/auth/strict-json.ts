// A JSON parser that rejects duplicate keys and excessive nesting. It keeps line numbers for error
// messages, and numbers as written. It is slower than JSON.parse, so it is used only for files and
// uncommon request bodies.

/** A value with the line it starts on, counted from 1. */
export type JsonNode =
  | {
      readonly kind: 'object';
      readonly line: number;
      readonly members: ReadonlyMap<string, JsonNode>;
    }
  | { readonly kind: 'array'; readonly line: number; readonly items: readonly JsonNode[] }
  | { readonly kind: 'string'; readonly line: number; readonly value: string }
  | { readonly kind: 'number'; readonly line: number; readonly source: string }
  | { readonly kind: 'literal'; readonly line: number; readonly value: boolean | null };

/** The parsed value, or the first error. */
export type StrictJson =
  | { readonly kind: 'value'; readonly value: JsonNode }
  | { readonly kind: 'fault'; readonly line: number; readonly reason: string };

const numberPattern = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const spacePattern = /[ \t\r\n]*/y;
const literalPattern = /true|false|null/y;
/** Finds the end of a string, which JSON.parse then decodes. */
const stringPattern = /"(?:[^"\\]|\\.)*"/sy;

class ParseError extends Error {}

/**
 * Parses `text` as exactly one JSON value.
 *
 * @param depthMax how many arrays and objects may be open at once
 */
export const parseStrictJson = (text: string, depthMax: number): StrictJson => {
  const parser = new Parser(text, depthMax);
  try {
    return { kind: 'value', value: parser.parseDocument() };
  } catch (error) {
    if (!(error instanceof ParseError)) throw error;
    return { kind: 'fault', line: parser.line, reason: error.message };
  }
};

class Parser {
  readonly #text: string;
  readonly #depthMax: number;
  #offset = 0;
  #depth = 0;
  line = 1;

  constructor(text: string, depthMax: number) {
    this.#text = text;
    this.#depthMax = depthMax;
  }

  parseDocument(): JsonNode {
    const value = this.#parseValue();
    this.#skipWhitespace();
    if (this.#offset < this.#text.length) throw new ParseError('unexpected text after the value');
    return value;
  }

  #parseValue(): JsonNode {
    this.#skipWhitespace();
    const line = this.line;
    switch (this.#text.charAt(this.#offset)) {
      case '{':
        return { kind: 'object', line, members: this.#parseNested(() => this.#parseMembers()) };
      case '[':
        return { kind: 'array', line, items: this.#parseNested(() => this.#parseItems()) };
      case '"':
        return { kind: 'string', line, value: this.#parseString() };
      default:
        return this.#parseScalar(line);
    }
  }

  #parseNested<T>(read: () => T): T {
    if (this.#depth === this.#depthMax)
      throw new ParseError(`nested deeper than ${this.#depthMax}`);
    this.#depth += 1;
    this.#offset += 1;
    const value = read();
    this.#depth -= 1;
    return value;
  }

  #parseMembers(): ReadonlyMap<string, JsonNode> {
    const members = new Map<string, JsonNode>();
    for (let first = true; !this.#consumeSeparator('}', first); first = false) {
      if (this.#text[this.#offset] !== '"')
        throw new ParseError('a key in double quotes is missing');
      const key = this.#parseString();
      if (members.has(key)) throw new ParseError(`the key ${JSON.stringify(key)} is given twice`);
      this.#skipWhitespace();
      if (this.#text[this.#offset] !== ':') throw new ParseError('a colon is missing after a key');
      this.#offset += 1;
      members.set(key, this.#parseValue());
    }
    return members;
  }

  #parseItems(): readonly JsonNode[] {
    const items: JsonNode[] = [];
    for (let first = true; !this.#consumeSeparator(']', first); first = false)
      items.push(this.#parseValue());
    return items;
  }

  /**
   * Returns true at the end of a list. Otherwise consumes the comma before any item but the first.
   */
  #consumeSeparator(bracket: string, first: boolean): boolean {
    this.#skipWhitespace();
    const next = this.#text[this.#offset];
    if (next === bracket) {
      this.#offset += 1;
      return true;
    }
    if (first) return false;
    if (next !== ',') throw new ParseError(`a comma or ${bracket} is missing`);
    this.#offset += 1;
    this.#skipWhitespace();
    if (this.#text[this.#offset] === bracket)
      throw new ParseError(`trailing comma before ${bracket}`);
    return false;
  }

  #parseString(): string {
    const source = this.#match(stringPattern);
    if (source === undefined) throw new ParseError('unterminated string');
    try {
      const value: unknown = JSON.parse(source);
      if (typeof value === 'string') return value;
    } catch {
      // The position in the message of JSON.parse would be relative to this fragment.
    }
    throw new ParseError('a string contains a control character or an invalid escape');
  }

  #parseScalar(line: number): JsonNode {
    const literal = this.#match(literalPattern);
    if (literal !== undefined) {
      return { kind: 'literal', line, value: literal === 'null' ? null : literal === 'true' };
    }
    const source = this.#match(numberPattern);
    if (source === undefined) throw new ParseError('a value is missing');
    return { kind: 'number', line, source };
  }

  #skipWhitespace(): void {
    const space = this.#match(spacePattern) ?? '';
    for (const character of space) if (character === '\n') this.line += 1;
  }

  #match(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#offset;
    const text = pattern.exec(this.#text)?.[0];
    if (text !== undefined) this.#offset += text.length;
    return text;
  }
}
