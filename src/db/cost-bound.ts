// An upper bound for the work of a statement, read from the program that SQLite makes of it: every
// committed write runs on every node to its end, so what may never end must not be proposed. Loops
// are backward jumps; one that walks a table takes at most as many turns as that has rows, one that
// empties a list as many as were put in, and nested loops multiply. A loop that advances nothing
// has no bound. A pure function of the program; generous where it cannot know.
import type { Instruction } from './explain.ts';

/** Rows of the table or index with this root page; 0 stands for all virtual tables. */
export type RowsOfRoot = (rootPage: number) => number;

/**
 * What one run of an instruction costs besides itself: `program` is the one that it stands in,
 * `times` says how often what stands at an address of it runs, at most, and `rowsOf` how many rows
 * a cursor of it has.
 */
export type WeightOf = (
  instruction: Instruction,
  program: readonly Instruction[],
  times: (address: number) => number,
  rowsOf: (cursor: number) => number,
) => number;

/** EXPLAIN does not name virtual tables (json_each, full-text indexes). */
const rootOfVirtual = 0;

const advances = new Set(['Next', 'Prev', 'SorterNext', 'VNext']);
const opens = new Set(['OpenRead', 'OpenWrite', 'ReopenIdx']);
const lists = new Set(['OpenEphemeral', 'OpenAutoindex', 'SorterOpen']);
const fills = new Set(['Insert', 'IdxInsert', 'SorterInsert']);
const backwardJumps = new Set([
  ...advances,
  ...['Goto', 'IfPos', 'IfNotZero', 'DecrJumpZero', 'If', 'IfNot', 'IsNull', 'NotNull', 'Once'],
  ...['Eq', 'Ne', 'Lt', 'Le', 'Gt', 'Ge', 'Found', 'NotFound', 'NotExists', 'RowSetTest', 'Filter'],
]);

/** Their second number is a register; of others it may be where they jump to. */
const makesValues = new Set([
  'Column',
  'Copy',
  'IntCopy',
  'SCopy',
  'MakeRecord',
  'Null',
  'Integer',
]);

interface Loop {
  readonly start: number;
  readonly end: number;
  readonly jump: Instruction;
}

/** Where a subroutine begins, where it returns last (-1: nowhere), and its callers outside. */
interface Subroutine {
  readonly callers: number[];
  readonly start: number;
  readonly end: number;
}

/** The bound of one program, sub-programs not counted. */
class Program {
  readonly #code: readonly Instruction[];
  readonly #rowsOf: RowsOfRoot;
  readonly #loops: readonly Loop[];
  readonly #subroutines: readonly Subroutine[];
  readonly #onces: readonly Instruction[];
  readonly #turns = new Map<Loop, number>();
  readonly #known = new Map<number, number>();
  /** By their first number, which is the cursor where they have one. */
  readonly #byCursor = new Map<number, Instruction[]>();

  /** @param misses whether rows of the statement may miss a parent, until a later row is one */
  constructor(code: readonly Instruction[], rowsOf: RowsOfRoot, misses: boolean) {
    this.#code = code;
    this.#rowsOf = rowsOf;
    const isPassed = misses ? () => false : passedIn(code);
    this.#loops = loopsOf(code).filter((loop) => !isPassed(loop));
    this.#subroutines = subroutinesOf(code);
    this.#onces = code.filter(({ opcode }) => opcode === 'Once');
    for (const instruction of code) {
      const found = this.#byCursor.get(instruction.p1);
      if (found === undefined) this.#byCursor.set(instruction.p1, [instruction]);
      else found.push(instruction);
    }
  }

