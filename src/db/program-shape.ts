// Where a program of SQLite repeats itself: loops, subroutines, coroutines, and the stretches in
// which a window or a merge steps through rows. Only where; how often is for cost-bound.ts to say.
import type { Instruction } from './explain.ts';

/** They move a cursor to its next row. */
export const advances: ReadonlySet<string> = new Set(['Next', 'Prev', 'SorterNext', 'VNext']);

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

/** Addresses, both included. */
export interface Span {
  readonly start: number;
  readonly end: number;
}

/** From where a jump leads back to, to that jump. */
export interface Loop extends Span {
  readonly jump: Instruction;
}

/** What runs as often as it is entered, whichever loops it stands in. */
export interface Routine extends Span {
  /** Addresses outside from which it is called or started anew. */
  readonly callers: readonly number[];
  /** The instruction before it leads into it as well. */
  readonly isInline: boolean;
}

/**
 * Loops that go on where they were left. The cursors of a window and the two sides of a merge pass
 * each row once, however these loops stand within each other: their turns add up.
 */
export interface Stretch extends Span {
  /** One for each cursor or coroutine that it moves on. */
  readonly moves: readonly Instruction[];
}

/** Whether an address is one of a span's. */
export const isIn = ({ start, end }: Span, address: number): boolean =>
  start <= address && address <= end;

const lastOfEach = (code: readonly Instruction[], wanted: string): ReadonlyMap<number, number> =>
  new Map(code.filter(({ opcode }) => opcode === wanted).map(({ p1, address }) => [p1, address]));

const leaves = new Set(['Goto', 'Return', 'Halt', 'EndCoroutine', 'InitCoroutine']);

const routinesOf = (
  code: readonly Instruction[],
  calls: readonly Instruction[],
  startOf: (call: Instruction) => number,
  ends: ReadonlyMap<number, number>,
): readonly Routine[] => {
  const byStart = new Map<number, Routine & { readonly callers: number[] }>();
  for (const call of calls) {
    const start = startOf(call);
    const isInline = !leaves.has(code[start - 1]?.opcode ?? 'Goto');
    const called = byStart.get(start) ?? {
      callers: [],
      start,
      end: ends.get(call.p1) ?? -1,
      isInline,
    };
    byStart.set(start, called);
    if (!isIn(called, call.address)) called.callers.push(call.address);
  }
  return [...byStart.values()];
};

/** Each ends at its last Return: that of a GROUP BY has an early one before all of its work. */
export const subroutinesOf = (code: readonly Instruction[]): readonly Routine[] => {
  const calls = code.filter(({ opcode }) => opcode === 'Gosub');
  return routinesOf(code, calls, ({ p2 }) => p2, lastOfEach(code, 'Return'));
};

/** Those that are started from elsewhere: in an inner loop of a join, for each of its turns. */
export const coroutinesOf = (code: readonly Instruction[]): readonly Routine[] => {
  const starts = code.filter(({ opcode, p2 }) => opcode === 'InitCoroutine' && p2 === 0);
  return routinesOf(code, starts, ({ p3 }) => p3, lastOfEach(code, 'EndCoroutine'));
};

const targetOf = ({ opcode, p1, p2, p3 }: Instruction): number => {
  if (opcode === 'Jump') return Math.min(...[p1, p2, p3].filter((target) => target > 0));
  return backwardJumps.has(opcode) ? p2 : 0;
};

/** All jumps back, in the order of their addresses. */
export const loopsOf = (code: readonly Instruction[]): readonly Loop[] => {
  // A program begins with a jump to its prologue behind the last instruction, which jumps back to
  // 1.
  const prologue = code[0]?.opcode === 'Init' && code[0].p2 > 1 ? code[0].p2 : code.length;
  return code.flatMap((jump) => {
    const [start, end] = [targetOf(jump), jump.address];
    if (start <= 0 || start > end || end >= prologue) return [];
    // A shared way out of a subroutine is no loop; at its LIMIT a GROUP BY sets a flag before.
    const out =
      code[start]?.opcode === 'Integer' && jump.opcode === 'DecrJumpZero' ? start + 1 : start;
    return code[out]?.opcode === 'Return' ? [] : [{ start, end, jump }];
  });
};

/** Only windows jump forward when there is another row. */
const movesWindow = ({ opcode, address, p2 }: Instruction): boolean =>
  opcode === 'Next' && p2 > address;

