// Takes SQL text that is to be loaded apart: into stretches that stand or fall together, as the
// BEGIN and COMMIT in it say, each with its statements. What a dump says about the connection or
// the statistics is left out; counters of AUTOINCREMENT are set by statements of our own making.
import { type Piece, takeSentApart } from '#db/statement-text.ts';
import { keywordOf, nameOf, type Token } from '#db/tokenizer.ts';
import {
  areCountersSet,
  countersLost,
  countingVerbOf,
  looksBack,
  refuseReset,
} from './script-rules.ts';

/** Statements that stand or fall together, or one behind the other. */
export interface DumpSegment {
  /** All or nothing. Without it each statement stands for itself, up to the first that fails. */
  readonly transaction: boolean;
  readonly texts: readonly string[];
  /** Places in `texts` of statements that were made here: they need no judge. */
  readonly own: readonly number[];
  /** A transaction behind `PRAGMA foreign_keys=OFF`. */
  readonly withoutForeignKeys?: boolean;
}

/** A dump taken apart, or why it cannot be loaded. */
export type SplitDump =
  | { readonly kind: 'segments'; readonly segments: readonly DumpSegment[] }
  | { readonly kind: 'unfit'; readonly reason: string; readonly hint: string };

/** Stretches in one text: real dumps have one. */
const segmentsMax = 1000;

/** Bytes of a stretch without a transaction: each becomes one entry of the log. */
const loosePartCharacters = 64 * 1024;
/** Where statements look back at those before them: as much as one request may have. */
const linkedPartCharacters = 1024 * 1024;

/** Token `at` as a keyword; see `keywordOf`. */
export const word = (piece: Piece, at: number): string => keywordOf(piece.text, piece.tokens[at]);
/** Token `at` as a name; see `nameOf`. */
export const name = (piece: Piece, at: number): string => nameOf(piece.text, piece.tokens[at]);

/** Nothing but a change of a setting: no statement of a command. */
export const isSetting = (piece: Piece): boolean =>
  piece.verb === 'PRAGMA' &&
  ['foreign_keys', 'defer_foreign_keys', 'writable_schema'].includes(name(piece, 1));

/** Where the name stands behind the word TABLE, which is token `at`. */
export const tableAt = (piece: Piece, at: number): number =>
  word(piece, at + 1) === 'IF' && word(piece, at + 2) === 'NOT' ? at + 4 : at + 1;

/** sqlite3 writes that for a database whose last AUTOINCREMENT table may be gone. */
export const makesCounters = (piece: Piece): boolean =>
  word(piece, 0) === 'CREATE' &&
  word(piece, 1) === 'TABLE' &&
  name(piece, tableAt(piece, 1)) === 'sqlite_sequence';

const transactionVerbs = new Set(['BEGIN', 'COMMIT', 'END', 'ROLLBACK']);

/** How many tokens a statement may have that SQLite never sees; undefined for all others. */
const tokensMaxOf = (piece: Piece): number | undefined => {
  if (isSetting(piece)) return piece.tokens[2]?.kind === 'open' ? 5 : 4;
  if (makesCounters(piece)) return piece.tokens.findIndex(({ kind }) => kind === 'close') + 1;
  if (piece.verb === 'ANALYZE' && isStatistics(piece)) return 2;
  if (!transactionVerbs.has(piece.verb)) return undefined;
  const at = /^(?:DEFERRED|IMMEDIATE|EXCLUSIVE)$/.test(word(piece, 1)) ? 2 : 1;
  return word(piece, at) === 'TRANSACTION' ? at + 2 : at;
};

/** Behind such a statement a semicolon is missing: the next one would be lost with it. */
export const runsOn = (piece: Piece): boolean =>
  piece.tokens.length > (tokensMaxOf(piece) ?? piece.tokens.length);

/** sqlite3 writes a virtual table straight into the schema. */
export const writesSchema = (piece: Piece): boolean =>
  piece.verb === 'INSERT' && ['sqlite_schema', 'sqlite_master'].includes(name(piece, 2));

