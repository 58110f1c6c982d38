// Inspects bytecode for three patterns with which SQLite would corrupt a table or make replicas
// differ: stale cursors, FTS5 cursor ids, and REPLACE on a computed partial index.
import { type Instruction, programsOf } from '#db/sqlite/explain.ts';
import { generatedColumnsOf } from '#sql/generated-columns.ts';
import { rowidNames } from '#sql/names.ts';
import type { Refusal } from '#sql/statement-class.ts';
import { keywordOf, nameOf, type Token, tokensOf } from '#sql/tokenizer.ts';

type Program = readonly Instruction[];

/** OPFLAG_ISUPDATE, OPFLAG_USESEEKRESULT and OPFLAG_ISNOOP. */
const [isUpdate, usesSeek, noChange] = [0x04, 0x10, 0x40];

const deletes = ({ opcode, p2 }: Instruction): boolean =>
  opcode === 'Delete' && (p2 & noChange) === 0;
const inserts =
  (flags: number) =>
  ({ opcode, p5 = 0 }: Instruction): boolean =>
    opcode === 'Insert' && (p5 & flags) === flags;

type Test = (one: Instruction, at: number) => boolean;

/** Root pages of the tables that have a write cursor matching all tests. */
const tablesWith = (program: Program, ...tests: readonly Test[]): readonly number[] => {
  const cursors = tests.map((test) => new Set(program.filter(test).map(({ p1 }) => p1)));
  return program.flatMap(({ opcode, p1, p2 }) =>
    opcode === 'OpenWrite' && cursors.every((found) => found.has(p1)) ? [p2] : [],
  );
};

const allocatesRowid = ({ opcode }: Instruction): boolean => opcode === 'NewRowid';

/** Matches a write that follows a REPLACE's delete and a foreign key action, on one cursor. */
const actsBefore = (writes: (one: Instruction) => boolean): Test => {
  const deletedAt = new Map<number, number>();
  let calledAt = -1;
  return (one, at) => {
    if (one.opcode === 'Program') calledAt = at;
    if (deletes(one) && !deletedAt.has(one.p1)) deletedAt.set(one.p1, at);
    return writes(one) && (deletedAt.get(one.p1) ?? at) < calledAt;
  };
};

/** OPFLAG_NCHANGE on an index means that it is a WITHOUT ROWID table. */
const insertsKeyed = ({ opcode, p5 = 0 }: Instruction): boolean =>
  opcode === 'IdxInsert' && (p5 & 0x01) !== 0;

/** No flag marks an UPDATE of such a table, but it seeks its row again after a subprogram. */
const updatesKeyed = (): ((one: Instruction) => boolean) => {
  const sought = new Set<number>();
  return (one) => {
    if (one.opcode === 'Program') sought.clear();
    if (one.opcode === 'NotFound') sought.add(one.p1);
    return insertsKeyed(one) && sought.has(one.p1);
  };
};

