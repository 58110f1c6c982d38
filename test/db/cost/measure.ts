// Runs a write on the engine of the writer and holds what its counting functions saw against the
// bound. `tickN` gives back its argument, `tallyN` is an aggregate and window function, and `fresh`
// gives a key that no row has.
import Database from 'better-sqlite3';
import { boundOf, type WeightOf } from '#db/cost-bound.ts';
import { type Instruction, instructionFrom } from '#db/explain.ts';
import type { Case } from './cases.ts';

/** A write is broken off behind so many calls; what it has done until then is held against it. */
const callsMax = 30_000;

/** Rows of the longest json_each that is drawn. */
const virtualRows = 5;

/** A write that SQLite does not prepare shows nothing, nor does one without a bound. */
export type Measured =
  | { readonly kind: 'invalid' | 'unbounded' | 'held' }
  | { readonly kind: 'exceeded'; readonly why: string };

const defineCounters = (database: Database.Database, text: string): Map<string, number> => {
  const calls = new Map<string, number>();
  let [all, key] = [0, 1000];
  const count = (name: string): void => {
    calls.set(name, 1 + (calls.get(name) ?? 0));
    all += 1;
    if (all > callsMax) throw new Database.SqliteError('broken off', 'SQLITE_INTERRUPT');
  };
  database.function('fresh', () => {
    count('fresh');
    key += 1;
    return BigInt(key);
  });
  for (const name of new Set(text.match(/\b(?:tick|tally)\d+/g))) {
    const tick = (value: unknown): unknown => {
      count(name);
      return value;
    };
    const step = (total: unknown, _value: unknown): unknown => tick(total);
    if (name.startsWith('tick')) database.function(name, tick);
    else database.aggregate(name, { start: 1, step, inverse: step });
  }
  return calls;
};

const rowsByRoot = (database: Database.Database): ReadonlyMap<number, number> => {
  const roots = database
    .prepare<[], [number, string]>('SELECT rootpage, tbl_name FROM sqlite_schema WHERE rootpage')
    .raw()
    .all();
  const rowsOf = (table: string): number =>
    Number(database.prepare(`SELECT count(*) FROM ${table}`).pluck().get());
  return new Map(roots.map(([root, table]) => [root, rowsOf(table)]));
};

const callers = new Set(['Function', 'AggStep', 'AggInverse']);

const isCall = ({ opcode, p4 }: Instruction, name: string): boolean =>
  callers.has(opcode) && p4.startsWith(`${name}(`);

/** Each place in a program may run twice for a turn: an outer join adds a row of NULLs. */
const runsPerTurn = 2;

const compared = (
  code: readonly Instruction[],
  rows: ReadonlyMap<number, number>,
  calls: ReadonlyMap<string, number>,
): Measured => {
  const weightsOf = [...calls.keys()].map(
    (name): WeightOf =>
      (instruction) =>
        isCall(instruction, name) ? 1 : 0,
  );
  const { steps, weights } = boundOf(code, (root) => rows.get(root) ?? virtualRows, weightsOf);
  if (steps === Number.POSITIVE_INFINITY) return { kind: 'unbounded' };
  for (const [at, [name, seen]] of [...calls].entries()) {
    const places = code.filter((instruction) => isCall(instruction, name)).length;
    const weight = weights[at] ?? 0;
    // Written so that a bound that is no number does not hold.
    if (seen <= weight && seen <= places * runsPerTurn * (steps + 1)) continue;
    return { kind: 'exceeded', why: `${name} ran ${seen} times: weight ${weight}, ${steps} steps` };
  }
  return { kind: 'held' };
};

/** What `work` gives, or nothing when SQLite refuses it. */
const unlessRefused = <Result>(work: () => Result): Result | undefined => {
  try {
    return work();
  } catch (thrown) {
    if (thrown instanceof Database.SqliteError) return undefined;
    throw thrown;
  }
};

/** Whether the bound of a case holds. A write that fails half way has done its work until then. */
export const measure = ({ setup, write }: Case): Measured => {
  const database = new Database(':memory:');
  try {
    const calls = defineCounters(database, `${setup.join()} ${write}`);
    database.exec(`PRAGMA foreign_keys = OFF; ${setup.join('; ')}; PRAGMA foreign_keys = ON`);
    const explained = unlessRefused(() => database.prepare<[], unknown[]>(`EXPLAIN ${write}`));
    if (explained === undefined) return { kind: 'invalid' };
    const code = explained.raw().all().map(instructionFrom);
    const rows = rowsByRoot(database);
    unlessRefused(() => database.exec(write));
    return compared(code, rows, calls);
  } finally {
    database.close();
  }
};