  /** Turns of all loops together, and pages of tables that are emptied or dropped, as rows. */
  steps(): number {
    const loops = this.#loops.reduce((sum, { start }) => sum + this.#times(start), 0);
    return this.#code.reduce((sum, { opcode, p1 }) => {
      if (opcode === 'Clear' || opcode === 'Destroy') return sum + this.#rowsOf(p1);
      return opcode === 'Count' ? sum + this.#rowsOfCursor(p1) : sum;
    }, loops + this.#furtherCalls());
  }

  /** An OR calls the rest of its join for each term. A loop accounts for one caller, no more. */
  #furtherCalls(): number {
    return this.#subroutines
      .map(({ callers }) => callers.map((caller) => this.#times(caller)))
      .flatMap((times) => times.sort((one, other) => other - one).slice(1))
      .reduce((sum, times) => sum + times, 0);
  }

  /** How often sub-programs are called, at most. */
  calls(): number {
    return this.#sumOfTimes(({ opcode }) => opcode === 'Program');
  }

  /** The weights of all instructions, as often as they run. */
  weight(weightOf: WeightOf): number {
    const times = (address: number): number => this.#times(address);
    const rowsOf = (cursor: number): number => this.#rowsOfCursor(cursor);
    return this.#code.reduce((sum, instruction) => {
      const each = weightOf(instruction, this.#code, times, rowsOf);
      return each === 0 ? sum : sum + each * Math.max(1, this.#times(instruction.address));
    }, 0);
  }

  #sumOfTimes(wanted: (instruction: Instruction) => boolean): number {
    return this.#code.reduce(
      (sum, instruction) => (wanted(instruction) ? sum + this.#times(instruction.address) : sum),
      0,
    );
  }

  /** How often the instruction at `address` runs, at most. */
  #times(address: number): number {
    const known = this.#known.get(address);
    if (known !== undefined) return known;
    const times = this.#computeTimes(address);
    // Common tables that are made of each other would ask for the first ones again and again.
    this.#known.set(address, times);
    return times;
  }

  #computeTimes(address: number): number {
    const around = this.#loops.filter(
      (loop) => loop.start <= address && address <= loop.end && !this.#onceIn(loop, address),
    );
    const inLoops = around.reduce((product, loop) => product * this.#turnsOf(loop), 1);
    return inLoops * this.#callsOfSubroutine(address);
  }

  /**
   * Whether the instruction stands behind a Once within the loop: then it runs in one turn only.
   */
  #onceIn(loop: Loop, address: number): boolean {
    return this.#onces.some(
      ({ address: once, p2 }) =>
        loop.start <= once && once < address && address < p2 && p2 <= loop.end,
    );
  }

  /** A subroutine runs as often as all its callers; theirs include the calls of one around it. */
  #callsOfSubroutine(address: number): number {
    let calls = 1;
    for (const { callers, start, end } of this.#subroutines) {
      if (address < start || end < address) continue;
      const all = callers.reduce((sum, caller) => sum + this.#times(caller), 0);
      calls = Math.max(calls, all);
    }
    return calls;
  }

  #turnsOf(loop: Loop): number {
    const known = this.#turns.get(loop);
    if (known !== undefined) return known;
    // Whatever is asked for while this one is worked out and leads back here feeds itself.
    this.#turns.set(loop, Number.POSITIVE_INFINITY);
    const turns = this.#computeTurns(loop);
    this.#turns.set(loop, turns);
    return turns;
  }

  #computeTurns({ start, end, jump }: Loop): number {
    if (advances.has(jump.opcode)) return this.#rowsOfCursor(jump.p1);
    if (this.#repeatsLastTurn(jump)) return 2;
    const inside = this.#code.slice(start, end + 1);
    const consumer = inside.find(({ opcode, p2 }) => opcode === 'Yield' && p2 > end);
    if (consumer !== undefined) return this.#yields(consumer.p1);
    const set = inside.find(({ opcode, p2 }) => opcode === 'RowSetRead' && p2 > end);
    if (set !== undefined) {
      return this.#sumOfTimes(({ opcode, p1 }) => opcode === 'RowSetAdd' && p1 === set.p1);
    }
    const advance = inside.find(({ opcode }) => advances.has(opcode));
    if (advance !== undefined) return this.#rowsOfCursor(advance.p1);
    return this.#comesAgain(start, end) ? Number.POSITIVE_INFINITY : 1;
  }

  /**
   * Whether the way from `start` leads to `end`. REPLACE jumps back to look at unique columns once
   * more, behind the triggers and foreign keys of what it has replaced, and never comes by again.
   */
  #comesAgain(start: number, end: number): boolean {
    const seen = new Set<number>();
    const left = [start];
    for (let at = left.pop(); at !== undefined; at = left.pop()) {
      if (at === end) return true;
      const instruction = this.#code[at];
      if (instruction === undefined || at < start || at > end || seen.has(at)) continue;
      seen.add(at);
      if (instruction.opcode === 'Halt') continue;
      if (!makesValues.has(instruction.opcode)) left.push(instruction.p2);
      if (instruction.opcode === 'Jump') left.push(instruction.p1, instruction.p3);
      if (instruction.opcode !== 'Goto') left.push(at + 1);
    }
    return false;
  }

  /**
   * IfPos, NullRow ..., Goto: the jump back into the body for the row of NULLs of an outer join.
   */
  #repeatsLastTurn(jump: Instruction): boolean {
    let at = jump.address - 1;
    while (this.#code[at]?.opcode === 'NullRow') at -= 1;
    return at < jump.address - 1 && this.#code[at]?.opcode === 'IfPos';
  }

  /** Rows that a coroutine hands out. */
  #yields(register: number): number {
    return this.#sumOfTimes(
      ({ opcode, p1, p2 }) => opcode === 'Yield' && p1 === register && p2 === 0,
    );
  }

  #rowsOfCursor(cursor: number): number {
    const opened = this.#byCursor.get(cursor) ?? [];
    const table = opened.find(({ opcode }) => opens.has(opcode));
    if (table !== undefined) return this.#rowsOf(table.p2);
    const copied = opened.find(({ opcode }) => opcode === 'OpenDup');
    if (copied !== undefined) return this.#rowsOfCursor(copied.p2);
    if (opened.some(({ opcode }) => opcode === 'OpenPseudo')) return 1;
    if (!opened.some(({ opcode }) => lists.has(opcode))) return this.#rowsOf(rootOfVirtual);
    return this.#sumOfTimes(({ opcode, p1 }) => fills.has(opcode) && p1 === cursor);
  }
}