interface Fault extends Refusal {
  /** Root pages on which the program's cursor could go stale. `at` is 0 for the main program. */
  readonly exposes: (program: Program, at: number) => readonly number[];
  /** Root pages that a subprogram changes in a way that invalidates such a cursor. */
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
        allocatesRowid,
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
      at === 0 ? [] : tablesWith(program, allocatesRowid, actsBefore(inserts(usesSeek))),
    harms: (program) => tablesWith(program, inserts(0)),
  },
  {
    reason:
      'an UPDATE replaces rows whose foreign keys may update the same table: SQLite would corrupt its indexes',
    hint: 'DELETE the conflicting row, then UPDATE',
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

/**
 * Refuses a program in which triggers or foreign key actions change a table under an open cursor.
 * SQLite would reuse an old seek result and misplace the next row, or leave a stale index entry, on
 * every replica.
 */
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

// The hidden column named after an FTS5 table holds a cursor id, counted since the connection was
// opened. A write may only pass it to auxiliary functions such as bm25().

const auxiliary = /^(?:bm25|highlight|snippet|fts5_get_locale)\(/;

/** OPFLAG_NOCHNG: an UPDATE passes the value back unchanged. */
const unchanged = 1;

/**
 * Whether a program uses a cursor id elsewhere, or passes another value to an auxiliary function.
 * Under `MATCH '*reads'` the column holds a count that is also read as a cursor id, so no second
 * cursor may be open.
 *
 * @param hidden index of the hidden column, by virtual table address
 * @param isFetched the program is the content query of an index, whose own cursor is open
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

// Several SQLite bugs give an expression one value while a row is written and another once it is
// stored. In the WHERE clause of a partial index, this silently leaves a stale entry. A REPLACE
// that finds the entry corrupts the table, so REPLACE may not rely on any computed condition.

const joining = new Set(['WHERE', 'AND', 'OR', 'NOT', 'IS', 'ISNULL', 'NOTNULL', 'BETWEEN']);
const computing = new Set(['CAST', 'CASE', 'LIKE', 'GLOB', 'MATCH', 'REGEXP']);

/** Token classes: `j` logic or comparison, `n` name, `v` literal, `i` IN, `x` computation. */
const letterOf = (sql: string, token: Token, unstable: ReadonlySet<string>): string => {
  const [raw, word] = [sql.slice(token.start, token.end), keywordOf(sql, token)];
  if (joining.has(word) || /^[<>=!]+$/.test(raw.replace(/<<|>>/, 'x'))) return 'j';
  if (word === 'IN') return 'i';
  if (/^[(),.-]$/.test(raw)) return raw;
  if (token.kind === 'word' || token.kind === 'name') {
    return computing.has(word) || unstable.has(nameOf(sql, token)) ? 'x' : 'n';
  }
  return ['string', 'number', 'blob'].includes(token.kind) ? 'v' : 'x';
};

/** Matches anything beyond comparing stored columns and literals. */
const computed = /x|n\(|\.v|[^j(,]-|-[^v]|i(?!\([-v,]*\))/;

const hasComputedCondition = (sql: string, tableSql: string): boolean => {
  const tokens = tokensOf(sql);
  const where = tokens.findIndex((token) => keywordOf(sql, token) === 'WHERE');
  if (where < 0) return false;
  // A column that is added may take a name of the rowid.
  const unstable = new Set([
    ...rowidNames,
    ...generatedColumnsOf(tableSql).map(({ name }) => name),
  ]);
  const letters = tokens.slice(where).map((token) => letterOf(sql, token, unstable));
  return computed.test(letters.join(''));
};

/** Given rows of `root`, `sql` and `tableSql`, the root pages of indexes with a computed WHERE. */
export const computedAmong = (
  rows: readonly Readonly<Record<string, unknown>>[],
): ReadonlySet<number> =>
  new Set(
    rows
      .filter(({ sql, tableSql }) => hasComputedCondition(String(sql), String(tableSql)))
      .map(({ root }) => Number(root)),
  );

/** Whether a conflict on one of `roots` deletes a row without storing one, unlike an upsert. */
const replacesBy = (program: readonly Instruction[], roots: ReadonlySet<number>): boolean => {
  const opened = program.filter(({ opcode }) => opcode === 'OpenWrite');
  const stored = new Set(opened.map(({ p1 }) => p1));
  const cursors = new Set(opened.filter(({ p2 }) => roots.has(p2)).map(({ p1 }) => p1));
  return program.some(({ opcode, p1, p2 }, at) => {
    if (opcode !== 'NoConflict' || !cursors.has(p1)) return false;
    const done = new Set(
      program.slice(at, p2).flatMap((one) => (stored.has(one.p1) ? [one.opcode] : [])),
    );
    return done.has('Delete') && !done.has('Insert') && !done.has('IdxInsert');
  });
};

/** Refuses a program that resolves conflicts on the indexes in `roots` by REPLACE. */
export const refuseComputedReplace = (
  code: readonly Instruction[],
  roots: ReadonlySet<number>,
): Refusal | undefined =>
  roots.size > 0 && programsOf(code).some((program) => replacesBy(program, roots))
    ? {
        reason:
          'it replaces rows by a partial UNIQUE index whose WHERE computes: SQLite could damage the table',
        hint: 'use ON CONFLICT DO UPDATE, or an index whose WHERE only compares ordinary columns',
      }
    : undefined;
