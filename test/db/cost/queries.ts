// Draws queries with counting functions wherever SQLite takes an expression. Every table, view and
// subquery has the columns id, a, b and u, so that any of them fits anywhere.
import type { Draw } from '../invariance/draw.ts';

/** So many counting functions there are of each kind; a longer text uses some of them twice. */
export const sitesMax = 48;

const joins = [',', 'JOIN', 'CROSS JOIN', 'LEFT JOIN', 'LEFT JOIN', 'RIGHT JOIN', 'FULL JOIN'];
const compounds = ['UNION ALL', 'UNION ALL', 'UNION', 'EXCEPT', 'INTERSECT'];
const frameStarts = ['UNBOUNDED PRECEDING', '30 PRECEDING', '1 PRECEDING', 'CURRENT ROW'];
const frameEnds = ['UNBOUNDED FOLLOWING', '30 FOLLOWING', '1 FOLLOWING', 'CURRENT ROW'];
const oddFrames = ['9 PRECEDING AND 2 PRECEDING', '2 FOLLOWING AND 9 FOLLOWING'];
const exclusions = ['', '', ' EXCLUDE CURRENT ROW', ' EXCLUDE GROUP', ' EXCLUDE TIES'];

/** The names of the rows that an expression may look at. */
export type Scope = readonly string[];

/** The queries of one case, whose names and counting functions all differ. */
export class Queries {
  readonly #draw: Draw;
  readonly #tables: string[];
  #names = 0;
  #sites = 0;

  constructor(draw: Draw, tables: readonly string[]) {
    this.#draw = draw;
    this.#tables = [...tables];
  }

