// Faults of SQLite where triggers or foreign keys change a table while a statement is at one of its
// rows. Its cursor keeps the result of an old search and puts the next row in the wrong place, so
// that the table's own tree is damaged on all replicas; or an index is left with a stale entry.
import { type Instruction, programsOf } from '#db/sqlite/explain.ts';
import { generatedColumnsOf } from '#sql/generated-columns.ts';
import { rowidNames } from '#sql/names.ts';
import type { Refusal } from '#sql/statement-class.ts';
import { keywordOf, nameOf, type Token, tokensOf } from '#sql/tokenizer.ts';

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

// The hidden column that a full-text index has under its own name holds the number of a cursor,
// counted since the connection was opened. It is there for bm25() and its kin, and for them alone.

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

// SQLite has several faults by which an expression is one thing while a row is written and another
// once it is stored. Where that is the condition of a partial index, an entry outlives its row and
// nothing fails. A REPLACE that meets it puts its row in the wrong place: the table's own tree is
// damaged on all replicas. So none may rely on such a condition, whatever fault is yet to be found.

const joining = new Set(['WHERE', 'AND', 'OR', 'NOT', 'IS', 'ISNULL', 'NOTNULL', 'BETWEEN']);
const computing = new Set(['CAST', 'CASE', 'LIKE', 'GLOB', 'MATCH', 'REGEXP']);

/** `j` joins or compares, `n` names, `v` is a value, `i` is IN; `x` may compute. */
const letterOf = (sql: string, token: Token, unsteady: ReadonlySet<string>): string => {
  const [raw, word] = [sql.slice(token.start, token.end), keywordOf(sql, token)];
  if (joining.has(word) || /^[<>=!]+$/.test(raw.replace(/<<|>>/, 'x'))) return 'j';
  if (word === 'IN') return 'i';
  if (/^[(),.-]$/.test(raw)) return raw;
  if (token.kind === 'word' || token.kind === 'name') {
    return computing.has(word) || unsteady.has(nameOf(sql, token)) ? 'x' : 'n';
  }
  return ['string', 'number', 'blob'].includes(token.kind) ? 'v' : 'x';
};

/** All but comparisons of stored columns and values: calls, operators, a column in a list. */
const computed = /x|n\(|\.v|[^j(,]-|-[^v]|i(?!\([-v,]*\))/;

const hasComputedCondition = (sql: string, tableSql: string): boolean => {
  const tokens = tokensOf(sql);
  const where = tokens.findIndex((token) => keywordOf(sql, token) === 'WHERE');
  if (where < 0) return false;
  // A column that is added may take a name of the rowid.
  const unsteady = new Set([
    ...rowidNames,
    ...generatedColumnsOf(tableSql).map(({ name }) => name),
  ]);
  const letters = tokens.slice(where).map((token) => letterOf(sql, token, unsteady));
  return computed.test(letters.join(''));
};

/** Of the rows of `partialText`, the root pages of those whose condition computes anything. */
export const computedAmong = (
  rows: readonly Readonly<Record<string, unknown>>[],
): ReadonlySet<number> =>
  new Set(
    rows
      .filter(({ sql, tableSql }) => hasComputedCondition(String(sql), String(tableSql)))
      .map(({ root }) => Number(root)),
  );

/** At a conflict a row is deleted, and none is stored as by an upsert; lists of IN are filled. */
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

/** Why a statement with this program may not run beside the indexes with these root pages. */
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
