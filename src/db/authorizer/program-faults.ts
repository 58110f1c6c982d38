// Finds statements whose bytecode would make replicas differ, or make SQLite misplace rows within a
// table's b-tree. Such pages stop every writer, and fail snapshots and backups. A fault that can
// only leave an index entry stale is not looked for: REINDEX repairs that.

import { definitionsOf, generatedColumnsOf } from '#db/sql/generated-columns.ts';
import { rowidNames } from '#db/sql/names.ts';
import type { Refusal } from '#db/sql/statement-class.ts';
import { keywordOf, nameOf, type Token, type TokenKind, tokensOf } from '#db/sql/tokenizer.ts';
import { type Instruction, programsOf } from '#db/sqlite/explain.ts';

type Program = readonly Instruction[];

/** OPFLAG_ISUPDATE, OPFLAG_USESEEKRESULT and OPFLAG_ISNOOP. */
const [updateFlag, seekResultFlag, noOpFlag] = [0x04, 0x10, 0x40];

const deletes = ({ opcode, p2 }: Instruction): boolean =>
  opcode === 'Delete' && (p2 & noOpFlag) === 0;
const inserts =
  (flags: number) =>
  ({ opcode, p5 }: Instruction): boolean =>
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
const insertsWithoutRowid = ({ opcode, p5 }: Instruction): boolean =>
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
  // INSERT INTO t(a) VALUES (1), (3) ON CONFLICT DO UPDATE ..., where the trigger deletes row 1.
  // The rowid of row 3 is allocated on a cursor that the trigger has invalidated.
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
  // A trigger runs REPLACE INTO t, whose ON DELETE action leads to an INSERT INTO t. The new row is
  // then stored at the position that was found before that INSERT.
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
  // UPDATE OR REPLACE t deletes the row's own parent, whose ON DELETE action updates the row. That
  // can leave an entry without its row in any partial index; see `refuseComputedReplace`.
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
  for (const { opcode, p1, p2, p3, p4, p5 } of code) {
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

/** A plain condition joins comparisons of columns and literals with these. */
const connectives = /^(?:WHERE|AND|OR|NOT|IS|ISNULL|NOTNULL|BETWEEN|IN|[<>=!])$/;
const computations = /^(?:CAST|CASE|LIKE|GLOB|MATCH|REGEXP)$/;
const literalKinds: readonly (TokenKind | undefined)[] = ['string', 'number', 'blob'];

/** Names whose value may differ between the writing and the reading of a row. */
const unstableColumns = (tableSql: string): ReadonlySet<string> => {
  // A large integer default is rounded only when DROP COLUMN rewrites the rows.
  const realDefaults = definitionsOf(tokensOf(tableSql)).filter((tokens) =>
    /(?:real|floa|doub).*default/is.test(tableSql.slice(tokens[0]?.end, tokens.at(-1)?.end)),
  );
  return new Set([
    // A column that is added may take a name of the rowid.
    ...rowidNames,
    ...generatedColumnsOf(tableSql).map(({ name }) => name),
    ...realDefaults.map(([name]) => nameOf(tableSql, name)),
  ]);
};

/** Whether the WHERE clause of an index does more than compare stable columns and literals. */
const hasComputedCondition = (sql: string, tableSql: string): boolean => {
  const tokens = tokensOf(sql);
  const textAt = (at: number): string =>
    sql.slice(tokens[at]?.start, tokens[at]?.end).toUpperCase();
  const kindAt = (at: number): TokenKind | undefined => tokens[at]?.kind;
  const isLiteral = (at: number): boolean => literalKinds.includes(kindAt(at));
  const isSign = (at: number): boolean =>
    textAt(at) === '-' &&
    isLiteral(at + 1) &&
    (connectives.test(textAt(at - 1)) || kindAt(at - 1) === 'open' || kindAt(at - 1) === 'comma');
  const isLiteralList = (open: number): boolean => {
    let at = open + 1;
    while (isLiteral(at) || isSign(at) || kindAt(at) === 'comma') at += 1;
    return kindAt(open) === 'open' && kindAt(at) === 'close';
  };
  const unstable = unstableColumns(tableSql);
  const isPlain = (token: Token, at: number): boolean => {
    if (textAt(at) === 'IN') return isLiteralList(at + 1);
    // Each character of an operator is a token.
    if (/^(?:<<|>>)$/.test(textAt(at) + textAt(at + 1))) return false;
    if (connectives.test(textAt(at))) return true;
    if (token.kind === 'word' || token.kind === 'name') {
      const isCall = kindAt(at + 1) === 'open';
      return !isCall && !computations.test(textAt(at)) && !unstable.has(nameOf(sql, token));
    }
    // After a dot, SQLite takes a string for the name of a column.
    if (isLiteral(at)) return kindAt(at - 1) !== 'dot';
    return isSign(at) || ['open', 'close', 'comma', 'dot'].includes(token.kind);
  };
  const where = tokens.findIndex((token) => keywordOf(sql, token) === 'WHERE');
  return where >= 0 && tokens.some((token, at) => at > where && !isPlain(token, at));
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
