// Splits a stream of SQL text into statements. Memory use follows the longest statement, not the
// script. The split is not a security boundary: see `ScriptRunner.#executeOne`.
import { isUtf8 } from 'node:buffer';
import { dumpStatementBytesMax } from '#base/limits.ts';
import { keywordOf, type Token, tokenFrom, tokensOf } from '#db/sql/tokenizer.ts';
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
 * The statements of a script in UTF-8, or in UTF-16 with a byte order mark. Chunks may be cut
 * anywhere but within that mark.
 *
 * @throws CodedError `bad_request`
 */
export function* readScript(chunks: Iterable<Uint8Array>): Generator<ScriptStatement> {
  const splitter = new Splitter();
  for (const chunk of asUtf8(chunks)) yield* splitter.push(chunk);
  yield* splitter.split(true);
}

/** PowerShell writes UTF-16 when a dump is redirected to a file. */
function* asUtf8(chunks: Iterable<Uint8Array>): Generator<Buffer> {
  let utf16: InstanceType<typeof TextDecoder> | undefined;
  let isFirst = true;
  for (const chunk of chunks) {
    const bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    const mark = isFirst ? bytes.toString('hex', 0, 3) : '';
    isFirst = false;
    if (mark.startsWith('fffe')) utf16 = new TextDecoder('utf-16le');
    if (mark.startsWith('feff')) utf16 = new TextDecoder('utf-16be');
    if (utf16 !== undefined) yield Buffer.from(utf16.decode(bytes, { stream: true }));
    else yield mark === 'efbbbf' ? bytes.subarray(3) : bytes;
  }
}

const notTextMessage =
  'the input is neither a database file nor text in UTF-8; is it encrypted or damaged?';

class Splitter {
  /** One character per byte: sqlite3 dumps text values as they are stored, valid UTF-8 or not. */
  #pending = '';
  #line = 1;
  /** An unfinished statement is scanned again once it has doubled, which keeps the cost linear. */
  #rescanLength = 0;

  *push(chunk: Buffer): Generator<ScriptStatement> {
    this.#pending += chunk.toString('latin1');
    if (chunk.includes(0)) {
      this.#consume(this.#pending.indexOf('\0'));
      throw scriptError(this.#line, notTextMessage);
    }
    if (this.#pending.length < this.#rescanLength) return;
    yield* this.split(false);
    if (this.#pending.length > dumpStatementBytesMax) {
      throw scriptError(this.#line, `a statement is longer than ${dumpStatementBytesMax} bytes`);
    }
    this.#rescanLength = Math.min(2 * this.#pending.length, dumpStatementBytesMax);
  }

  *split(isLast: boolean): Generator<ScriptStatement> {
    for (;;) {
      const first = tokenFrom(this.#pending, 0);
      if (first === undefined) return;
      const end = statementEnd(this.#pending, first);
      if (end < 0 && !isLast) return;
      this.#consume(first.start);
      const line = this.#line;
      const raw = this.#consume(end < 0 ? this.#pending.length : end - first.start);
      this.#consume(1);
      if (raw !== '') yield { text: decode(raw, line), line, terminated: end >= 0 };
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

/** A string literal that is not UTF-8 becomes an expression with the same bytes. */
const decode = (raw: string, line: number): string => {
  if (!/[\x80-\xff]/.test(raw)) return raw;
  const bytes = Buffer.from(raw, 'latin1');
  if (isUtf8(bytes)) return bytes.toString();
  let text = '';
  let copied = 0;
  for (const { kind, start, end } of tokensOf(raw)) {
    if (isUtf8(bytes.subarray(start, end))) continue;
    if (kind !== 'string') throw scriptError(line, notTextMessage);
    const value = Buffer.from(raw.slice(start + 1, end - 1).replaceAll("''", "'"), 'latin1');
    text += `${bytes.toString('utf8', copied, start)}(CAST(x'${value.toString('hex')}' AS TEXT))`;
    copied = end;
  }
  return text + bytes.toString('utf8', copied);
};
