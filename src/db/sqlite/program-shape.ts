// The loops and sub-programs of a statement's bytecode.
import type { Instruction } from './explain.ts';

const backwardJumps = new Set([
  ...['Next', 'Prev', 'SorterNext', 'VNext'],
  ...['Goto', 'IfPos', 'IfNotZero', 'DecrJumpZero', 'If', 'IfNot', 'IsNull', 'NotNull', 'Once'],
  ...['Eq', 'Ne', 'Lt', 'Le', 'Gt', 'Ge', 'Found', 'NotFound', 'NotExists', 'RowSetTest', 'Filter'],
]);

/** The addresses of a backward jump's target and of the jump itself. */
interface Loop {
  readonly start: number;
  readonly end: number;
}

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
    return code[out]?.opcode === 'Return' ? [] : [{ start, end }];
  });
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
