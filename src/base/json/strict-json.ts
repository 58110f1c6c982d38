// Checks the syntax of JSON more strictly than JSON.parse: duplicate keys and excessive nesting are
// errors. Errors have a line number and never quote a value, which may be a secret. It is slow, so
// it is used only for files and uncommon request bodies.

/** Where a value starts, counted from line 1, and the same for its members or items. */
export interface Outline {
  readonly line: number;
  /** By key or array index. */
  readonly children?: ReadonlyMap<string, Outline>;
}

/** The outline of valid JSON, or the first error. */
export type StrictJson =
  | { readonly kind: 'valid'; readonly outline: Outline }
  | { readonly kind: 'fault'; readonly line: number; readonly reason: string };

const scalarPattern = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const spacePattern = /[ \t\r\n]*/y;
/** Finds the end of a string, which JSON.parse then decodes. */
const stringPattern = /"(?:[^"\\]|\\.)*"/sy;

class ParseError extends Error {}

/**
 * Checks that `text` is exactly one JSON value.
 *
 * @param depthMax how many arrays and objects may be open at once
 */
export const checkStrictJson = (text: string, depthMax: number): StrictJson => {
  const parser = new Parser(text, depthMax);
  try {
    return { kind: 'valid', outline: parser.parseDocument() };
  } catch (error) {
    if (!(error instanceof ParseError)) throw error;
    return { kind: 'fault', line: parser.line, reason: error.message };
  }
};

class Parser {
  readonly #text: string;
  readonly #depthMax: number;
  #offset = 0;
  line = 1;

  constructor(text: string, depthMax: number) {
    this.#text = text;
    this.#depthMax = depthMax;
  }

  parseDocument(): Outline {
    const outline = this.#parseValue(0);
    this.#skipWhitespace();
    if (this.#offset < this.#text.length) throw new ParseError('unexpected text after the value');
    return outline;
  }

  #parseValue(depth: number): Outline {
    this.#skipWhitespace();
    const line = this.line;
    const first = this.#text[this.#offset];
    if (first === '{') return { line, children: this.#parseChildren('}', depth) };
    if (first === '[') return { line, children: this.#parseChildren(']', depth) };
    if (first === '"') this.#parseString();
    else if (this.#match(scalarPattern) === undefined) throw new ParseError('a value is missing');
    return { line };
  }

  #parseChildren(bracket: '}' | ']', depth: number): ReadonlyMap<string, Outline> {
    if (depth === this.#depthMax) throw new ParseError(`nested deeper than ${this.#depthMax}`);
    this.#offset += 1;
    const children = new Map<string, Outline>();
    while (!this.#consumeSeparator(bracket, children.size === 0)) {
      const key = bracket === ']' ? String(children.size) : this.#parseKey();
      if (children.has(key)) throw new ParseError(`the key ${JSON.stringify(key)} is given twice`);
      children.set(key, this.#parseValue(depth + 1));
    }
    return children;
  }

  #parseKey(): string {
    if (this.#text[this.#offset] !== '"') throw new ParseError('a key in double quotes is missing');
    const key = this.#parseString();
    this.#skipWhitespace();
    if (this.#text[this.#offset] !== ':') throw new ParseError('a colon is missing after a key');
    this.#offset += 1;
    return key;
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
