// Carries last_insert_rowid(), changes() and total_changes() from one statement of a stream to the
// next. Outside a transaction each statement runs on a fresh connection, where a script would
// silently store 0 as a row's parent. The stream's values are therefore written into the SQL before
// it is authorized.
import { Pace, type Sliced } from '#protocol/sliced.ts';
import { keywordOf, tokenFrom } from '#sql/tokenizer.ts';
import { Failure } from './messages.ts';
import type { Output } from './results.ts';
import { firstKeyword, itemsOfToken, joinStatements, type ClassifiedSql, tokensIn } from './sql-text.ts';

/** Decimal integers. */
export interface StreamCounters {
  readonly rowid: string;
  readonly changes: string;
  readonly total: string;
}

export const initialCounters: StreamCounters = { rowid: '0', changes: '0', total: '0' };

/** Excludes DDL: a call in a trigger, view or default is evaluated later. */
const dataVerbs = new Set(['SELECT', 'VALUES', 'WITH', 'INSERT', 'REPLACE', 'UPDATE', 'DELETE']);
/** The only DDL that evaluates its calls at once. */
const tableFromQuery = /^CREATE\s+(?:TEMP(?:ORARY)?\s+)?TABLE\s[^(]*?\bAS\b/i;
const mentionsCounter = /last_insert_rowid|changes/i;
const replacedCall =
  /iif\(\/\*stream\*\/(?:0|last_insert_rowid\(\)),([^,]{1,64}),-?\d+\)|\(\/\*stream\*\/([^+]{1,64})\+\d+\)/g;

/**
 * Returns the text to send. The rowid applies until the connection inserts a row itself.
 *
 * @param counters with the `total` from before the connection, which counts its own changes
 * @param isAlone no other statement shares the connection, so changes() is replaced too
 */
export function* withCounters(sql: ClassifiedSql, counters: StreamCounters, isAlone: boolean): Sliced<string> {
  const { text, parts } = sql;
  if (!mentionsCounter.test(text)) return text;
  const pace = new Pace();
  if (parts !== undefined) {
    const replaced: ClassifiedSql[] = [];
    for (const part of parts) {
      replaced.push({ ...part, text: yield* withCounters(part, counters, false) });
      if (pace.isDue(part.text.length)) yield;
    }
    return joinStatements(replaced).text;
  }
  if (!dataVerbs.has(firstKeyword(sql)) && !tableFromQuery.test(text)) return text;
  // Pieces are joined in each slice. A million of them would take 200 MB.
  const slices: string[] = [];
  const pieces: string[] = [];
  let copiedLength = 0;
  for (const token of tokensIn(text)) {
    if (pace.isDue(itemsOfToken(token))) {
      slices.push(pieces.splice(0).join(''));
      yield;
    }
    const name = keywordOf(text, token);
    const isRowid = name === 'LAST_INSERT_ROWID' && counters.rowid !== '0';
    const isTotal = name === 'TOTAL_CHANGES' && counters.total !== '0';
    if (!isRowid && !isTotal && !(name === 'CHANGES' && isAlone)) continue;
    const open = tokenFrom(text, token.end);
    const close = open?.kind === 'open' ? tokenFrom(text, open.end) : undefined;
    if (close?.kind !== 'close') continue;
    const call = text.slice(token.start, close.end);
    pieces.push(text.slice(copiedLength, token.start));
    if (isRowid) pieces.push(`iif(/*stream*/last_insert_rowid(),${call},${counters.rowid})`);
    else if (isTotal) pieces.push(`(/*stream*/${call}+${counters.total})`);
    else pieces.push(`iif(/*stream*/0,${call},${counters.changes})`);
    copiedLength = close.end;
  }
  return [...slices, ...pieces, text.slice(copiedLength)].join('');
}

/** SQLite names a column after its expression, which `withCounters` may have changed. */
export const withOriginalColumnNames = (cols: string): string => cols.replace(replacedCall, '$1$2');

/** The counters after a statement has run. */
export const countersAfter = (before: StreamCounters, sql: ClassifiedSql, result: Output): StreamCounters => {
  const isScript = sql.parts !== undefined;
  if (sql.kind !== 'write' || !(isScript || dataVerbs.has(firstKeyword(sql)))) return before;
  const isFailure = result instanceof Failure;
  // These may have inserted rows without reporting it, and an older rowid would name the wrong row.
  const isUnknown = isScript || (isFailure && result.code === 'RESPONSE_TOO_LARGE');
  const counts = isFailure ? undefined : result.counts;
  const changes = counts?.affected_row_count ?? 0;
  return {
    rowid: counts?.last_insert_rowid ?? (isUnknown ? '0' : before.rowid),
    changes: String(changes),
    total: String(BigInt(before.total) + BigInt(changes)),
  };
};
