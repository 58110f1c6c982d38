// Texts that were taken apart, with their prepared statements: a bulk of equal INSERTs costs one of
// each. Nothing that is computed from data may depend on what is in here.
import { LRUCache } from 'lru-cache';
import { invariant } from '#invariant.ts';
import { type ParsedStatement, parseText, type StatementText } from '#sql/statement-text.ts';
import { type Engine, type EngineStatement, StatementError } from './connection.ts';
import { statementCallsCounters, statementSeesCounters } from './connection-counters.ts';
import { type ResultShape, shapeOf } from './results.ts';

/** A prepared statement and the shape of its rows. */
export interface CachedStatement {
  readonly statement: EngineStatement;
  /** Undefined when it returns no rows. */
  readonly shape: ResultShape | undefined;
  /** How often it was run, and whether a reader then got few rows at most. */
  runs: number;
  fewRows: boolean;
  /** A result of it could not be given: few rows may be large ones. */
  wasTooLarge: boolean;
  /** See writes-last.ts; undefined until a writer has found that worth a look. */
  writesLast: boolean | undefined;
  /** Its form of encoded-query.ts, once a reader has found that worth trying. */
  encoded: EngineStatement | 'untried' | 'unfit';
}

/** A text with its statements, prepared when first run. */
export interface CachedText extends StatementText {
  readonly prepared: (CachedStatement | undefined)[];
  /** How many changes of the schema they were prepared behind. */
  generation: number;
  /** See leftover-counters.ts. */
  readonly seesCounters: boolean;
  readonly asksForCounters: boolean;
}

/** Texts kept; each costs some 3 kB, and 50 bytes a character (tokens, SQLite's program). */
const textsMax = 1024;
/** Characters of all texts kept: with it some 30 MB at most, whatever the texts are. */
const charactersMax = 512 * 1024;
/** Longer texts are one-off loads with literals; keeping them would only push others out. */
const cachedTextLengthMax = 16_384;

/**
 * Preparing a PRAGMA runs it. What is no known kind of statement and holds a token that nobody can
 * read does not even get that far: SQLite would refuse it, but only if it reads it as we do.
 */
const refuseUnreadable = ({ access, text, tokens }: ParsedStatement): void => {
  if (access !== 'unknown') return;
  const token = tokens.find(({ kind }) => kind === 'illegal');
  if (token === undefined) return;
  const unreadable = text.slice(token.start, token.end);
  throw new StatementError('SQLITE_ERROR', `unrecognized token: "${unreadable}"`);
};

/** The texts of one connection. */
export class TextCache {
  readonly #engine: Engine;
  readonly #textOf: (parsed: ParsedStatement) => string;
  #preparations = 0;
  readonly #texts = new LRUCache<string, CachedText>({
    max: textsMax,
    maxSize: charactersMax,
    maxEntrySize: cachedTextLengthMax,
    sizeCalculation: (_cached, text) => Math.max(1, text.length),
  });
  #generation = 0;

  /** `textOf` gives what is prepared for a piece, when that is not its own text. */
  constructor(
    engine: Engine,
    textOf: (parsed: ParsedStatement) => string = (parsed) => parsed.text,
  ) {
    this.#engine = engine;
    this.#textOf = textOf;
  }

  /** Statements prepared so far: only these can have changed the connection. */
  get preparations(): number {
    return this.#preparations;
  }

  get(text: string): CachedText {
    const known = this.#texts.get(text);
    if (known !== undefined) return known;
    const parts = parseText(text);
    const seesCounters = parts.statements.some(statementSeesCounters);
    const asksForCounters = seesCounters && parts.statements.some(statementCallsCounters);
    const made: CachedText = {
      ...parts,
      prepared: [],
      generation: 0,
      seesCounters,
      asksForCounters,
    };
    this.#texts.set(text, made);
    return made;
  }

  /** The prepared statement of piece `at`. @throws what `sqlErrorFrom` understands */
  prepare(text: CachedText, at: number): CachedStatement {
    // A command may hold a text that is not kept here, or no longer.
    if (text.generation !== this.#generation) text.prepared.length = 0;
    text.generation = this.#generation;
    const known = text.prepared[at];
    if (known !== undefined) return known;
    const parsed = text.statements[at];
    invariant(parsed !== undefined, 'what is prepared is a parsed of its text');
    refuseUnreadable(parsed);
    this.#preparations += 1;
    const statement = this.#engine.prepare(this.#textOf(parsed));
    const shape = statement.returnsRows ? shapeOf(statement.columns()) : undefined;
    const made: CachedStatement = {
      statement,
      shape,
      runs: 0,
      fewRows: false,
      wasTooLarge: false,
      writesLast: undefined,
      encoded: 'untried',
    };
    text.prepared[at] = made;
    return made;
  }

  /** After a change of the schema: columns and types may be others. */
  forgetPrepared(): void {
    this.#generation += 1;
    for (const text of this.#texts.values()) text.prepared.length = 0;
  }
}
