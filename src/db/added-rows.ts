// Where a program adds rows to tables, and which tables it walks once there may be such rows: a
// trigger that reads what its statement fills finds more rows than were counted before.
import type { Instruction } from './explain.ts';
import { advances, isIn, loopsOf } from './program-shape.ts';

/** A place where one row goes into a table and its indexes. */
export interface Addition {
  readonly address: number;
  readonly roots: readonly number[];
}

/** Flags of SQLite: a row, not just an index entry; of an UPDATE; where a seek has found room. */
const [isRow, isUpdate, usesSeek] = [0x01, 0x04, 0x10];

/** SQLite's own UPDATEs of it have no flags, and would pass for doubling it again and again. */
const schemaRoot = 1;

const has = ({ p5 = 0 }: Instruction, flag: number): boolean => (p5 & flag) !== 0;

const rootsOf = (code: readonly Instruction[], ...opens: string[]): ReadonlyMap<number, number> =>
  new Map(code.filter(({ opcode }) => opens.includes(opcode)).map(({ p1, p2 }) => [p1, p2]));

/** The places of one program. An UPDATE writes its rows the same way, and adds none. */
export const additionsOf = (code: readonly Instruction[]): readonly Addition[] => {
  const roots = rootsOf(code, 'OpenWrite');
  const checks = code.filter(({ opcode }) => opcode === 'NoConflict');
  const checked = new Set(checks.map(({ p1 }) => p1));
  // WITHOUT ROWID has no flag for it, but there an UPDATE that keeps its key does not check it.
  const updates = (write: Instruction): boolean =>
    write.opcode === 'Insert'
      ? has(write, isUpdate)
      : has(write, isRow) && !has(write, usesSeek) && !checked.has(write.p1);
  const additions: Addition[] = [];
  let writes: Instruction[] = [];
  for (const instruction of code) {
    const { opcode, p1 } = instruction;
    if ((opcode === 'Insert' || opcode === 'IdxInsert') && roots.has(p1)) writes.push(instruction);
    const [first] = writes;
    // IsNull passes a partial index.
    if (first === undefined || opcode === 'IdxInsert' || opcode === 'IsNull') continue;
    if (!writes.some(updates)) {
      additions.push({
        address: first.address,
        roots: writes.map((one) => roots.get(one.p1) ?? 0),
      });
    }
    writes = [];
  }
  return additions;
};

/** The first address that may run behind an addition or a trigger. */
const firstBehind = (code: readonly Instruction[], additions: readonly Addition[]): number => {
  const call = code.find(({ opcode }) => opcode === 'Program');
  const first = Math.min(additions[0]?.address ?? code.length, call?.address ?? code.length);
  const around = loopsOf(code).filter((loop) => isIn(loop, first));
  // A coroutine stands before the loop that takes its rows, and runs by turns with it.
  if (around.some(({ start }) => code[start]?.opcode === 'Yield')) return 0;
  return Math.min(first, ...around.map(({ start }) => start));
};

/**
 * Root pages of what a program walks or counts while rows may have been added.
 * @param additions of a main program, which may read before it adds; none for a trigger's
 */
export const rootsWalkedIn = (
  code: readonly Instruction[],
  additions: readonly Addition[] | undefined,
): readonly number[] => {
  const roots = rootsOf(code, 'OpenRead', 'OpenWrite', 'ReopenIdx');
  return code
    .slice(additions === undefined ? 0 : firstBehind(code, additions))
    .filter(({ opcode }) => advances.has(opcode) || opcode === 'Count')
    .flatMap(({ p1 }) => roots.get(p1) ?? [])
    .filter((root) => root !== schemaRoot);
};
