// Statements that need no savepoint to be all or nothing: they change one row, and whatever could
// fail in them comes before that. An UPDATE by key takes a third less without one.
import { type Instruction, loopsOf } from '#db/sqlite/explain.ts';

const writes = new Set(['Insert', 'Delete', 'IdxInsert', 'IdxDelete']);

/** Only the machine can fail these. Not so IdxDelete: a stale index lacks the entry. */
const harmless = new Set([
  ...['Insert', 'Delete', 'IdxInsert'],
  ...['Column', 'Rowid', 'RealAffinity', 'SCopy', 'IsNull', 'NotExists', 'FinishSeek', 'Close'],
]);

const runsMore = new Set(['Program', 'VOpen', 'VUpdate', 'Gosub', 'Yield']);

/** Whether nothing of a program can fail once it has written. */
export const writesLast = (code: readonly Instruction[]): boolean => {
  if (code.some(({ opcode }) => runsMore.has(opcode)) || loopsOf(code).length > 0) return false;
  const first = code.findIndex(({ opcode }) => writes.has(opcode));
  // The prologue stands behind the Halt that ends it.
  const end = (code[0]?.p2 ?? 0) - 1;
  const isEnd = code[end]?.opcode === 'Halt' && code[end].p1 === 0;
  return (
    first >= 0 && isEnd && code.slice(first + 1, end).every(({ opcode }) => harmless.has(opcode))
  );
};
