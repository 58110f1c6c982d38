// The hidden column that a full-text index has under its own name holds the number of a cursor,
// counted since the connection was opened. It is there for bm25() and its kin, and for them alone.
import type { Instruction } from '#db/sqlite/explain.ts';

const auxiliary = /^(?:bm25|highlight|snippet|fts5_get_locale)\(/;

/** OPFLAG_NOCHNG: an UPDATE hands the value back as it is. */
const unchanged = 1;

/**
 * Whether a program uses such a number in another way, or gives these functions something else.
 * Under `MATCH '*reads'` the column holds another count, which they take for a cursor as well: so
 * there must be no other one that it could name.
 *
 * @param hidden the place of that column, by the address of each index
 * @param isFetched an index runs it, with a cursor of its own open
 */
export const usesCursorNumbers = (
  code: readonly Instruction[],
  hidden: ReadonlyMap<string, number>,
  isFetched: boolean,
): boolean => {
  const cursors = code.filter(({ opcode, p4 }) => opcode === 'VOpen' && hidden.has(p4)).length;
  const calls = code.some(({ opcode, p4 }) => opcode === 'Function' && auxiliary.test(p4));
  if (calls && (isFetched || cursors > 1)) return true;
  const byCursor = new Map<number, number | undefined>();
  const registers = new Set<number>();
  for (const { opcode, p1, p2, p3, p4, p5 = 0 } of code) {
    if (opcode === 'VOpen') byCursor.set(p1, hidden.get(p4));
    else if (opcode === 'VColumn') {
      if (registers.has(p3)) return true;
      if (byCursor.get(p1) === p2 && (p5 & unchanged) === 0) registers.add(p3);
    } else if (opcode === 'Function' && auxiliary.test(p4) && !registers.delete(p2)) return true;
  }
  return registers.size > 0;
};
