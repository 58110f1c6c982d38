// The statements of a dump, as its bytes arrive: only the one that has not ended yet is held. Where
// a statement ends is the tokenizer's to say. Nothing is judged here.
import { endsStatement } from '#db/statement-text.ts';
import { type Token, tokenFrom } from '#db/tokenizer.ts';
import { CodedError } from '#errors.ts';
import { dumpStatementBytesMax, dumpStatementTokensMax } from '#limits.ts';

/** One statement, without its semicolon. */
export interface DumpStatement {
  readonly text: string;
  /** Where it begins, from 1. */
  readonly line: number;
  /** Its semicolon was there: only the last one may lack it. */
  readonly ended: boolean;
}

/** What is wrong with a dump, and where. */
export const refuseDump = (line: number, why: string, cause?: unknown): CodedError =>
  new CodedError('backup_invalid', `line ${line} of the dump: ${why}`, {
    hint: 'Nothing was sent. Take a whole dump of Stockade, rqlite or sqlite3, or a database file.',
    ...(cause === undefined ? {} : { cause }),
  });

const tooLong = `a statement does not end within ${dumpStatementBytesMax} bytes`;

const lineBreaksIn = (text: string): number => {
  let count = 0;
  for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) count += 1;
  return count;
};

/** Reads one dump. Its generators throw CodedError `backup_invalid`, and are read to their end. */
export class DumpReader {
  readonly #decoder = new TextDecoder('utf-8', { fatal: true });
  #held = '';
  #line = 1;
  /** What is held is looked at again when it has doubled: a long statement costs linear time. */
  #lookAtLength = 0;

  /** The line in which the last statement ended. */
  get line(): number {
    return this.#line;
  }

  /** Statements that are whole with these bytes; some may come with later ones only. */
  *take(bytes: Uint8Array): Generator<DumpStatement> {
    this.#held += this.#decoded(bytes);
    if (this.#held.length >= this.#lookAtLength) yield* this.#statements(false);
  }

  /** The statements that are left when no more bytes come. */
  *end(): Generator<DumpStatement> {
    this.#held += this.#decoded(undefined);
    yield* this.#statements(true);
  }

  #decoded(bytes: Uint8Array | undefined): string {
    try {
      return this.#decoder.decode(bytes, { stream: bytes !== undefined });
    } catch (cause) {
      const line = this.#line + lineBreaksIn(this.#held);
      throw refuseDump(line, 'here or soon behind it is no text in UTF-8', cause);
    }
  }

  /** A string or comment that is cut reaches to the end of the text: no semicolon in it counts. */
  *#statements(isLast: boolean): Generator<DumpStatement> {
    const text = this.#held;
    let done = 0;
    let tokens: Token[] = [];
    const lineAt = (at = done): number => this.#line + lineBreaksIn(text.slice(done, at));
    const statement = (end: number, ended: boolean): DumpStatement => {
      const line = lineAt(tokens[0]?.start);
      const own = text.slice(tokens[0]?.start, end);
      if (Buffer.byteLength(own) > dumpStatementBytesMax) throw refuseDump(line, tooLong);
      return { text: own, line, ended };
    };
    for (let token = tokenFrom(text, 0); token; token = tokenFrom(text, token.end)) {
      if (tokens.push(token) > dumpStatementTokensMax) {
        const why = `a statement has more than ${dumpStatementTokensMax} tokens`;
        throw refuseDump(lineAt(tokens[0]?.start), why);
      }
      if (!endsStatement(text, tokens, 0, tokens.length - 1)) continue;
      if (tokens.length > 1) yield statement(token.start, true);
      this.#line = lineAt(token.end);
      done = token.end;
      tokens = [];
    }
    if (isLast && tokens.length > 0) yield statement(text.length, false);
    this.#held = text.slice(done);
    if (this.#held.length > dumpStatementBytesMax) {
      throw refuseDump(lineAt(tokens[0]?.start), tooLong);
    }
    this.#lookAtLength = Math.min(2 * this.#held.length, dumpStatementBytesMax);
  }
}
