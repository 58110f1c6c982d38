// Caches parsed texts and their prepared statements. Its contents differ between nodes, so no
// result may depend on them.
import { LRUCache } from 'lru-cache';
import { invariant } from '#base/invariant.ts';
import { type ParsedStatement, parseText, type StatementText } from '#db/sql/statement-text.ts';
import { type Engine, type EngineStatement, StatementError } from './connection.ts';
import { statementCallsCounters, statementSeesCounters } from './connection-counters.ts';
import { directInserts, insertFormOf } from './literal-inserts.ts';
import { type ResultShape, shapeOf } from './results.ts';

/** A prepared statement and the shape of its rows. */
export interface CachedStatement {
  readonly statement: EngineStatement;
  /** Undefined when it returns no rows. */
  readonly shape: ResultShape | undefined;
  /** Number of runs in a reader. */
  runs: number;
  /** The variant that returns JSON (encoded-query.ts), prepared on demand by a reader. */
  encoded: EngineStatement | 'untried' | 'unsupported';
}

/** A text with its statements, prepared when first run. */
export interface CachedText extends StatementText {
  readonly prepared: (CachedStatement | undefined)[];
  /** The schema generation for which `prepared` is valid. */
  generation: number;
  /** See connection-counters.ts. */
  readonly seesCounters: boolean;
  readonly callsCounters: boolean;
  /** For a long script: the forms of the inserts that were prepared. See literal-inserts.ts. */
  readonly insertForms: Set<string> | undefined;
}

/** An entry costs about 3 kB, plus 50 bytes per character for tokens and bytecode. */
const textsMax = 1024;
/** About 30 MB for ordinary SQL. A program can be far larger, so the process is measured too. */
const charactersMax = 512 * 1024;
/** Longer texts are usually one-off loads, which would only evict useful entries. */
const cachedTextLengthMax = 16_384;
/** An INSERT of many rows with parameters comes again and again. This fits the most parameters. */
const repeatedTextLengthMax = 128 * 1024;

const isWorthCaching = (text: string, { statements }: StatementText): boolean =>
  text.length <= cachedTextLengthMax ||
  (statements.length === 1 && statements.some(({ parameters }) => parameters.length > 0));

/**
 * Keeps unclassified statements with an illegal token away from SQLite. It might read one as a
 * PRAGMA, and preparing a PRAGMA runs it.
 */
const rejectIllegalToken = ({ access, text, tokens }: ParsedStatement): void => {
  if (access !== 'unknown') return;
  const token = tokens.find(({ kind }) => kind === 'illegal');
  if (token === undefined) return;
  const raw = text.slice(token.start, token.end);
  throw new StatementError('SQLITE_ERROR', `unrecognized token: "${raw}"`);
};

/** The texts of one connection. */
export class TextCache {
  readonly #engine: Engine;
  readonly #textOf: (parsed: ParsedStatement) => string;
  readonly #directInsert: (text: string) => EngineStatement;
  #preparations = 0;
  #preparingMs = 0;
  readonly #texts = new LRUCache<string, CachedText>({
    max: textsMax,
    maxSize: charactersMax,
    maxEntrySize: repeatedTextLengthMax,
    sizeCalculation: (_cached, text) => Math.max(1, text.length),
  });
  #generation = 0;

  /** `textOf` can rewrite a statement before it is prepared. */
  constructor(
    engine: Engine,
    textOf: (parsed: ParsedStatement) => string = (parsed) => parsed.text,
  ) {
    this.#engine = engine;
    this.#textOf = textOf;
    this.#directInsert = directInserts(engine);
  }

  /** Statements prepared so far: only these can have changed the connection. */
  get preparations(): number {
    return this.#preparations;
  }

  /** The time that the cached statements took to prepare, at most. */
  get preparingMs(): number {
    return this.#preparingMs;
  }

  get(text: string): CachedText {
    const cached = this.#texts.get(text);
    if (cached !== undefined) return cached;
    const parsed = parseText(text);
    const seesCounters = parsed.statements.some(statementSeesCounters);
    const callsCounters = seesCounters && parsed.statements.some(statementCallsCounters);
    const isLongScript = text.length > cachedTextLengthMax && parsed.statements.length > 1;
    const entry: CachedText = {
      ...parsed,
      prepared: [],
      generation: 0,
      seesCounters,
      callsCounters,
      insertForms: isLongScript ? new Set() : undefined,
    };
    if (isWorthCaching(text, parsed)) this.#texts.set(text, entry);
    return entry;
  }

  /** Prepares statement `at` of a text, if necessary. @throws SQLite errors */
  prepare(text: CachedText, at: number): CachedStatement {
    // The caller may hold a text that was evicted or never cached.
    if (text.generation !== this.#generation) {
      text.prepared.length = 0;
      text.insertForms?.clear();
    }
    text.generation = this.#generation;
    const cached = text.prepared[at];
    if (cached !== undefined) return cached;
    const parsed = text.statements[at];
    invariant(parsed !== undefined, 'the statement index is within the text');
    rejectIllegalToken(parsed);
    this.#preparations += 1;
    const form = text.insertForms && insertFormOf(parsed);
    if (form !== undefined && text.insertForms?.has(form)) {
      const statement = this.#directInsert(this.#textOf(parsed));
      return { statement, shape: undefined, runs: 0, encoded: 'untried' };
    }
    const startedMs = performance.now();
    const statement = this.#engine.prepare(this.#textOf(parsed));
    this.#preparingMs += performance.now() - startedMs;
    const shape = statement.returnsRows ? shapeOf(statement.columns()) : undefined;
    const entry: CachedStatement = { statement, shape, runs: 0, encoded: 'untried' };
    text.prepared[at] = entry;
    if (form !== undefined) text.insertForms?.add(form);
    return entry;
  }

  /** Call after a schema change, which may alter result columns and types, or to free memory. */
  invalidatePrepared(): void {
    this.#generation += 1;
    this.#preparingMs = 0;
    for (const text of this.#texts.values()) text.prepared.length = 0;
  }
}
