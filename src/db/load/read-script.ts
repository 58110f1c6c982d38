// Splits a stream of SQL text into statements. Memory use follows the longest statement, not the
// script. The split is not a security boundary: see `ScriptRunner.#executeOne`.
import { dumpStatementBytesMax } from '#base/limits.ts';
import { FileDecoder } from '#base/text/decode.ts';
import { hiddenLinesReason, hidesLines } from '#db/sql/line-ends.ts';
import { keywordOf, type Token, tokenFrom } from '#db/sql/tokenizer.ts';
import { scriptError } from '#protocol/load-errors.ts';

export interface ScriptStatement {
  /** From its first token up to its semicolon, which is left out. */
  readonly text: string;
  /** The line on which it begins, from 1. */
  readonly line: number;
  /** False for a last statement without a semicolon. */
  readonly terminated: boolean;
}

/** The first `count` tokens, without reading the rest of a long statement. */
export const leadingTokens = (text: string, count: number): readonly Token[] => {
  const tokens: Token[] = [];
  while (tokens.length < count) {
    const token = tokenFrom(text, tokens.at(-1)?.end ?? 0);
    if (token === undefined) break;
    tokens.push(token);
  }
  return tokens;
};

/** The same as upper-case keywords, separated by spaces. */
export const leadingKeywords = (text: string, count: number): string =>
  leadingTokens(text, count)
    .map((token) => keywordOf(text, token))
    .join(' ');

/**
 * The statements of a script. Chunks may be cut anywhere.
 *
 * @throws CodedError `bad_request`
 */
export function* readScript(chunks: Iterable<Uint8Array>): Generator<ScriptStatement> {
  const decoder = new FileDecoder(notText);
  const splitter = new Splitter();
  for (const chunk of chunks) for (const text of decoder.decode(chunk)) yield* splitter.push(text);
  for (const text of decoder.decode()) yield* splitter.push(text);
  yield* splitter.split(true);
}

/** sqlite3 dumps text as it is stored, valid UTF-8 or not. */
const notText = (line: number, reason: string): Error =>
  scriptError(
    line,
    `it ${reason}. To keep such bytes in a dump by sqlite3, load the database file instead. If this is a database file, it is encrypted or damaged`,
  );

class Splitter {
  #pending = '';
  #line = 1;
  /** An unfinished statement is scanned again once it has doubled, which keeps the cost linear. */
  #rescanLength = 0;

  *push(text: string): Generator<ScriptStatement> {
    this.#pending += text;
    if (text.includes('\0')) {
      this.#consume(this.#pending.indexOf('\0'));
      throw notText(this.#line, 'has a NUL character');
    }
    if (this.#pending.length < this.#rescanLength) return;
    yield* this.split(false);
    if (this.#pending.length > dumpStatementBytesMax) {
      throw scriptError(this.#line, `a statement is longer than ${dumpStatementBytesMax} bytes`);
    }
    this.#rescanLength = Math.min(2 * this.#pending.length, dumpStatementBytesMax);
  }

  *split(isLast: boolean): Generator<ScriptStatement> {
    if (this.#line === 1 && hidesLines(this.#pending.split('\n', 1)[0] ?? ''))
      throw scriptError(1, `it ${hiddenLinesReason}`);
    for (;;) {
      const first = tokenFrom(this.#pending, 0);
      if (first === undefined) return;
      const end = statementEnd(this.#pending, first);
      if (end < 0 && !isLast) return;
      this.#consume(first.start);
      const line = this.#line;
      const text = this.#consume(end < 0 ? this.#pending.length : end - first.start);
      this.#consume(1);
      if (text !== '') yield { text, line, terminated: end >= 0 };
    }
  }

  #consume(length: number): string {
    const text = this.#pending.slice(0, length);
    this.#pending = this.#pending.slice(length);
    for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) this.#line += 1;
    return text;
  }
}

const delimiter = /[;'"`[]|--|\/\*/g;
const closers: Readonly<Record<string, string>> = { '[': ']', '--': '\n', '/*': '*/' };

/** The offset of the next semicolon outside quotes and comments, or -1. */
const nextSemicolon = (text: string, from: number): number => {
  delimiter.lastIndex = from;
  for (let match = delimiter.exec(text); match !== null; match = delimiter.exec(text)) {
    if (match[0] === ';') return match.index;
    const closer = closers[match[0]] ?? match[0];
    const end = text.indexOf(closer, delimiter.lastIndex);
    if (end < 0) break;
    delimiter.lastIndex = end + closer.length;
  }
  return -1;
};

/** As in sqlite3_complete(), a trigger ends at `; END ;`. */
const statementEnd = (text: string, first: Token): number => {
  let end = nextSemicolon(text, first.start);
  if (keywordOf(text, first) !== 'CREATE') return end;
  if (!/^CREATE (?:TEMP |TEMPORARY )?TRIGGER\b/.test(leadingKeywords(text, 3))) return end;
  while (end >= 0) {
    const start = end + 1;
    end = nextSemicolon(text, start);
    if (end >= 0 && leadingKeywords(text.slice(start, end), 2) === 'END') break;
  }
  return end;
};