/** Few, also in a program of a hundred thousand instructions: an INSERT of many rows has none. */
const subroutinesOf = (code: readonly Instruction[]): readonly Subroutine[] => {
  const returns = code.filter(({ opcode }) => opcode === 'Return');
  // The last of each register: that of a GROUP BY has an early one before all of its work.
  const ends = new Map(returns.map(({ p1, address }) => [p1, address]));
  const byStart = new Map<number, Subroutine>();
  for (const { opcode, address, p1, p2: start } of code) {
    if (opcode !== 'Gosub') continue;
    const called = byStart.get(start) ?? { callers: [], start, end: ends.get(p1) ?? -1 };
    byStart.set(start, called);
    if (address < start || called.end < address) called.callers.push(address);
  }
  return [...byStart.values()];
};

const loopsOf = (code: readonly Instruction[]): readonly Loop[] => {
  // A program begins with a jump to its prologue behind the last instruction, which jumps back to
  // 1.
  const prologue = code[0]?.opcode === 'Init' && code[0].p2 > 1 ? code[0].p2 : code.length;
  return code
    .filter(
      ({ opcode, address, p2 }) =>
        backwardJumps.has(opcode) &&
        p2 <= address &&
        p2 > 0 &&
        address < prologue &&
        // A shared way out of a subroutine is no loop.
        code[p2]?.opcode !== 'Return',
    )
    .map((jump) => ({ start: jump.p2, end: jump.address, jump }));
};

/**
 * Before a row becomes a parent SQLite looks for rows that have missed one (FkCounter has counted
 * them up), behind a jump (FkIfZero) for when there are none. The first number of both is 0 but for
 * deferred foreign keys, which other statements may have broken.
 */
const countsMissed = ({ opcode, p1, p2 }: Instruction): boolean =>
  opcode === 'FkCounter' && p1 === 0 && p2 > 0;

/** The loops that are never come to while no row has missed its parent. */
const passedIn = (code: readonly Instruction[]): ((loop: Loop) => boolean) => {
  const jumps = code.filter(({ opcode, p1 }) => opcode === 'FkIfZero' && p1 === 0);
  return ({ start, end }) => jumps.some(({ address, p2 }) => address < start && end < p2);
};

const programsOf = (code: readonly Instruction[]): readonly (readonly Instruction[])[] => {
  const programs: Instruction[][] = [];
  for (const instruction of code) {
    if (instruction.address === 0) programs.push([]);
    programs.at(-1)?.push(instruction);
  }
  return programs;
};

/** What a statement does at most. */
export interface Bound {
  /** Turns of loops; Infinity when there is no bound. */
  readonly steps: number;
  /** Sums of the weights that were asked for. */
  readonly weights: readonly number[];
}

/**
 * The bound of a program. Triggers and foreign keys are counted as often as any of them may be
 * called.
 */
export const boundOf = (
  code: readonly Instruction[],
  rowsOf: RowsOfRoot,
  weightsOf: readonly WeightOf[] = [],
): Bound => {
  let calls = 1;
  let steps = 0;
  const weights = weightsOf.map(() => 0);
  const misses = code.some(countsMissed);
  for (const [at, program] of programsOf(code).entries()) {
    const counted = new Program(program, rowsOf, misses);
    steps += at === 0 ? counted.steps() : calls * (1 + counted.steps());
    for (const [which, weightOf] of weightsOf.entries()) {
      weights[which] = (weights[which] ?? 0) + calls * counted.weight(weightOf);
    }
    calls *= Math.max(1, counted.calls());
  }
  return { steps, weights };
};
