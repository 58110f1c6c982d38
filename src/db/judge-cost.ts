// What a statement may cost, as a class: nothing more to ask, to be tried out first, or without
// end. Rows are counted in the snapshot of the reader that judges, each table to the limit and no
// further.

import { addedRowsMax } from '#command/added-rows.ts';
import { amplifiedBytesMax, repeatedBytesMax, searchedPairsMax, stepsSmallMax } from '#limits.ts';
import { boundOf, type RowsOfRoot, type WeightOf } from './cost-bound.ts';
import { sqlErrorFrom } from './engine.ts';
import type { Instruction } from './explain.ts';
import {
  isFilter,
  longestConstant,
  madeBytes,
  searches,
  searchesStored,
  turnsWorth,
} from './function-weights.ts';
import { folded } from './names.ts';
import type { RowCounts } from './row-counts.ts';
import { mayUseUpCounter } from './rowid-space.ts';
import type { Piece } from './statement-text.ts';
import { type LengthOf, ValueLengths } from './value-lengths.ts';
import type { PlanStep, WriterPlans } from './writer-plans.ts';

/** `small` runs as it is, `large` is finite, `unbounded` may never end. */
export type Cost = 'small' | 'large' | 'unbounded';

/** The class of a statement, and what it cannot tell before its parameters are known. */
export interface StatementCost {
  readonly cost: Cost;
  /** So many bytes a byte of its parameters may become, at most (`hex(?)` in each of many rows). */
  readonly copies: number;
  /** Turns of its loops, at most: those of a request are added up. */
  readonly steps: number;
  /** How often it looks for one of its parameters in a text. */
  readonly searches: number;
  /** Bytes that it writes or makes, at most, parameters aside: those of a request are added up. */
  readonly bytes: number;
  /**
   * How long this may be remembered under one schema: what follows from the rows that tables have
   * may be wrong soon, and with loops within loops at once.
   */
  readonly holds: 'always' | 'awhile' | 'once';
}

/** The same, and what a verdict says in another way. */
export interface JudgedCost extends StatementCost {
  /** How many times as long as what is stored a value may be that it makes of it; left out: 0. */
  readonly growth?: number;
  /** Statements that work on what is stored, for which it counts; left out: 1. */
  readonly statements?: number;
  /** Tables whose rows were counted for it, in lower case; left out: none. */
  readonly scans?: readonly string[];
}

/** Of a statement that does nothing to speak of. */
export const costless: StatementCost = {
  cost: 'small',
  copies: 1,
  steps: 0,
  searches: 0,
  bytes: 0,
  holds: 'always',
};

/** Of one that may never end. */
export const endless: StatementCost = { ...costless, cost: 'unbounded' };

/** Rows assumed for a table that the request itself makes. */
const newTableRows = 1000;

/** A value of more copies of a parameter is doubted: 64 bytes become a megabyte. */
const copiesMax = 2 ** 14;

/** The same of what is stored: at 2 GiB SQLite says that the machine is out of memory. */
const storedCopiesMax = 512;

/** Bytes that a column is thought to hold. */
const columnBytes = 64;

/** A function goes through so many in the time of a turn. */
const bytesPerTurn = 4096;

const copiesBrought: LengthOf = ({ opcode }) => (opcode === 'Variable' ? 1 : 0);

const storedBrought: LengthOf = ({ opcode }) =>
  opcode === 'Column' || opcode === 'VColumn' ? 1 : 0;

const once = (): number => 1;

const bytesBrought: LengthOf = (instruction, program) => {
  const { opcode, p1, p4 } = instruction;
  if (opcode === 'String8') return p4.length;
  if (opcode === 'Blob') return isFilter(instruction, program) ? 0 : p1;
  if (opcode === 'Column' || opcode === 'VColumn') return columnBytes;
  const bytes = madeBytes(instruction, program, once, once);
  // That is large by itself.
  return Number.isFinite(bytes) ? bytes : 0;
};

/** Indexes that each row is written to within the turn of a loop. */
const indexesFree = 16;

