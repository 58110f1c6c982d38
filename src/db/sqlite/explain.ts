// The program that SQLite makes of a statement, sub-programs of triggers and foreign keys included.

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
export const instructionFrom = (row: readonly unknown[]): Instruction => {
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

/** The instructions of a statement that can be prepared. @throws what `sqlErrorFrom` understands */
export const explain = (engine: Engine, parsed: ParsedStatement): readonly Instruction[] =>
  engine
    .prepare(parsed.explained ? parsed.text : `EXPLAIN ${parsed.text}`)
    .all(nullBindings(parsed), false)
    .map(instructionFrom);
