// Recognizes statements that are atomic without a savepoint: they change one row, after every step
// that could fail. Skipping the savepoint saves a third of the time of an UPDATE by key.
import { type Instruction, loopsOf } from '#db/sqlite/explain.ts';

const writeOpcodes = new Set(['Insert', 'Delete', 'IdxInsert', 'IdxDelete']);

/** These fail only for local faults. IdxDelete also fails if a stale index lacks the entry. */
const infallibleOpcodes = new Set([
  'Insert',
  'Delete',
  'IdxInsert',
  'Column',
  'Rowid',
  'RealAffinity',
  'SCopy',
  'IsNull',
  'NotExists',
  'FinishSeek',
  'Close',
]);

const subprogramOpcodes = new Set(['Program', 'VOpen', 'VUpdate', 'Gosub', 'Yield']);

/** Whether a program cannot fail after its first write. */
export const writesLast = (code: readonly Instruction[]): boolean => {
  if (code.some(({ opcode }) => subprogramOpcodes.has(opcode)) || loopsOf(code).length > 0)
    return false;
  const first = code.findIndex(({ opcode }) => writeOpcodes.has(opcode));
  // The prologue is placed after the final Halt.
  const end = (code[0]?.p2 ?? 0) - 1;
  const isEnd = code[end]?.opcode === 'Halt' && code[end].p1 === 0;
  return (
    first >= 0 &&
    isEnd &&
    code.slice(first + 1, end).every(({ opcode }) => infallibleOpcodes.has(opcode))
  );
};
