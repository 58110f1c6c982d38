// Faults of SQLite where triggers or foreign keys change a table while a statement is at one of its
// rows. Its cursor keeps the result of an old search and puts the next row in the wrong place, so
// that the table's own tree is damaged on all replicas; or an index is left with a stale entry.
import type { Instruction } from '#db/sqlite/explain.ts';
import { programsOf } from '#db/sqlite/program-shape.ts';
import type { Refusal } from '#sql/statement-class.ts';

type Program = readonly Instruction[];

/** Flags of SQLite's: OPFLAG_ISUPDATE, OPFLAG_USESEEKRESULT, and OPFLAG_ISNOOP for a hook. */
const [isUpdate, usesSeek, noChange] = [0x04, 0x10, 0x40];

const deletes = ({ opcode, p2 }: Instruction): boolean =>
  opcode === 'Delete' && (p2 & noChange) === 0;
const inserts =
  (flags: number) =>
  ({ opcode, p5 = 0 }: Instruction): boolean =>
    opcode === 'Insert' && (p5 & flags) === flags;

type Test = (one: Instruction, at: number) => boolean;

/** Tables with a cursor for which each of these holds somewhere. */
const tablesWith = (program: Program, ...tests: readonly Test[]): readonly number[] => {
  const cursors = tests.map((test) => new Set(program.filter(test).map(({ p1 }) => p1)));
  return program.flatMap(({ opcode, p1, p2 }) =>
    opcode === 'OpenWrite' && cursors.every((found) => found.has(p1)) ? [p2] : [],
  );
};

const numbers = ({ opcode }: Instruction): boolean => opcode === 'NewRowid';

/** A write behind a REPLACE by the same cursor, with what foreign keys do between the two. */
const actsBefore = (writes: (one: Instruction) => boolean): Test => {
  const deletedAt = new Map<number, number>();
  let calledAt = -1;
  return (one, at) => {
    if (one.opcode === 'Program') calledAt = at;
    if (deletes(one) && !deletedAt.has(one.p1)) deletedAt.set(one.p1, at);
    return writes(one) && (deletedAt.get(one.p1) ?? at) < calledAt;
  };
};

/** OPFLAG_NCHANGE: this index is a table without rowids. */
const insertsKeyed = ({ opcode, p5 = 0 }: Instruction): boolean =>
  opcode === 'IdxInsert' && (p5 & 0x01) !== 0;

/** No flag tells an UPDATE of such a table: it looks for its row again behind the last call. */
const updatesKeyed = (): ((one: Instruction) => boolean) => {
  const sought = new Set<number>();
  return (one) => {
    if (one.opcode === 'Program') sought.clear();
    if (one.opcode === 'NotFound') sought.add(one.p1);
    return insertsKeyed(one) && sought.has(one.p1);
  };
};

interface Fault extends Refusal {
  /** Tables that a program is at in such a way; `at` 0 is the statement's own. */
  readonly exposes: (program: Program, at: number) => readonly number[];
  /** Those to which another program does what harms then. */
  readonly harms: (program: Program) => readonly number[];
}

const faults: readonly Fault[] = [
  {
    reason:
      'an upsert has a BEFORE UPDATE trigger, and triggers may delete or move rows of its table: SQLite would damage it',
    hint: 'make it an AFTER trigger, or send an UPDATE and an INSERT',
    exposes: (program) =>
      tablesWith(
        program,
        numbers,
        ({ opcode }, at) => opcode === 'NotExists' && program[at - 1]?.opcode === 'Program',
      ),
    harms: (program) => [
      ...tablesWith(program, deletes),
      ...program.flatMap(({ opcode, p1 }) => (opcode === 'Clear' ? [p1] : [])),
    ],
  },
  {
    reason:
      'a trigger replaces rows whose foreign keys may write to the same table: SQLite would damage it',
    hint: 'have the trigger DELETE, then INSERT',
    exposes: (program, at) =>
      at === 0 ? [] : tablesWith(program, numbers, actsBefore(inserts(usesSeek))),
    harms: (program) => tablesWith(program, inserts(0)),
  },
  {
    reason:
      'an UPDATE replaces rows whose foreign keys may update the same table: SQLite would spoil its indexes',
    hint: 'DELETE the row that is in the way, then UPDATE',
    exposes: (program) => [
      ...tablesWith(program, actsBefore(inserts(isUpdate))),
      ...tablesWith(program, actsBefore(updatesKeyed())),
    ],
    harms: (program) => [
      ...tablesWith(program, inserts(isUpdate)),
      ...tablesWith(program, insertsKeyed),
    ],
  },
];

/** Why a statement with this program may not run. */
export const refuseStaleCursor = (code: Program): Refusal | undefined => {
  const programs = programsOf(code);
  if (programs.length < 2) return undefined;
  const fault = faults.find(({ exposes, harms }) => {
    const harmed = programs.map((program, at) => (at === 0 ? [] : harms(program)));
    return programs.some((program, at) =>
      exposes(program, at).some((root) =>
        harmed.some((roots, other) => other !== at && roots.includes(root)),
      ),
    );
  });
  return fault && { reason: fault.reason, hint: fault.hint };
};
