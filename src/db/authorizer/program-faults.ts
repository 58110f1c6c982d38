// Inspects bytecode for three patterns with which SQLite would corrupt a table or make replicas
// differ: stale cursors, FTS5 cursor ids, and REPLACE on a computed partial index.
import { type Instruction, programsOf } from '#db/sqlite/explain.ts';
import { generatedColumnsOf } from '#sql/generated-columns.ts';
import { rowidNames } from '#sql/names.ts';
import type { Refusal } from '#sql/statement-class.ts';
import { keywordOf, nameOf, type Token, tokensOf } from '#sql/tokenizer.ts';

type Program = readonly Instruction[];

/** OPFLAG_ISUPDATE, OPFLAG_USESEEKRESULT and OPFLAG_ISNOOP. */
const [updateFlag, seekResultFlag, noOpFlag] = [0x04, 0x10, 0x40];

const deletes = ({ opcode, p2 }: Instruction): boolean =>
  opcode === 'Delete' && (p2 & noOpFlag) === 0;
const inserts =
  (flags: number) =>
  ({ opcode, p5 = 0 }: Instruction): boolean =>
    opcode === 'Insert' && (p5 & flags) === flags;

type Matcher = (instruction: Instruction, at: number) => boolean;

/** Root pages of the tables that have a write cursor matching all tests. */
const tablesWith = (program: Program, ...tests: readonly Matcher[]): readonly number[] => {
  const cursors = tests.map((test) => new Set(program.filter(test).map(({ p1 }) => p1)));
  return program.flatMap(({ opcode, p1, p2 }) =>
    opcode === 'OpenWrite' && cursors.every((matched) => matched.has(p1)) ? [p2] : [],
  );
};

const allocatesRowid = ({ opcode }: Instruction): boolean => opcode === 'NewRowid';

/** Matches a write that follows a REPLACE's delete and a foreign key action, on one cursor. */
const writeAfterKeyAction = (writes: (instruction: Instruction) => boolean): Matcher => {
  const deletedAt = new Map<number, number>();
  let calledAt = -1;
  return (instruction, at) => {
    if (instruction.opcode === 'Program') calledAt = at;
    if (deletes(instruction) && !deletedAt.has(instruction.p1)) deletedAt.set(instruction.p1, at);
    return writes(instruction) && (deletedAt.get(instruction.p1) ?? at) < calledAt;
  };
};

/** OPFLAG_NCHANGE on an index means that it is a WITHOUT ROWID table. */
const insertsWithoutRowid = ({ opcode, p5 = 0 }: Instruction): boolean =>
  opcode === 'IdxInsert' && (p5 & 0x01) !== 0;

/** No flag marks an UPDATE of such a table, but it seeks its row again after a subprogram. */
const matchWithoutRowidUpdate = (): ((instruction: Instruction) => boolean) => {
  const seekedCursors = new Set<number>();
  return (instruction) => {
    if (instruction.opcode === 'Program') seekedCursors.clear();
    if (instruction.opcode === 'NotFound') seekedCursors.add(instruction.p1);
    return insertsWithoutRowid(instruction) && seekedCursors.has(instruction.p1);
  };
};

interface Fault extends Refusal {
  /** Root pages on which the program's cursor could go stale. `at` is 0 for the main program. */
  readonly exposedRoots: (program: Program, at: number) => readonly number[];
  /** Root pages that a subprogram changes in a way that invalidates such a cursor. */
  readonly modifiedRoots: (program: Program) => readonly number[];
}