  /** Two to four things. */
  several(make: () => string, between = ', '): string {
    return Array.from({ length: 2 + this.#draw.below(3) }, make).join(between);
  }

  /** A value that is counted whenever it is worked out. */
  value(scope: Scope, depth: number): string {
    if (depth <= 0 || this.#draw.chance(75)) return this.#counted('tick', this.#column(scope));
    const what = this.#draw.pick(['a', 'count(*)', 'max(b)']);
    return `(SELECT ${what} FROM (${this.query(scope, depth - 1)}))`;
  }

  /** A condition on the last row of the scope. */
  condition(scope: Scope, depth: number): string {
    const draw = this.#draw;
    const [own, outer] = [scope.slice(-1), scope.slice(0, -1)];
    const equal = (): string => `${this.#column(own)} = ${this.#column(outer)}`;
    const list = (): string => this.several(() => this.#column(draw.chance(70) ? [] : outer));
    const inner = (): string => this.query(draw.chance(50) ? scope : [], depth - 1);
    const plain = [
      equal,
      equal,
      () => `${this.#column(own)} ${draw.pick(['>=', '<', 'IS'])} ${this.#column(outer)}`,
      () => `${this.#column(own)} IN (${list()})`,
      () => `${own[0]}.a IN (${list()}) AND ${own[0]}.b IN (${list()})`,
      () => `(${own[0]}.a, ${own[0]}.b) IN (VALUES ${this.several(() => `(1, ${draw.below(3)})`)})`,
      () => `${this.#column(own)} IN (SELECT ${draw.pick(['id', 'u'])} FROM ${this.#table()})`,
      () => `(${this.several(equal, ' OR ')})`,
      () => `${this.value(scope, depth)} IS NOT -1`,
    ];
    const nested = [
      () => `${this.#column(own)} ${draw.pick(['IN', 'NOT IN'])} (SELECT a FROM (${inner()}))`,
      () => `(${own[0]}.a, ${own[0]}.b) IN (SELECT a, b FROM (${inner()}))`,
      () => `${draw.pick(['', 'NOT '])}EXISTS (${inner()})`,
      () => `${this.#column(own)} = ${this.value(outer, depth)}`,
      () => `(${this.several(() => this.condition(scope, depth - 1), ' OR ')})`,
    ];
    const one = draw.pick(depth > 0 && draw.chance(30) ? nested : plain)();
    return draw.chance(25) ? `${one} AND ${this.condition(scope, depth - 1)}` : one;
  }

  /** A whole SELECT, which may look at the rows of `outer`. */
  query(outer: Scope, depth: number): string {
    const draw = this.#draw;
    if (depth > 0 && draw.chance(12)) return this.#withCommonTable(outer, depth);
    let text = this.#select(outer, depth);
    for (let more = draw.chance(18) ? 1 + draw.below(3) : 0; more > 0; more -= 1) {
      text += ` ${draw.pick(compounds)} ${this.#select(outer, depth - 1)}`;
    }
    if (draw.chance(25)) text += ` ORDER BY ${draw.pick(['1', '2', '2, 3', '4 DESC', '2, 1'])}`;
    return draw.chance(20) ? `${text} LIMIT ${draw.pick(['3', '999', '999 OFFSET 2'])}` : text;
  }

  #withCommonTable(outer: Scope, depth: number): string {
    const name = this.#name();
    const how = this.#draw.pick(['', 'MATERIALIZED ', 'NOT MATERIALIZED ']);
    const made = this.query(outer, depth - 1);
    this.#tables.push(name, name, name);
    const used = this.#select(outer, depth);
    this.#tables.length -= 3;
    return `WITH ${name} AS ${how}(${made}) ${used}`;
  }

  #select(outer: Scope, depth: number): string {
    const draw = this.#draw;
    const own = [this.#name()];
    let from = `${this.#source(outer, depth)} ${own[0]}`;
    let where = draw.chance(50) ? this.condition([...outer, ...own], depth) : 'true';
    for (let more = draw.pick([0, 0, 0, 1, 1, 2, 3]); more > 0; more -= 1) {
      own.push(this.#name());
      from += ` ${draw.pick(joins)} ${this.#source(outer, depth)} ${own.at(-1)}`;
      if (draw.chance(70)) from += ` ON ${this.condition(own, depth - 1)}`;
    }
    const scope = [...outer, ...own];
    if (draw.chance(40)) where += ` AND ${this.value(scope, depth)} IS NOT -1`;
    let [last, groups] = [this.#column(own), ''];
    if (draw.chance(15)) last = this.#window(own);
    else if (draw.chance(25)) {
      last = this.#counted('tally', `${draw.pick(['', 'DISTINCT '])}${this.value(own, 0)}`);
      if (draw.chance(75)) groups = ` GROUP BY ${this.#column(own)}`;
      if (draw.chance(30)) groups += ` HAVING ${this.value(own, depth)} IS NOT -1`;
    }
    const shown = `${this.#column(own)} id, ${this.#column(own)} a, ${this.value(scope, depth)} b`;
    const distinct = draw.chance(12) ? 'DISTINCT ' : '';
    return `SELECT ${distinct}${shown}, ${last} u FROM ${from} WHERE ${where}${groups}`;
  }

  #window(own: Scope): string {
    const draw = this.#draw;
    const value = this.value(own, 0);
    const call = draw.chance(70)
      ? this.#counted('tally', value)
      : draw.pick([`lead(${value})`, `nth_value(${value}, 2)`, `min(${value})`, 'ntile(3)']);
    const parts = draw.chance(40) ? `PARTITION BY ${this.#column(own)} ` : '';
    const ends = draw.chance(20)
      ? draw.pick(oddFrames)
      : `${draw.pick(frameStarts)} AND ${draw.pick(frameEnds)}`;
    const frame = `${draw.pick(['ROWS', 'RANGE', 'GROUPS'])} BETWEEN ${ends}`;
    return `${call} OVER (${parts}ORDER BY ${this.#column(own)} ${frame}${draw.pick(exclusions)})`;
  }

  #source(outer: Scope, depth: number): string {
    const draw = this.#draw;
    if (depth > 0 && draw.chance(30)) return `(${this.query(outer, depth - 1)})`;
    if (draw.chance(88)) return this.#table();
    const rows = this.several(() => `(${draw.below(4)}, 1)`);
    return draw.pick([
      `(SELECT column1 id, column2 a, column1 b, column1 u FROM (VALUES ${rows}))`,
      `(SELECT key id, value a, value b, key u FROM json_each('[1,1,1,2,3]'))`,
      '(SELECT 1 id, 1 a, 1 b, 1 u)',
    ]);
  }

  #table(): string {
    return this.#draw.pick(this.#tables);
  }

  #column(scope: Scope): string {
    if (scope.length === 0) return `${1 + this.#draw.below(4)}`;
    return `${this.#draw.pick(scope)}.${this.#draw.pick(['id', 'a', 'b', 'u'])}`;
  }

  #counted(kind: 'tick' | 'tally', argument: string): string {
    this.#sites += 1;
    return `${kind}${this.#sites % sitesMax}(${argument})`;
  }

  #name(): string {
    this.#names += 1;
    return `n${this.#names}`;
  }
}
