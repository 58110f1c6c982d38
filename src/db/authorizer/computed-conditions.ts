// SQLite has several faults by which an expression is one thing while a row is written and another
// once it is stored. Where that is the condition of a partial index, an entry outlives its row and
// nothing fails. A REPLACE that meets it puts its row in the wrong place: the table's own tree is
// damaged on all replicas. So none may rely on such a condition, whatever fault is yet to be found.
import type { Instruction } from '#db/sqlite/explain.ts';
import { programsOf } from '#db/sqlite/program-shape.ts';
import { generatedColumnsOf } from '#sql/generated-columns.ts';
import { rowidNames } from '#sql/names.ts';
import type { Refusal } from '#sql/statement-class.ts';
import { keywordOf, nameOf, type Token, tokensOf } from '#sql/tokenizer.ts';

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