const faults: readonly Fault[] = [
  {
    reason:
      'an upsert has a BEFORE UPDATE trigger, and triggers may delete or move rows of its table: SQLite would damage it',
    hint: 'make it an AFTER trigger, or send an UPDATE and an INSERT',
    exposedRoots: (program) =>
      tablesWith(
        program,
        allocatesRowid,
        ({ opcode }, at) => opcode === 'NotExists' && program[at - 1]?.opcode === 'Program',
      ),
    modifiedRoots: (program) => [
      ...tablesWith(program, deletes),
      ...program.flatMap(({ opcode, p1 }) => (opcode === 'Clear' ? [p1] : [])),
    ],
  },
  {
    reason:
      'a trigger replaces rows whose foreign keys may write to the same table: SQLite would damage it',
    hint: 'have the trigger DELETE, then INSERT',
    exposedRoots: (program, at) =>
      at === 0
        ? []
        : tablesWith(program, allocatesRowid, writeAfterKeyAction(inserts(seekResultFlag))),
    modifiedRoots: (program) => tablesWith(program, inserts(0)),
  },
  {
    reason:
      'an UPDATE replaces rows whose foreign keys may update the same table: SQLite would corrupt its indexes',
    hint: 'DELETE the conflicting row, then UPDATE',
    exposedRoots: (program) => [
      ...tablesWith(program, writeAfterKeyAction(inserts(updateFlag))),
      ...tablesWith(program, writeAfterKeyAction(matchWithoutRowidUpdate())),
    ],
    modifiedRoots: (program) => [
      ...tablesWith(program, inserts(updateFlag)),
      ...tablesWith(program, insertsWithoutRowid),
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
  const fault = faults.find(({ exposedRoots, modifiedRoots }) => {
    const modifiedByProgram = programs.map((program, at) =>
      at === 0 ? [] : modifiedRoots(program),
    );
    return programs.some((program, at) =>
      exposedRoots(program, at).some((root) =>
        modifiedByProgram.some((roots, other) => other !== at && roots.includes(root)),
      ),
    );
  });
  return fault && { reason: fault.reason, hint: fault.hint };
};

// The hidden column named after an FTS5 table holds a cursor id, counted since the connection was
// opened. A write may only pass it to auxiliary functions such as bm25().

const auxiliaryFunction = /^(?:bm25|highlight|snippet|fts5_get_locale)\(/;

/** OPFLAG_NOCHNG: an UPDATE passes the value back unchanged. */
const unchangedFlag = 1;

/**
 * Whether a program uses a cursor id elsewhere, or passes another value to an auxiliary function.
 * Under `MATCH '*reads'` the column holds a count that is also read as a cursor id, so no second
 * cursor may be open.
 *
 * @param hidden index of the hidden column, by virtual table address
 * @param isContentQuery the program is the content query of an index, whose own cursor is open
 */
export const usesCursorIds = (
  code: readonly Instruction[],
  hidden: ReadonlyMap<string, number>,
  isContentQuery: boolean,
): boolean => {
  const cursors = code.filter(({ opcode, p4 }) => opcode === 'VOpen' && hidden.has(p4)).length;
  const callsAuxiliary = code.some(
    ({ opcode, p4 }) => opcode === 'Function' && auxiliaryFunction.test(p4),
  );
  if (callsAuxiliary && (isContentQuery || cursors > 1)) return true;
  const byCursor = new Map<number, number | undefined>();
  const registers = new Set<number>();
  for (const { opcode, p1, p2, p3, p4, p5 = 0 } of code) {
    if (opcode === 'VOpen') byCursor.set(p1, hidden.get(p4));
    else if (opcode === 'VColumn') {
      if (registers.has(p3)) return true;
      if (byCursor.get(p1) === p2 && (p5 & unchangedFlag) === 0) registers.add(p3);
    } else if (opcode === 'Function' && auxiliaryFunction.test(p4) && !registers.delete(p2))
      return true;
  }
  return registers.size > 0;
};

// Several SQLite bugs give an expression one value while a row is written and another once it is
// stored. In the WHERE clause of a partial index, this silently leaves a stale entry. A REPLACE
// that finds the entry corrupts the table, so REPLACE may not rely on any computed condition.

const logicKeywords = new Set(['WHERE', 'AND', 'OR', 'NOT', 'IS', 'ISNULL', 'NOTNULL', 'BETWEEN']);
const computationKeywords = new Set(['CAST', 'CASE', 'LIKE', 'GLOB', 'MATCH', 'REGEXP']);

/** Token classes: `j` logic or comparison, `n` name, `v` literal, `i` IN, `x` computation. */
const tokenClassOf = (sql: string, token: Token, unstable: ReadonlySet<string>): string => {
  const [raw, keyword] = [sql.slice(token.start, token.end), keywordOf(sql, token)];
  if (logicKeywords.has(keyword) || /^[<>=!]+$/.test(raw.replace(/<<|>>/, 'x'))) return 'j';
  if (keyword === 'IN') return 'i';
  if (/^[(),.-]$/.test(raw)) return raw;
  if (token.kind === 'word' || token.kind === 'name') {
    return computationKeywords.has(keyword) || unstable.has(nameOf(sql, token)) ? 'x' : 'n';
  }
  return ['string', 'number', 'blob'].includes(token.kind) ? 'v' : 'x';
};

/** Matches anything beyond comparing stored columns and literals. */
const computationPattern = /x|n\(|\.v|[^j(,]-|-[^v]|i(?!\([-v,]*\))/;

const hasComputedCondition = (sql: string, tableSql: string): boolean => {
  const tokens = tokensOf(sql);
  const where = tokens.findIndex((token) => keywordOf(sql, token) === 'WHERE');
  if (where < 0) return false;
  // A column that is added may take a name of the rowid.
  const unstable = new Set([
    ...rowidNames,
    ...generatedColumnsOf(tableSql).map(({ name }) => name),
  ]);
  const classes = tokens.slice(where).map((token) => tokenClassOf(sql, token, unstable));
  return computationPattern.test(classes.join(''));
};

/** Given rows of `root`, `sql` and `tableSql`, the root pages of indexes with a computed WHERE. */
export const computedIndexRoots = (
  rows: readonly Readonly<Record<string, unknown>>[],
): ReadonlySet<number> =>
  new Set(
    rows
      .filter(({ sql, tableSql }) => hasComputedCondition(String(sql), String(tableSql)))
      .map(({ root }) => Number(root)),
  );

/** Whether a conflict on one of `roots` deletes a row without storing one, unlike an upsert. */
const replacesOnConflict = (
  program: readonly Instruction[],
  roots: ReadonlySet<number>,
): boolean => {
  const opened = program.filter(({ opcode }) => opcode === 'OpenWrite');
  const writeCursors = new Set(opened.map(({ p1 }) => p1));
  const cursors = new Set(opened.filter(({ p2 }) => roots.has(p2)).map(({ p1 }) => p1));
  return program.some(({ opcode, p1, p2 }, at) => {
    if (opcode !== 'NoConflict' || !cursors.has(p1)) return false;
    const opcodes = new Set(
      program
        .slice(at, p2)
        .flatMap((instruction) => (writeCursors.has(instruction.p1) ? [instruction.opcode] : [])),
    );
    return opcodes.has('Delete') && !opcodes.has('Insert') && !opcodes.has('IdxInsert');
  });
};

/** Refuses a program that resolves conflicts on the indexes in `roots` by REPLACE. */
export const refuseComputedReplace = (
  code: readonly Instruction[],
  roots: ReadonlySet<number>,
): Refusal | undefined =>
  roots.size > 0 && programsOf(code).some((program) => replacesOnConflict(program, roots))
    ? {
        reason:
          'REPLACE would use a partial UNIQUE index with a computed WHERE clause: SQLite could damage the table',
        hint: 'use ON CONFLICT DO UPDATE, or an index whose WHERE only compares ordinary columns',
      }
    : undefined;