/** Counts what is written to indexes of tables, not to lists of the statement's own. */
const indexWrites = (): WeightOf => {
  let known: readonly Instruction[] = [];
  let tables = new Set<number>();
  return ({ opcode, p1 }, program) => {
    if (opcode !== 'IdxInsert' && opcode !== 'IdxDelete') return 0;
    if (program !== known) {
      known = program;
      tables = new Set(program.filter((one) => one.opcode === 'OpenWrite').map((one) => one.p1));
    }
    return tables.has(p1) ? 1 : 0;
  };
};

const inLists = new Set([
  ...['InitCoroutine', 'Yield', 'Copy', 'Variable'],
  ...['String8', 'Blob', 'Integer', 'Int64', 'Real', 'Null'],
]);

/**
 * Rows of `VALUES (?, ?), (?, ?), ...` when each parameter stands in one of them and nowhere else:
 * a turn for each of these rows writes none of them again.
 */
const listedRows = (code: readonly Instruction[]): number => {
  const begin = code.findIndex(({ opcode }) => opcode === 'InitCoroutine');
  const end = code.findIndex(({ opcode }) => opcode === 'EndCoroutine');
  const list = code.slice(Math.max(0, begin), Math.max(0, end));
  if (!list.every(({ opcode }) => inLists.has(opcode))) return 0;
  const listed = new Set(list.flatMap(({ opcode, p1 }) => (opcode === 'Variable' ? [p1] : [])));
  const uses = code.filter(({ opcode }) => opcode === 'Variable').length;
  return listed.size === uses ? list.filter(({ opcode }) => opcode === 'Yield').length : 0;
};

/** How far a table is thought to grow while a verdict is remembered. */
const grown = (rows: number): number => 2 * rows + addedRowsMax;

/** So many times through a value that is stored count as a statement of their own. */
const storedWalksPerStatement = 4;

/** What is looked for in it counts as if it was looked for so often: up to 256 bytes are fine. */
const storedSearches = 1024;

/** Of so many times through a parameter each counts as a copy. */
const walksPerCopy = 8;

/** How often what goes into the log may show one value: a row is in memory as a whole. */
const shownMax = 32;

const mostShown = (code: readonly Instruction[]): number => {
  const shown = new Map<string, number>();
  // Triggers, which show nothing, have programs of their own.
  const end = code.findIndex(({ address }, at) => at > 0 && address === 0);
  for (const { opcode, p1, p2, p3 } of end < 0 ? code : code.slice(0, end)) {
    const isColumn = opcode === 'Column' || opcode === 'VColumn';
    if (!isColumn && opcode !== 'Copy' && opcode !== 'SCopy') continue;
    for (let at = 0; at <= (opcode === 'Copy' ? p3 : 0); at += 1) {
      const name = isColumn ? `${p1}.${p2}` : `${p1 + at}`;
      shown.set(name, 1 + (shown.get(name) ?? 0));
    }
  }
  return Math.max(0, ...shown.values());
};

/** A table of the twin. */
export interface TwinTable {
  readonly name: string;
  /** The name under which the database has its rows; '' for none. */
  readonly was: string;
  /** The request has neither made it nor renamed any. */
  readonly isSame: boolean;
}

/** What is asked of the twin. */
interface Programs {
  /** The request has changed the schema, so the database would make another program. */
  readonly changed: boolean;
  explain(piece: Piece): readonly Instruction[];
  readonly tableAt: (root: number) => TwinTable;
}

/** What the guard knows of a statement besides its text. */
export interface KnownOfPiece {
  readonly twin: Programs;
  /** All that it reaches. */
  readonly tables: readonly string[];
  /** Its own loops, without those of foreign keys; left out: it has none. */
  readonly planOf?: () => readonly PlanStep[];
  /** It commands a full-text index to go through all that it holds. */
  readonly walksIndex: boolean;
  /** Statements whose programs on the twin show work of it that a reader's does not. */
  readonly unseen?: readonly Piece[];
  /** It asks json_each or json_tree for what may be as long as the document in each row. */
  readonly showsPaths?: boolean;
}

