// An upper bound for the work of a statement, read from the program that SQLite makes of it: every
// committed write runs on every node to its end, so what may never end must not be proposed. Loops
// are backward jumps; one that walks a table takes at most as many turns as that has rows, one that
// empties a list as many as were put in, and nested loops multiply. A loop that advances nothing
// has no bound. A pure function of the program; generous where it cannot know.
import { type Addition, additionsOf, rootsWalkedIn } from './added-rows.ts';
import type { Instruction } from './explain.ts';
import {
  advances,
  comesAgain,
  coroutinesOf,
  countsMissed,
  isIn,
  isRecursion,
  isStepping,
  type Loop,
  loopsOf,
  passedIn,
  programsOf,
  type Routine,
  repeatsLastTurn,
  type Span,
  type Stretch,
  stretchesOf,
  subroutinesOf,
} from './program-shape.ts';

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

const opens = new Set(['OpenRead', 'OpenWrite', 'ReopenIdx']);
const lists = new Set(['OpenEphemeral', 'OpenAutoindex', 'SorterOpen']);
const fills = new Set(['Insert', 'IdxInsert', 'SorterInsert']);
const sumOf = (numbers: readonly number[]): number => numbers.reduce((sum, one) => sum + one, 0);

/** Rows that the statement adds, by the root page of the table or index. */
type Added = ReadonlyMap<number, number>;

/** The bound of one program, sub-programs not counted. */
class Program {
  readonly #code: readonly Instruction[];
  readonly #rowsOf: RowsOfRoot;
  readonly #loops: readonly Loop[];
  readonly #added: Added;
  readonly #subroutines: readonly Routine[];
  readonly #coroutines: readonly Routine[];
  readonly #stretches: readonly Stretch[];
  /** All that runs as often as it is entered. */
  readonly #parts: readonly (Routine | Stretch)[];
  readonly #onces: readonly Instruction[];
  readonly #turns = new Map<Loop, number>();
  readonly #entries = new Map<Span, number>();
  readonly #known = new Map<number, number>();
  /** By their first number, which is the cursor where they have one. */
  readonly #byCursor = new Map<number, Instruction[]>();

  /**
   * @param misses whether rows of the statement may miss a parent, until a later row is one
   * @param added what it may find in tables besides the rows that they had
   */
  constructor(code: readonly Instruction[], rowsOf: RowsOfRoot, misses: boolean, added: Added) {
    this.#code = code;
    this.#rowsOf = rowsOf;
    this.#added = added;
    const isPassed = misses ? () => false : passedIn(code);
    const loops = loopsOf(code).filter((loop) => !isPassed(loop));
    const stepping = new Set(loops.filter((loop) => isStepping(code, loop)));
    this.#loops = loops.filter((loop) => !stepping.has(loop));
    this.#stretches = stretchesOf(code, [...stepping]);
    this.#subroutines = subroutinesOf(code);
    this.#coroutines = coroutinesOf(code);
    this.#parts = [...this.#subroutines, ...this.#coroutines, ...this.#stretches];
    this.#onces = code.filter(({ opcode }) => opcode === 'Once');
    for (const instruction of code) {
      const found = this.#byCursor.get(instruction.p1);
      if (found === undefined) this.#byCursor.set(instruction.p1, [instruction]);
      else found.push(instruction);
    }
  }