const takesRow = ({ opcode, p2 }: Instruction): boolean => opcode === 'Yield' && p2 > 0;

/** Whether a loop belongs to a stretch. The one that feeds a window begins by taking a row. */
export const isStepping = (code: readonly Instruction[], { start, end, jump }: Loop): boolean => {
  if (jump.opcode === 'Jump') return true;
  if (jump.opcode !== 'Goto') return false;
  const inside = code.slice(start, end);
  const first = inside.findIndex(movesWindow);
  // Those around a whole window, and the one that feeds it, insert its rows before they move.
  return first >= 0 && !inside.slice(0, first).some(({ opcode }) => opcode === 'NewRowid');
};

/** The stretches that these stepping loops make: those that overlap are one. */
export const stretchesOf = (
  code: readonly Instruction[],
  loops: readonly Loop[],
): readonly Stretch[] => {
  const spans: { start: number; end: number }[] = [];
  for (const loop of loops.toSorted((one, other) => one.start - other.start)) {
    const last = spans.at(-1);
    if (last === undefined || last.end < loop.start) {
      spans.push({ start: loop.start, end: loop.end });
    } else {
      last.end = Math.max(last.end, loop.end);
    }
  }
  return spans.map((span) => {
    const all = code.slice(span.start, span.end).filter((one) => movesWindow(one) || takesRow(one));
    return { ...span, moves: [...new Map(all.map((move) => [move.p1, move])).values()] };
  });
};

/** The loop of a recursive common table takes the first row off a queue that it fills itself. */
export const isRecursion = (code: readonly Instruction[], { start, jump }: Loop): boolean => {
  const [first, ...next] = code.slice(start, start + 4);
  if (jump.opcode !== 'Goto' || first?.opcode !== 'Rewind') return false;
  return next.some(({ opcode, p1 }) => opcode === 'Delete' && p1 === first.p1);
};

/**
 * Whether the way from `start` leads to `end`. REPLACE jumps back to look at unique columns once
 * more, behind the triggers and foreign keys of what it has replaced, and never comes by again.
 */
export const comesAgain = (code: readonly Instruction[], { start, end }: Span): boolean => {
  const seen = new Set<number>();
  const left = [start];
  for (let at = left.pop(); at !== undefined; at = left.pop()) {
    if (at === end) return true;
    const instruction = code[at];
    if (instruction === undefined || at < start || at > end || seen.has(at)) continue;
    seen.add(at);
    if (instruction.opcode === 'Halt') continue;
    if (!makesValues.has(instruction.opcode)) left.push(instruction.p2);
    if (instruction.opcode === 'Jump') left.push(instruction.p1, instruction.p3);
    if (instruction.opcode !== 'Goto') left.push(at + 1);
  }
  return false;
};

/**
 * IfPos, NullRow ..., Goto: the jump back into the body for the row of NULLs of an outer join.
 */
export const repeatsLastTurn = (code: readonly Instruction[], jump: Instruction): boolean => {
  let at = jump.address - 1;
  while (code[at]?.opcode === 'NullRow') at -= 1;
  return at < jump.address - 1 && code[at]?.opcode === 'IfPos';
};

/**
 * Before a row becomes a parent SQLite looks for rows that have missed one (FkCounter has counted
 * them up), behind a jump (FkIfZero) for when there are none. The first number of both is 0 but for
 * deferred foreign keys, which other statements may have broken.
 */
export const countsMissed = ({ opcode, p1, p2 }: Instruction): boolean =>
  opcode === 'FkCounter' && p1 === 0 && p2 > 0;

/** The loops that are never come to while no row has missed its parent. */
export const passedIn = (code: readonly Instruction[]): ((loop: Loop) => boolean) => {
  const jumps = code.filter(({ opcode, p1 }) => opcode === 'FkIfZero' && p1 === 0);
  return ({ start, end }) => jumps.some(({ address, p2 }) => address < start && end < p2);
};

/** The statement's own, then those of triggers and foreign keys. */
export const programsOf = (code: readonly Instruction[]): readonly (readonly Instruction[])[] => {
  const programs: Instruction[][] = [];
  for (const instruction of code) {
    if (instruction.address === 0) programs.push([]);
    programs.at(-1)?.push(instruction);
  }
  return programs;
};
