// How many rows tables have, in the snapshot of a reader: each is counted to the limit of what is
// small, and no further.
import { stepsSmallMax } from '#limits.ts';
import { type Engine, type EngineStatement, noBindings } from './engine.ts';
import { quoted } from './names.ts';

/** Rows assumed for a virtual table that keeps none (json_each). */
const virtualRows = 10_000;

/** Where virtual tables keep a row for each of theirs. */
const shadowsText = `SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage > 0
  AND lower(name) IN (SELECT lower(value) || suffix FROM temp.json_each(?),
    (SELECT '_docsize' AS suffix UNION SELECT '_content' UNION SELECT '_rowid'))`;

const rootsText = `SELECT rootpage FROM sqlite_schema WHERE type = 'table' AND rootpage > 0
  AND lower(name) IN (SELECT lower(value) FROM temp.json_each(?))`;

/** Counts rows of tables and indexes by their root page. */
export class RowCounts {
  readonly #engine: Engine;
  readonly #table: EngineStatement;
  readonly #shadows: EngineStatement;
  readonly #roots: EngineStatement;
  readonly #known = new Map<number, number>();

  constructor(engine: Engine) {
    this.#engine = engine;
    this.#table = engine.prepare('SELECT tbl_name FROM sqlite_schema WHERE rootpage = ?');
    this.#shadows = engine.prepare(shadowsText);
    this.#roots = engine.prepare(rootsText);
  }

  /** In another snapshot tables may have grown. */
  forget(): void {
    this.#known.clear();
  }

  /** Rows of the table (or the index's table) with this root page, at most the limit and one. */
  readonly ofRoot = (rootPage: number): number => {
    if (rootPage === 0) return virtualRows;
    const known = this.#known.get(rootPage);
    if (known !== undefined) return known;
    const name = this.nameAt(rootPage);
    const rows = name === '' ? 1 : this.#count(name);
    this.#known.set(rootPage, rows);
    return rows;
  };

  /** Name of the table (or the index's table) with this root page; '' for none. */
  readonly nameAt = (rootPage: number): string =>
    String(this.#table.all({ anonymous: [rootPage] }, false)[0]?.[0] ?? '');

  /** Rows of the largest virtual table among these. */
  ofVirtual(tables: readonly string[]): number {
    const shadows = this.#shadows.all({ anonymous: [JSON.stringify(tables)] }, false);
    return Math.max(virtualRows, ...shadows.map(([name]) => this.#count(String(name))));
  }

  /** Rows of these tables together; one that is not there yet has none. */
  ofTables(tables: readonly string[]): number {
    const roots = this.#roots.all({ anonymous: [JSON.stringify(tables)] }, false);
    return roots.reduce((sum, [root]) => sum + this.ofRoot(Number(root)), 0);
  }

  /** Rows of all tables together. */
  ofAll(): number {
    const roots = this.#engine
      .prepare("SELECT rootpage FROM sqlite_schema WHERE type = 'table' AND rootpage > 0")
      .all(noBindings, false);
    return roots.reduce((sum, [root]) => sum + this.ofRoot(Number(root)), 0);
  }

  #count(name: string): number {
    const text = `SELECT count(*) FROM (SELECT 1 FROM main.${quoted(name)} LIMIT ${stepsSmallMax + 1})`;
    return Number(this.#engine.value(text));
  }
}
