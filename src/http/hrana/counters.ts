// Carries last_insert_rowid(), changes() and total_changes() from one statement of a stream to the
// next. Outside a transaction each statement runs on a fresh connection, where a script would
// silently store 0 as a row's parent. The stream's values are therefore written into the SQL before
// it is authorized.

import { Pace, type Sliced } from '#base/sliced.ts';
import {
  headTokensMax,
  isDataHead,
  makesCalls,
  streamMarker,
  type Written,
} from '#db/sql/counter-calls.ts';
import { itemsOfToken, nameOf, tokenFrom, tokensIn, tokensOf } from '#db/sql/tokenizer.ts';
import { type ClassifiedSql, firstKeyword, joinStatements } from '#service/sql-text.ts';
import { Failure } from './messages.ts';
import type { Output } from './results.ts';

/**
 * The values of last_insert_rowid(), changes() and total_changes(). They are decimal strings,
 * because they travel as JSON, whose parser would round an integer of 64 bits.
 */
export interface StreamCounters {
  readonly rowid: string;
  readonly changes: string;
  readonly total: string;
}

export const initialCounters: StreamCounters = { rowid: '0', changes: '0', total: '0' };

/**
 * A counter of `'0'` has no value yet. This one is 0 after a write, as in `UPDATE ... WHERE 0`. It
 * needs no field of its own, so the format of a baton is unchanged.
 */
const knownZero = '00';

const mentionsCounter = /last_insert_rowid|changes/i;
/** Matches what `replacementOf` returns. The original call is in group 1 or 2. */
const replacedCall =
  /iif\(\/\*stream\*\/(?:0|last_insert_rowid\(\)),([^,]{1,64}),-?\d+\)|\(\/\*stream\*\/([^+]{1,64})\+\d+\)/g;

/**
 * Which value changes() has: the stream's, or the connection's own. The stream's is out of date as
 * soon as an earlier statement on the same connection has written.
 */
export type ChangesSource = 'stream' | 'connection';

/**
 * Returns the text of `sql`, with the calls of the three functions replaced where the connection
 * would give the wrong value.
 *
 * @param counters `total` must be from before the connection's first statement. The connection adds
 *   its own changes, which would otherwise count twice.
 */
export function* withCounters(
  sql: ClassifiedSql,
  counters: StreamCounters,
  changesFrom: ChangesSource,
): Sliced<string> {
  const { text, parts } = sql;
  if (!mentionsCounter.test(text)) return text;
  const pace = new Pace();
  if (parts !== undefined) {
    const replaced: ClassifiedSql[] = [];
    let source = changesFrom;
    for (const part of parts) {
      replaced.push({ ...part, text: yield* withCounters(part, counters, source) });
      if (mayChangeRows(part)) source = 'connection';
      if (pace.isDue(part.text.length)) yield;
    }
    return joinStatements(replaced).text;
  }
  // A trigger, view or default would keep the stream's present value in the schema for good.
  if (!makesCalls(text, tokensOf(text, headTokensMax))) return text;
  // The pieces are joined at each pause. Kept until the end, a million would take 200 MB.
  const slices: string[] = [];
  const pieces: string[] = [];
  let copiedLength = 0;
  for (const token of tokensIn(text)) {
    if (pace.isDue(itemsOfToken(token))) {
      slices.push(pieces.splice(0).join(''));
      yield;
    }
    const name = token.kind === 'word' || token.kind === 'name' ? nameOf(text, token) : '';
    if (!needsReplacement(name, counters, changesFrom)) continue;
    const open = tokenFrom(text, token.end);
    const close = open?.kind === 'open' ? tokenFrom(text, open.end) : undefined;
    // Without `()` it is not a call, but for example a column named `changes`.
    if (close?.kind !== 'close') continue;
    const call = text.slice(token.start, close.end);
    pieces.push(text.slice(copiedLength, token.start), replacementOf(name, call, counters));
    copiedLength = close.end;
  }
  return [...slices, ...pieces, text.slice(copiedLength)].join('');
}

