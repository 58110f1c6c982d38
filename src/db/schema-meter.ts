// Adds up how long the schema statements of one request would hold every writer. Each takes time
// in proportion to the whole schema, which no program of SQLite shows and no count of rows. The
// weights are microseconds of a usual processor; two shared cores take twice as long.
import type { Allowed, Verdict } from '#command/verdict.ts';
import { schemaWorkMsMax } from '#limits.ts';
import { isPlainCreate } from './plain-create.ts';
import type { SchemaObject } from './schema-objects.ts';
import { type Piece, touchesSchema } from './statement-text.ts';
import { keywordOf, type Token, tokensOf } from './tokenizer.ts';

/** Of an object, or of all. */
interface Size {
  /** In the writer's schema tables: each table has two triggers besides, see rowid-space.ts. */
  readonly rows: number;
  /** To parse it once. */
  readonly parseUs: number;
}

const parseUs = { row: 3, token: 0.1, character: 0.002 };

/** A commit, and the record of how many statements are done. */
const commitUs = 100;

/** To read the schema anew, and to look through it for what the writer keeps in mind. */
const readingParses = 1.2;

const sizeOf = (isTable: boolean, text: string, tokens: readonly Token[]): Size => {
  const indexes = tokens.filter((token) => keywordOf(text, token) === 'UNIQUE').length;
  const rows = isTable ? 3 + indexes : 1;
  const ofText = tokens.length * parseUs.token + text.length * parseUs.character;
  return { rows, parseUs: rows * parseUs.row + ofText };
};

const sumOf = (left: Size, right: Size): Size => ({
  rows: left.rows + right.rows,
  parseUs: left.parseUs + right.parseUs,
});

const makesTable = ({ text, tokens }: Piece): boolean => keywordOf(text, tokens[1]) === 'TABLE';

const addsColumn = ({ text, tokens }: Piece): boolean =>
  keywordOf(text, tokens[tokens[3]?.kind === 'dot' ? 5 : 3]) === 'ADD';

/** Within a transaction. SQLite parses all texts behind an ALTER, and to rename thrice more. */
const statementUs = (piece: Piece, { rows, parseUs }: Size): number => {
  if (isPlainCreate(piece)) return makesTable(piece) ? 300 + 0.15 * rows : 100 + 0.03 * rows;
  if (piece.verb !== 'ALTER') return 500 + parseUs / 2;
  return 500 + parseUs * (addsColumn(piece) ? 1 : 4);
};

/** Turns that it takes to read a schema anew, roughly. */
export const readingSteps = (objects: readonly SchemaObject[]): number =>
  objects.reduce((sum, { sql }) => sum + 2 + Math.floor(sql.length / 100), 0);

/** Of one request; it is shown all its texts and statements in order. */
export class SchemaMeter {
  readonly #objects: () => readonly SchemaObject[];
  readonly #sizes = new Map<string, Size>();
  /** Undefined: to be measured. */
  #size: Size | undefined;
  #statements = 0;
  #isBehindPlain = false;
  #togetherUs = 0;
  /** Of the present text, without `transaction`. */
  #work: Allowed['schemaWork'];

  /** @param objects of the schema as the statements so far have left it */
  constructor(objects: () => readonly SchemaObject[]) {
    this.#objects = objects;
  }

  /** Once the request is too much even with `transaction`: nothing more needs to be judged. */
  get refusal(): Verdict | undefined {
    if (this.#togetherUs <= schemaWorkMsMax * 1000) return undefined;
    return {
      kind: 'refused',
      code: 'statement_too_expensive',
      reason: 'so many changes of a schema of this size would hold up all writes for too long',
      hint: `split them into requests of at most ${this.#statements - 1}, fewer as the schema grows, or have a user with the permission heavy run them`,
      ofRequest: true,
    };
  }

  /** Behind a statement that is allowed. The first change is free: one alone always goes. */
  count(piece: Piece): void {
    const isPlain = isPlainCreate(piece);
    // One reading serves all plain ones in a row: see `applyUnitByUnit`.
    const sharesReading = isPlain && this.#isBehindPlain;
    this.#isBehindPlain = isPlain;
    if (!touchesSchema(piece)) return;
    this.#statements += 1;
    if (this.#statements === 1) return;
    const size = this.#sizeBehind(piece);
    this.#size = size;
    const [ownUs, readingUs] = [statementUs(piece, size), size.parseUs * readingParses];
    this.#togetherUs += ownUs;
    const apartUs = ownUs + commitUs + (sharesReading ? 0 : readingUs);
    this.#work = { ms: (this.#work?.ms ?? 0) + apartUs / 1000, readingMs: readingUs / 1000 };
  }

  /** Behind a text: its verdict, with what was counted of it. */
  ended(verdict: Verdict, pieces: readonly Piece[]): Verdict {
    const schemaWork = this.#work;
    this.#work = undefined;
    // The writer runs something in its place, too.
    if (verdict.kind !== 'allowed' || pieces.length === 0) this.#isBehindPlain = false;
    return verdict.kind === 'allowed' && schemaWork ? { ...verdict, schemaWork } : verdict;
  }

  #sizeBehind(piece: Piece): Size {
    if (this.#size !== undefined && isPlainCreate(piece)) {
      return sumOf(this.#size, sizeOf(makesTable(piece), piece.text, piece.tokens));
    }
    return this.#objects().reduce((sum, object) => sumOf(sum, this.#sizeOf(object)), {
      rows: 0,
      parseUs: 0,
    });
  }

  #sizeOf({ type, sql }: SchemaObject): Size {
    const size = this.#sizes.get(sql) ?? sizeOf(type === 'table', sql, tokensOf(sql));
    this.#sizes.set(sql, size);
    return size;
  }
}