interface Program {
  readonly code: readonly Instruction[];
  readonly rowsAt: RowsOfRoot;
  readonly nameAt: (root: number) => string;
  /** It is the twin's, and the writer may make another one. */
  readonly isGuess?: boolean;
}

/** The program of a statement; of the twin when the engine lacks what the request makes. */
const programOf = (plans: WriterPlans, rows: RowCounts, piece: Piece, twin: Programs): Program => {
  try {
    if (!twin.changed)
      return { code: plans.explain(piece), rowsAt: rows.ofRoot, nameAt: rows.nameAt };
  } catch (thrown) {
    if (sqlErrorFrom(thrown) === undefined) throw thrown;
  }
  const program = twinProgramOf(rows, piece, twin);
  return { ...program, isGuess: plans.followsStatistics(program.code) };
};

const twinProgramOf = (rows: RowCounts, piece: Piece, twin: Programs): Program => {
  const rowsAt: RowsOfRoot = (root) => {
    const { was, isSame } = twin.tableAt(root);
    // Migrations rename and drop tables all the time, and what is large is refused there.
    return Math.max(isSame || piece.verb === 'DROP' ? 1 : newTableRows, rows.ofTables([was]));
  };
  return { code: twin.explain(piece), rowsAt, nameAt: (root) => twin.tableAt(root).name };
};

/** Turns of its loops, or as many as all that it computes in them is worth. */
const stepsOf = (code: readonly Instruction[], rowsOf: RowsOfRoot): number => {
  const { steps, weights } = boundOf(code, rowsOf, [turnsWorth]);
  return Math.max(steps, Math.floor(weights[0] ?? 0));
};

/** How long a bound holds that follows from the rows of the moment. */
const holdsFor = (
  code: readonly Instruction[],
  rowsOf: RowsOfRoot,
  steps: number,
): StatementCost['holds'] => {
  if (steps > stepsSmallMax) return 'awhile';
  return stepsOf(code, (root) => grown(rowsOf(root))) > stepsSmallMax ? 'once' : 'awhile';
};

/**
 * Rows that other requests may add between a verdict and its entry, and turns that must not follow.
 */
const [racedRows, racedSteps] = [1_000_000, 1_000_000_000];

/**
 * Loops within loops over tables that are small now: told as so many turns that it is tried out.
 */
const stepsWhenRaced = (code: readonly Instruction[], steps: number): number =>
  stepsOf(code, (root) => (root === 1 ? 1 : racedRows)) > racedSteps ? racedSteps : steps;

/** What is longer than this is told as this: numbers without end do not reach the front. */
const growthTold = 2 ** 20;

/** What a statement costs. */
export const costOf = (
  plans: WriterPlans,
  rows: RowCounts,
  piece: Piece,
  known: KnownOfPiece,
): JudgedCost => {
  if (piece.verb === 'ANALYZE') {
    const steps = rows.ofAll();
    const cost = steps > stepsSmallMax ? 'large' : 'small';
    return { ...costless, cost, steps, holds: 'once' };
  }
  const cost = (program: Program): JudgedCost => costOfProgram(program, plans, rows, piece, known);
  return (known.unseen ?? [])
    .map((other) => cost(twinProgramOf(rows, other, known.twin)))
    .reduce(costlier, cost(programOf(plans, rows, piece, known.twin)));
};

const lastOf = <Kind>(kinds: readonly Kind[], ...found: readonly Kind[]): Kind | undefined =>
  kinds.findLast((kind) => found.includes(kind));

/** Of two programs for the same rows. */
const costlier = (one: JudgedCost, other: JudgedCost): JudgedCost => ({
  cost: lastOf<Cost>(['large', 'unbounded'], one.cost, other.cost) ?? 'small',
  holds: lastOf<JudgedCost['holds']>(['awhile', 'once'], one.holds, other.holds) ?? 'always',
  copies: Math.max(one.copies, other.copies),
  steps: Math.max(one.steps, other.steps),
  searches: Math.max(one.searches, other.searches),
  bytes: Math.max(one.bytes, other.bytes),
  growth: Math.max(one.growth ?? 0, other.growth ?? 0),
  statements: Math.max(one.statements ?? 1, other.statements ?? 1),
  scans: [...new Set([...(one.scans ?? []), ...(other.scans ?? [])])],
});