/** A connection's counters start at 0, so they are right as long as the stream's are 0 too. */
const needsReplacement = (
  name: string,
  counters: StreamCounters,
  changesFrom: ChangesSource,
): boolean => {
  if (name === 'last_insert_rowid') return counters.rowid !== '0';
  if (name === 'total_changes') return counters.total !== '0';
  return name === 'changes' && changesFrom === 'stream';
};

/**
 * Each expression contains a marker and the call as the client spelled it, even where that is never
 * evaluated. `withOriginalColumnNames` needs both.
 */
const replacementOf = (name: string, call: string, counters: StreamCounters): string => {
  // Once the connection has inserted a row, its own rowid is the later one.
  if (name === 'last_insert_rowid')
    return `iif(${streamMarker}last_insert_rowid(),${call},${counters.rowid})`;
  if (name === 'total_changes') return `(${streamMarker}${call}+${counters.total})`;
  return `iif(${streamMarker}0,${call},${counters.changes})`;
};

/**
 * Undoes `withCounters` in the JSON of a result's columns. SQLite names a column after its
 * expression, so a client would otherwise not find `row['changes()']`.
 */
export const withOriginalColumnNames = (cols: string): string => cols.replace(replacedCall, '$1$2');

/** Whether a statement is a single query or change of rows. */
export const isDataStatement = (sql: ClassifiedSql): boolean =>
  sql.parts === undefined && isDataHead(sql.text, tokensOf(sql.text, 1));

/** Whether a statement, or a part of a script, sets changes(). */
export const mayChangeRows = (sql: ClassifiedSql): boolean =>
  sql.kind === 'write' && (sql.parts?.some(mayChangeRows) ?? isDataStatement(sql));

/** After WITH, this may also find the function replace(), which does little harm. */
const mayInsert = (sql: ClassifiedSql): boolean => {
  if (sql.parts !== undefined) return sql.parts.some(mayInsert);
  const verb = firstKeyword(sql);
  return /\b(?:INSERT|REPLACE)\b/i.test(verb === 'WITH' && sql.kind === 'write' ? sql.text : verb);
};

/** Which of its counters a stream has a value for. */
export const writtenOf = ({ rowid, changes, total }: StreamCounters): Written => {
  if (rowid !== '0') return 'insert';
  return changes === '0' && total === '0' ? 'none' : 'change';
};

/** The counters after a statement has run. */
export const countersAfter = (
  before: StreamCounters,
  sql: ClassifiedSql,
  result: Output,
): StreamCounters => {
  if (!mayChangeRows(sql)) return before;
  const counts = result instanceof Failure ? undefined : result.counts;
  const changes = counts?.affected_row_count ?? 0;
  const total = String(BigInt(before.total) + BigInt(changes));
  const reported = counts?.last_insert_rowid;
  return {
    rowid: reported === '0' ? knownZero : (reported ?? rowidWithoutReport(before, sql, result)),
    changes: total === '0' ? knownZero : String(changes),
    total,
  };
};

/** Also matches a few statements with one row, such as those with a subquery. */
const severalRows = /\b(?:SELECT|UNION)\b|\)\s*(?:--|\/\*|,\s*[-(/])/i;

/**
 * An error does not say whether it came from a trigger's RAISE(FAIL), or from a table's
 * ON CONFLICT FAIL, which keeps the rows before the one that fails.
 */
const mayHaveKeptRows = ({ text }: ClassifiedSql, failure: Failure): boolean =>
  failure.code === 'RESPONSE_TOO_LARGE' ||
  failure.extended_code === 'SQLITE_CONSTRAINT_TRIGGER' ||
  (failure.code === 'SQLITE_CONSTRAINT' && (/\bOR\s+FAIL\b/i.test(text) || severalRows.test(text)));

const rowidWithoutReport = ({ rowid }: StreamCounters, sql: ClassifiedSql, result: Output) => {
  if (!mayInsert(sql)) return rowid;
  // A script, or a write that has failed, may have inserted rows without reporting a rowid. The
  // previous rowid would then name the wrong row, so the stream has none.
  const isFailure = result instanceof Failure;
  if (sql.parts !== undefined || (isFailure && mayHaveKeptRows(sql, result))) return '0';
  return rowid === '0' && !isFailure ? knownZero : rowid;
};
