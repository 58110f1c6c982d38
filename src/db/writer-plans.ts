// Where the writer may make another program of a statement than the reader that judges it. A join
// that was bounded by lookups may then be run as scans within scans.
import {
  type DeterministicFunctions,
  defineDeterministicFunctions,
} from './deterministic-functions.ts';
import { type Engine, noBindings, StatementError } from './engine.ts';
import { explain, type Instruction } from './explain.ts';
import type { KnownOfPiece } from './judge-cost.ts';
import { folded } from './names.ts';
import type { Piece } from './statement-text.ts';
import { hasStatistics } from './statistics.ts';
import { nameOf } from './tokenizer.ts';

const callsCurrent = (code: readonly Instruction[]): boolean =>
  code.some(({ opcode, p4 }) => opcode !== 'String8' && /^current_\w+\(0\)$/.test(p4));

/** A row of EXPLAIN QUERY PLAN. */
export interface PlanStep {
  readonly parent: number;
  readonly detail: string;
}

const loopDetail = /^(?:(?:SCAN|SEARCH) (?!CONSTANT ROW)|MULTI-INDEX OR)/;

/** Whether a plan has loops within loops, whichever way each of them goes. */
const nests = (plan: readonly PlanStep[]): boolean => {
  const loops = plan.filter(({ detail }) => loopDetail.test(detail));
  const joins = new Set(loops.map(({ parent }) => parent)).size < loops.length;
  return joins || plan.some(({ detail }) => detail.startsWith('CORRELATED'));
};

const opensToRead: ReadonlySet<string> = new Set(['OpenRead', 'ReopenIdx']);

/** With these SQLite looks at the value of a parameter even without statistics. */
const lookingWords: ReadonlySet<string> = new Set(['like', 'glob', 'limit']);

/** A function is called by a name in quotes as well. */
const hasLookingWord = ({ text, tokens }: Piece): boolean =>
  tokens.some(
    (token, at) =>
      (token.kind === 'word' || tokens[at + 1]?.kind === 'open') &&
      lookingWords.has(nameOf(text, token)),
  );

const partialText =
  "SELECT tbl_name FROM sqlite_schema WHERE type = 'index' AND sql LIKE '%where%'";

/** The programs of one reader under one schema. */
export class WriterPlans {
  readonly #engine: Engine;
  readonly #open: () => Engine;
  #second: { readonly engine: Engine; readonly functions: DeterministicFunctions } | undefined;
  /** Tables that may have a partial index, in lower case. */
  #partial: ReadonlySet<string> | undefined;

  /** @param open gives another read-only connection, on which nothing is ever run */
  constructor(engine: Engine, open: () => Engine) {
    this.#engine = engine;
    this.#open = open;
  }

  /**
   * CURRENT_DATE and its kin are constants to SQLite, and none to the writer, which has its own.
   *
   * @throws what `sqlErrorFrom` understands
   */
  explain(piece: Piece): readonly Instruction[] {
    const code = explain(this.#engine, piece);
    if (!callsCurrent(code)) return code;
    if (this.#second === undefined) {
      const engine = this.#opened();
      this.#second = { engine, functions: defineDeterministicFunctions(engine) };
    }
    return explain(this.#second.engine, piece);
  }

  /** Whether statistics, which the twin lacks, may have the writer scan what this joins. */
  followsStatistics(code: readonly Instruction[]): boolean {
    const mayJoin = code.filter(({ opcode }) => opensToRead.has(opcode)).length > 1;
    return mayJoin && hasStatistics(this.#engine);
  }

  /** Whether the order of its loops may follow from its parameters, which are judged as NULL. */
  followsValues(piece: Piece, { tables, twin, planOf = () => [] }: KnownOfPiece): boolean {
    if (piece.parameters.length === 0) return false;
    const looks =
      // The request itself may have made a partial index.
      twin.changed ||
      hasLookingWord(piece) ||
      hasStatistics(this.#engine) ||
      this.#hasPartialIndex(tables);
    return looks && nests(planOf());
  }

  #opened(): Engine {
    try {
      return this.#open();
    } catch (thrown) {
      // Its generation may be gone: this reader is about to be replaced.
      throw new StatementError('SQLITE_CANTOPEN', String(thrown));
    }
  }

  #hasPartialIndex(tables: readonly string[]): boolean {
    this.#partial ??= new Set(
      this.#engine
        .prepare(partialText)
        .all(noBindings, false)
        .map(([name]) => folded(String(name))),
    );
    return tables.some((name) => this.#partial?.has(folded(name)));
  }

  /** Behind a change of the schema, and at the end. */
  forget(): void {
    this.#second?.engine.close();
    this.#second?.functions.close();
    this.#second = undefined;
    this.#partial = undefined;
  }
}
