// Reads a statement's bytecode with EXPLAIN and finds its subprograms.
import type { ParsedStatement } from '#db/sql/statement-text.ts';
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
  readonly p5: number;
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

/** Splits bytecode into the main program, then those of triggers and foreign key actions. */
export const programsOf = (code: readonly Instruction[]): readonly (readonly Instruction[])[] => {
  const programs: Instruction[][] = [];
  for (const instruction of code) {
    if (instruction.address === 0) programs.push([]);
    programs.at(-1)?.push(instruction);
  }
  return programs;
};