const costOfProgram = (
  { code, rowsAt, nameAt, isGuess = false }: Program,
  plans: WriterPlans,
  rows: RowCounts,
  piece: Piece,
  known: KnownOfPiece,
): JudgedCost => {
  const counted = new Map<number, number>();
  const rowsOf: RowsOfRoot = (root) => {
    const count = counted.get(root) ?? (root === 0 ? rows.ofVirtual(known.tables) : rowsAt(root));
    counted.set(root, count);
    return count;
  };
  let constant = longestConstant(code);
  const makes: WeightOf = (instruction, program, ...turns) => {
    const bytes = madeBytes(instruction, program, ...turns);
    constant = Math.max(constant, bytes);
    return bytes;
  };
  let searchesMin = 0;
  const seeks: WeightOf = (instruction, program, ...turns) => {
    if (searchesStored(instruction, program)) searchesMin = storedSearches;
    return searches(instruction, program, ...turns);
  };
  const ofParameters = new ValueLengths(copiesBrought);
  const ofOthers = new ValueLengths(bytesBrought);
  const ofStored = new ValueLengths(storedBrought);
  const lengths = [ofParameters.made, ofOthers.made];
  const works: WeightOf = (...at) => turnsWorth(...at) + ofOthers.walked(...at) / bytesPerTurn;
  const weighed = [makes, seeks, ...lengths, indexWrites(), works, ofStored.made];
  const bound = boundOf(code, rowsOf, weighed);
  const { weights } = bound;
  const [made = 0, sought = 0, copied = 0, joined = 0, indexed = 0, worth = 0] = weights;
  const searched = Math.max(sought, searchesMin);
  const turns = bound.steps + (known.walksIndex ? rowsOf(0) : 0);
  if (!Number.isFinite(turns)) return endless;
  const rowsWritten = Math.max(1, turns);
  const ofIndexes = indexed > indexesFree * rowsWritten ? indexed : 0;
  const steps = Math.max(turns + ofIndexes, Math.floor(worth));
  const repeats = Math.max(1, turns - listedRows(code));
  const walked = Math.ceil(ofParameters.walks / walksPerCopy);
  const copies = Math.max(copied, repeats * Math.max(1, ofParameters.longest, walked));
  const written = Math.max(constant, ofOthers.longest);
  const large =
    steps > stepsSmallMax ||
    ofParameters.longest > copiesMax ||
    ofStored.longest > storedCopiesMax ||
    made > amplifiedBytesMax ||
    Math.max(joined, rowsWritten * written, ofOthers.walks) > repeatedBytesMax ||
    known.showsPaths === true ||
    mayUseUpCounter(code) ||
    ((piece.access === 'read' || piece.returning) && mostShown(code) > shownMax) ||
    // An infinite number of searches is large for the shortest constant, and without any.
    searched * Math.max(1, constant) ** 2 > searchedPairsMax;
  const holds = counted.size > 0 ? holdsFor(code, rowsOf, steps) : 'always';
  // Numbers without end do not reach the front.
  const growth = Math.min(growthTold, ofStored.longest);
  if (large) return { ...costless, cost: 'large', copies: rowsWritten, steps, growth, holds };
  const bytes = Math.max(made, joined, repeats * written, ofOthers.walks);
  const again = Math.max(1, ofStored.walks / storedWalksPerStatement) * ofStored.meetings;
  const statements = Math.floor(Math.min(growthTold, again));
  const scans = [...counted.keys()].filter((root) => root > 0).map((root) => folded(nameAt(root)));
  const raced = holds === 'once' ? stepsWhenRaced(code, steps) : steps;
  const mayDiffer = isGuess || plans.followsValues(piece, known);
  const told = mayDiffer ? racedSteps : raced;
  const sizes = { copies, steps: told, searches: searched, bytes, growth, statements };
  return { cost: 'small', ...sizes, holds, scans };
};
