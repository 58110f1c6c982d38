// An upsert whose BEFORE UPDATE trigger takes the row away leaves SQLite's cursor with the result
// of a search that failed, and the next row with a rowid of its choice is put in the wrong place:
// the table's own tree is damaged then, on all replicas, and no image of it passes a check.
import type { Instruction } from './explain.ts';
import type { Refusal } from './statement-class.ts';

/** The statement's own, then those of triggers and foreign keys. */
const programsIn = (code: readonly Instruction[]): readonly (readonly Instruction[])[] => {
  const programs: Instruction[][] = [];
  for (const instruction of code) {
    if (instruction.address === 0) programs.push([]);
    programs.at(-1)?.push(instruction);
  }
  return programs;
};

const cursorsOf = (
  program: readonly Instruction[],
  is: (one: Instruction, at: number) => boolean,
) => new Set(program.filter(is).map(({ p1 }) => p1));

const rootsOf = (
  program: readonly Instruction[],
  cursors: ReadonlySet<number>,
): readonly number[] =>
  program.flatMap(({ opcode, p1, p2 }) => (opcode === 'OpenWrite' && cursors.has(p1) ? [p2] : []));

/** Tables that get rowids by the cursor with which a row is looked for again behind a trigger. */
const exposedIn = (program: readonly Instruction[]): readonly number[] => {
  const numbering = cursorsOf(program, ({ opcode }) => opcode === 'NewRowid');
  const again = cursorsOf(
    program,
    ({ opcode }, at) => opcode === 'NotExists' && program[at - 1]?.opcode === 'Program',
  );
  return rootsOf(program, new Set([...again].filter((cursor) => numbering.has(cursor))));
};

/** OPFLAG_ISNOOP: it only tells a hook of an UPDATE. */
const noChange = 0x40;

const deletedIn = (program: readonly Instruction[]): readonly number[] => [
  ...rootsOf(
    program,
    cursorsOf(program, ({ opcode, p2 }) => opcode === 'Delete' && (p2 & noChange) === 0),
  ),
  ...program.flatMap(({ opcode, p1 }) => (opcode === 'Clear' ? [p1] : [])),
];

/** Why a statement with this program may not run. */
export const refuseStaleCursor = (code: readonly Instruction[]): Refusal | undefined => {
  const programs = programsIn(code);
  const deleted = programs.map((program, at) => (at === 0 ? [] : deletedIn(program)));
  const isUnsafe = programs.some((program, at) =>
    exposedIn(program).some((root) =>
      deleted.some((roots, other) => other !== at && roots.includes(root)),
    ),
  );
  if (!isUnsafe) return undefined;
  return {
    reason:
      'an upsert has a BEFORE UPDATE trigger, and triggers may delete or move rows of its table: SQLite would damage it',
    hint: 'make it an AFTER trigger, or send an UPDATE and an INSERT',
  };
};
