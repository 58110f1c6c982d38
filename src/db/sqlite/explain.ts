// Reads a statement's bytecode with EXPLAIN and finds its loops and subprograms.
import type { ParsedStatement } from '#sql/statement-text.ts';
import { nullBindings } from './bind-parameters.ts';
import type { Engine } from './connection.ts';

/** One instruction; its address counts within its program. */
export interface Instruction {
  readonly address: number;
  readonly opcode: string;
  readonly p1: number;
  readonly p2: number;
  readonly p3: number;
  readonly p4: string;
  readonly p5?: number;
}

/** A row of EXPLAIN. */
export const parseInstruction = (row: readonly unknown[]): Instruction => {
  const [address, opcode, p1, p2, p3, p4, p5] = row;
  return {
    address: Number(address),
    opcode: String(opcode),
    p1: Number(p1),
    p2: Number(p2),
    p3: Number(p3),
    p4: typeof p4 === 'string' ? p4 : '',
    p5: Number(p5),
  };
};

/** The instructions of a statement that can be prepared. @throws SQLite errors */
export const explain = (engine: Engine, parsed: ParsedStatement): readonly Instruction[] =>
  engine
    .prepare(parsed.explained ? parsed.text : `EXPLAIN ${parsed.text}`)
    .all(nullBindings(parsed), false)
    .map(parseInstruction);

const backwardJumps = new Set([
  'Next',
  'Prev',
  'SorterNext',
  'VNext',
  'Goto',
  'IfPos',
  'IfNotZero',
  'DecrJumpZero',
  'If',
  'IfNot',
  'IsNull',
  'NotNull',
  'Once',
  'Eq',
  'Ne',
  'Lt',
  'Le',
  'Gt',
  'Ge',
  'Found',
  'NotFound',
  'NotExists',
  'RowSetTest',
  'Filter',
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

/** The backward jumps, in address order. */
export const loopsOf = (code: readonly Instruction[]): readonly Loop[] => {
  // A program starts by jumping to a prologue at its end, which jumps back to address 1.
  const prologue = code[0]?.opcode === 'Init' && code[0].p2 > 1 ? code[0].p2 : code.length;
  return code.flatMap((jump) => {
    const [start, end] = [targetOf(jump), jump.address];
    if (start <= 0 || start > end || end >= prologue) return [];
    // A jump to a subroutine's shared exit is not a loop. GROUP BY with LIMIT sets a flag first.
    const exit =
      code[start]?.opcode === 'Integer' && jump.opcode === 'DecrJumpZero' ? start + 1 : start;
    return code[exit]?.opcode === 'Return' ? [] : [{ start, end }];
  });
};

/** Splits bytecode into the main program, then those of triggers and foreign key actions. */
export const programsOf = (code: readonly Instruction[]): readonly (readonly Instruction[])[] => {
  const programs: Instruction[][] = [];
  for (const instruction of code) {
    if (instruction.address === 0) programs.push([]);
    programs.at(-1)?.push(instruction);
  }
  return programs;
};