  /** Turns of all loops together, and pages of tables that are emptied or dropped, as rows. */
  steps(): number {
    const loops = sumOf(
      [...this.#loops, ...this.#stretches].map(({ start }) => this.#times(start)),
    );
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

  /** How often a foreign key's action that comes back to itself may do so: for each of its rows. */
  returns(): number {
    const isTrigger = this.#code[0]?.p4.startsWith('-- TRIGGER') === true;
    const calls = this.#code.filter(({ opcode }) => opcode === 'Program');
    // The last number forbids a trigger to run within itself; the action of a key has none.
    if (isTrigger || !calls.some(({ p5 }) => p5 === 0)) return 0;
    const written = this.#code.filter(({ opcode }) => opcode === 'OpenWrite');
    return calls.length * Math.max(0, ...written.map(({ p1 }) => this.#rowsOfCursor(p1)));
  }

  /** How often a place adds a row, at most. */
  rowsAdded({ address }: Addition): number {
    return this.#times(address);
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
    this.#known.set(address, Number.POSITIVE_INFINITY);
    const times = this.#computeTimes(address);
    // Common tables that are made of each other would ask for the first ones again and again.
    this.#known.set(address, times);
    return times;
  }

  #computeTimes(address: number, without?: Stretch): number {
    const repeats = (span: Span): boolean =>
      span !== without && isIn(span, address) && !this.#onceIn(span, address);
    const around = this.#loops.filter(repeats);
    const turns = (loops: readonly Loop[]): number =>
      loops.reduce((product, loop) => product * this.#turnsOf(loop), 1);
    // The loops around a part are in the count of its entries, and so is a part around it.
    return this.#parts.filter(repeats).reduce((most, part) => {
      const within = around.filter((loop) => loop.start >= part.start || loop.end < part.end);
      return Math.max(most, turns(within) * this.#entriesOf(part));
    }, turns(around));
  }

  /** Whether the instruction stands behind a Once within the span: then it runs one time only. */
  #onceIn({ start, end }: Span, address: number): boolean {
    return this.#onces.some(
      ({ address: once, p2 }) => start <= once && once < address && address < p2 && p2 <= end,
    );
  }

  #entriesOf(part: Routine | Stretch): number {
    const entries = this.#entries.get(part) ?? this.#computeEntries(part);
    this.#entries.set(part, entries);
    return entries;
  }