/** What `PRAGMA foreign_keys = ...` says; undefined for other statements. */
const foreignKeysFrom = (piece: Piece): boolean | undefined => {
  const value = piece.tokens[3];
  if (piece.verb !== 'PRAGMA' || name(piece, 1) !== 'foreign_keys' || !value) return undefined;
  // To SQLite all that it does not know is off.
  return /^\W?(?:on|yes|true|0*[1-9]\d*)\W?$/i.test(piece.text.slice(value.start, value.end));
};

/** Where the table of INSERT INTO, DELETE FROM stands; quotes of any kind. */
const targetOf = (piece: Piece): string =>
  piece.verb === 'INSERT' || piece.verb === 'DELETE' ? name(piece, 2) : '';

/** What a dump says of ANALYZE: it is passed over. */
export const isStatistics = (piece: Piece): boolean => {
  const target = piece.verb === 'ANALYZE' ? name(piece, 1) : targetOf(piece);
  return piece.verb === 'ANALYZE'
    ? target === 'sqlite_schema' || target === 'sqlite_master'
    : /^sqlite_stat[134]$/.test(target);
};

const stringOf = (piece: Piece, token: Token | undefined): string | undefined =>
  token?.kind === 'string' ? piece.text.slice(token.start, token.end) : undefined;

const removalOf = (literal: string): string =>
  `DELETE FROM sqlite_sequence WHERE name = ${literal}`;

/** Of all tables, or `WHERE name = 'table'`. */
const withoutCounters = (piece: Piece): readonly string[] | undefined => {
  const { text, tokens } = piece;
  // Emptying it would reset the tables that are there already.
  if (tokens.length === 3) return [];
  const literal = tokens.length === 7 ? stringOf(piece, tokens[6]) : undefined;
  const condition = text.slice(tokens[3]?.start, tokens[6]?.start);
  return literal !== undefined && /^where\s+name\s*=\s*$/i.test(condition)
    ? [removalOf(literal)]
    : undefined;
};

/** `INSERT INTO sqlite_sequence VALUES('table', number)`, as two statements that do just that. */
export const counterTexts = (piece: Piece): readonly string[] | undefined => {
  if (targetOf(piece) !== 'sqlite_sequence') return undefined;
  if (piece.verb === 'DELETE') return withoutCounters(piece);
  const [, , , values, open, table, comma, number, close] = piece.tokens;
  const form = [open?.kind, comma?.kind, close?.kind].join(' ') === 'open comma close';
  const literal = stringOf(piece, table);
  const digits = number === undefined ? '' : piece.text.slice(number.start, number.end);
  const fits =
    form &&
    piece.tokens.length === 9 &&
    keywordOf(piece.text, values) === 'VALUES' &&
    literal !== undefined &&
    /^\d{1,19}$/.test(digits) &&
    BigInt(digits) < 2n ** 63n;
  if (!fits) return undefined;
  return [removalOf(literal), `INSERT INTO sqlite_sequence VALUES(${literal}, ${digits})`];
};

class Splitter {
  readonly segments: DumpSegment[] = [];
  #texts: string[] = [];
  #own: number[] = [];
  #characters = 0;
  #foreignKeys = true;
  readonly #enforces: boolean;
  readonly #isLinked: boolean;
  /** Of the statements of this stretch. */
  readonly #verbs = new Set<string>();
  /** Some statement has asked for what one of an earlier stretch has left. */
  hasLostCounters = false;
  open = false;

  /** @param isLinked some statement looks back at those before it */
  constructor(enforces: boolean, isLinked: boolean) {
    this.#enforces = enforces;
    this.#isLinked = isLinked;
  }

  add(piece: Piece): string | undefined {
    switch (piece.verb) {
      case 'BEGIN':
        if (this.open) return 'a transaction begins within a transaction';
        this.#end(true);
        this.open = true;
        return undefined;
      case 'COMMIT':
      case 'END':
      case 'ROLLBACK':
        return this.#close(piece);
      default:
        this.#statement(piece);
        return undefined;
    }
  }