  #computeEntries(part: Routine | Stretch): number {
    if ('callers' in part) {
      const from = part.isInline ? [part.start - 1, ...part.callers] : part.callers;
      return sumOf(from.map((caller) => this.#times(caller)));
    }
    const rows = part.moves.map(({ opcode, p1 }) =>
      opcode === 'Yield' ? this.#yields(p1) : this.#rowsOfCursor(p1),
    );
    return this.#computeTimes(part.start, part) + sumOf(rows);
  }

  #turnsOf(loop: Loop): number {
    const known = this.#turns.get(loop);
    if (known !== undefined) return known;
    // Whatever is asked for while this one is worked out and leads back here feeds itself.
    this.#turns.set(loop, Number.POSITIVE_INFINITY);
    // An outer join goes through the loop of an empty table all the same, with a row of NULLs.
    const turns = Math.max(1, this.#computeTurns(loop));
    this.#turns.set(loop, turns);
    return turns;
  }

  #computeTurns(loop: Loop): number {
    const { start, end, jump } = loop;
    if (advances.has(jump.opcode)) return this.#rowsOfCursor(jump.p1);
    if (repeatsLastTurn(this.#code, jump)) return 2;
    if (isRecursion(this.#code, loop)) return Number.POSITIVE_INFINITY;
    const inside = this.#code.slice(start, end + 1);
    // A skip-scan seeks the next value of the first columns of its index.
    const [first] = inside;
    if (first?.opcode === 'SeekGT' || first?.opcode === 'SeekLT')
      return this.#rowsOfCursor(first.p1);
    const consumer = inside.find(({ opcode, p2 }) => opcode === 'Yield' && p2 > end);
    if (consumer !== undefined) return this.#yieldsOfRun(consumer.p1);
    const set = inside.find(({ opcode, p2 }) => opcode === 'RowSetRead' && p2 > end);
    if (set !== undefined) {
      return this.#sumOfTimes(({ opcode, p1 }) => opcode === 'RowSetAdd' && p1 === set.p1);
    }
    const advance = inside.find(({ opcode }) => advances.has(opcode));
    if (advance !== undefined) return this.#rowsOfCursor(advance.p1);
    return comesAgain(this.#code, loop) ? Number.POSITIVE_INFINITY : 1;
  }

  /** Rows that a coroutine hands out from one start to its end. */
  #yieldsOfRun(register: number): number {
    const all = this.#yields(register);
    const started = this.#coroutines.find(({ end }) => this.#code[end]?.p1 === register);
    if (started === undefined || !Number.isFinite(all)) return all;
    return Math.ceil(all / Math.max(1, this.#entriesOf(started)));
  }

  /** Rows that a coroutine hands out in all. */
  #yields(register: number): number {
    return this.#sumOfTimes(
      ({ opcode, p1, p2 }) => opcode === 'Yield' && p1 === register && p2 === 0,
    );
  }

  #rowsOfCursor(cursor: number): number {
    const opened = this.#byCursor.get(cursor) ?? [];
    const table = opened.find(({ opcode }) => opens.has(opcode));
    if (table !== undefined) return this.#rowsOf(table.p2) + (this.#added.get(table.p2) ?? 0);
    const copied = opened.find(({ opcode }) => opcode === 'OpenDup');
    if (copied !== undefined) return this.#rowsOfCursor(copied.p2);
    if (opened.some(({ opcode }) => opcode === 'OpenPseudo')) return 1;
    if (!opened.some(({ opcode }) => lists.has(opcode))) return this.#rowsOf(rootOfVirtual);
    // A window fills its list through another cursor than the one that opened it.
    const copies = this.#code.filter(({ opcode, p2 }) => opcode === 'OpenDup' && p2 === cursor);
    const all = new Set([cursor, ...copies.map(({ p1 }) => p1)]);
    return this.#sumOfTimes(({ opcode, p1 }) => fills.has(opcode) && all.has(p1));
  }
}

/** Stands for turns that have an end, but none that is worth knowing: never small. */
const turnsUntold = 2 ** 40;

/** A program, and how often it runs at most. */
interface Called {
  readonly program: Program;
  readonly calls: number;
}

/**
 * EXPLAIN does not say which program a call is for. It lists each once, behind its first caller: so
 * where there are more calls than programs, a later one may call an earlier one, or itself.
 */
const calledOf = (programs: readonly Program[], isShared: boolean): readonly Called[] => {
  const returns = programs.map((program, at) => (isShared && at > 0 ? program.returns() : 0));
  const factors = programs.map((program, at) => Math.max(1, program.calls(), returns[at] ?? 0));
  return programs.map((program, at) => {
    const callers = factors.filter((_, other) => other < at || (isShared && at > 0 && other > at));
    const calls = callers.reduce((product, factor) => product * factor, 1);
    // Beyond that nothing is small, and products of such numbers would pass for having no end.
    return { program, calls: Math.min(turnsUntold, calls + (returns[at] ?? 0)) };
  });
};

/** Tables that are filled from what was filled are followed so far; then they may double. */
const roundsMax = 8;

/** The programs of a statement, with tables as long as it may make them while it reads them. */
const grownOf = (code: readonly Instruction[], rowsOf: RowsOfRoot): readonly Called[] => {
  const codes = programsOf(code);
  const misses = code.some(countsMissed);
  const isShared = code.filter(({ opcode }) => opcode === 'Program').length >= codes.length;
  const additions = codes.map(additionsOf);
  const walked = codes.map((one, at) => rootsWalkedIn(one, at === 0 ? additions[0] : undefined));
  const seen = new Set(walked.flat());
  const calledWith = (added: Added): readonly Called[] => {
    const programs = codes.map((one, at) => {
      const found = new Map(walked[at]?.map((root) => [root, added.get(root) ?? 0]));
      return new Program(one, rowsOf, misses, found);
    });
    return calledOf(programs, isShared);
  };
  let added: Added = new Map();
  for (let round = 0; round < roundsMax; round += 1) {
    const called = calledWith(added);
    const more = new Map<number, number>();
    let runs = 0;
    for (const [at, { program, calls }] of called.entries()) {
      for (const addition of additions[at] ?? []) {
        const roots = addition.roots.filter((root) => seen.has(root));
        if (roots.length === 0) continue;
        runs += calls;
        const rows = calls * program.rowsAdded(addition);
        for (const root of roots)
          more.set(root, Math.min(turnsUntold, rows + (more.get(root) ?? 0)));
      }
    }
    // Each round lets one more INSERT see what those before it have added.
    const before = added;
    if (round >= runs || [...more].every(([root, rows]) => rows === before.get(root)))
      return called;
    added = more;
  }
  return calledWith(new Map([...added.keys()].map((root) => [root, turnsUntold])));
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
  let steps = 0;
  const weights = weightsOf.map(() => 0);
  for (const [at, { program, calls }] of grownOf(code, rowsOf).entries()) {
    steps += at === 0 ? program.steps() : calls * (1 + program.steps());
    for (const [which, weightOf] of weightsOf.entries()) {
      const weight = program.weight(weightOf);
      if (weight !== 0) weights[which] = (weights[which] ?? 0) + calls * weight;
    }
  }
  return { steps, weights };
};