  finish(): void {
    this.#end(true);
  }

  #close(piece: Piece): string | undefined {
    if (!this.open) return `${piece.verb} without BEGIN`;
    if (piece.verb === 'ROLLBACK' && piece.tokens.some((_, at) => word(piece, at) === 'TO')) {
      return 'savepoints are not for dumps';
    }
    this.#end(piece.verb !== 'ROLLBACK');
    this.open = false;
    return undefined;
  }

  #statement(piece: Piece): void {
    const foreignKeys = (this.open ? undefined : foreignKeysFrom(piece)) ?? this.#foreignKeys;
    if (this.#enforces && foreignKeys !== this.#foreignKeys) this.#end(true);
    this.#foreignKeys = foreignKeys;
    if (isSetting(piece) || isStatistics(piece) || makesCounters(piece)) return;
    if (this.#isLinked && this.segments.length > 0 && looksBack(piece)) {
      this.hasLostCounters ||= !areCountersSet(piece, this.#verbs);
    }
    if (this.#isLinked) this.#verbs.add(countingVerbOf(piece));
    const counters = counterTexts(piece);
    for (const text of counters ?? [piece.text]) {
      if (counters !== undefined) this.#own.push(this.#texts.length);
      this.#texts.push(text);
      this.#characters += text.length;
    }
    if (this.open) return;
    if (!this.#isLinked && this.#characters >= loosePartCharacters) this.#end(true);
    this.hasLostCounters ||= this.#characters > linkedPartCharacters && this.#isLinked;
  }

  #end(keep: boolean): void {
    if (keep && this.#texts.length > 0) {
      // Writers turn foreign keys off for transactions only, and with them a DROP would cascade.
      const isWithout = !this.#foreignKeys && (this.open || this.#enforces);
      const segment = { transaction: this.open || isWithout, texts: this.#texts, own: this.#own };
      this.segments.push(isWithout ? { ...segment, withoutForeignKeys: true } : segment);
    }
    this.#texts = [];
    this.#own = [];
    this.#verbs.clear();
    this.#characters = 0;
  }
}

const builtElsewhere =
  'stockade restore FILE --force takes a dump of sqlite3 with virtual tables, and replaces the whole database with it';

const unfit = (reason: string, hint: string): SplitDump => ({ kind: 'unfit', reason, hint });

/** Takes a dump apart. @param enforces the cluster has foreign keys */
export const splitDump = (text: string, enforces = false): SplitDump => {
  const { pieces, refusal } = takeSentApart(text);
  if (refusal !== undefined) return { kind: 'unfit', ...refusal };
  if (text.trimEnd().endsWith('ROLLBACK; -- due to errors')) {
    return unfit('sqlite3 met an error as it wrote this dump', 'make it again, or use .recover');
  }
  const reset = refuseReset(pieces);
  if (reset !== undefined) return { kind: 'unfit', ...reset };
  const splitter = new Splitter(enforces, pieces.some(looksBack));
  for (const piece of pieces) {
    const fault = splitter.add(piece);
    if (fault !== undefined) return unfit(fault, 'a dump holds whole transactions');
    if (runsOn(piece)) return unfit(`${piece.verb} is not ended`, 'a semicolon is missing');
    if (writesSchema(piece)) return unfit('it writes into the schema table', builtElsewhere);
    if (splitter.segments.length > segmentsMax) {
      return unfit('it has too many transactions', `at most ${segmentsMax}, or one around all`);
    }
  }
  if (splitter.open) {
    return unfit('the text ends within a transaction', 'end it with COMMIT; it may be cut off');
  }
  if (splitter.hasLostCounters) return { kind: 'unfit', ...countersLost };
  splitter.finish();
  return { kind: 'segments', segments: splitter.segments };
};
