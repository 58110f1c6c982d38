// Runs the inserts of a long script without a prepared statement for each. Those are finalized only
// by the event loop, so a script's would pile up until its end, at kilobytes each.

import { invariant } from '#base/invariant.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, type Token } from '#db/sql/tokenizer.ts';
import { type Engine, type EngineStatement, noBindings } from './connection.ts';

/** What a token in a row adds to the form. Undefined if it is no part of a plain literal. */
const formOfToken = (text: string, token: Token): string | undefined => {
  const { kind, start, end } = token;
  if (kind === 'open' || kind === 'close' || kind === 'comma') return text[start];
  if (kind === 'operator') return text.slice(start, end) === '-' ? '-' : undefined;
  // SQLite refuses a hexadecimal number that is too large.
  if (kind === 'number') return /x/i.test(text.slice(start, end)) ? undefined : 'n';
  if (kind === 'string') return 's';
  if (kind === 'blob') return 'b';
  return keywordOf(text, token) === 'NULL' ? '0' : undefined;
};

/**
 * The same for all statements that differ only in the literals of `INSERT ... VALUES`. If SQLite
 * can prepare one of them, it can prepare all. Undefined for any other statement.
 */
export const insertFormOf = (parsed: ParsedStatement): string | undefined => {
  const { text, tokens, verb, explained, parameters, returning } = parsed;
  if (verb !== 'INSERT' || explained || returning || parameters.length > 0) return undefined;
  const at = tokens.findIndex((token) => keywordOf(text, token) === 'VALUES');
  if (at < 0) return undefined;
  const rows = tokens.slice(at + 1).map((token) => formOfToken(text, token));
  return rows.includes(undefined) ? undefined : text.slice(0, tokens[at]?.end) + rows.join('');
};

const noRows = (): never => {
  invariant(false, 'an insert without RETURNING has no rows');
};

/** Returns a function that makes such an insert a statement, which is prepared only as it runs. */
export const directInserts = (engine: Engine): ((text: string) => EngineStatement) => {
  let counters: EngineStatement | undefined;
  return (text) => ({
    returnsRows: false,
    readonly: false,
    run: () => {
      counters ??= engine.prepare('SELECT changes(), last_insert_rowid()');
      engine.execute(text);
      const [changes, rowid] = counters.all(noBindings, true)[0] ?? [];
      invariant(typeof rowid === 'bigint', 'a rowid is an integer');
      return { changes: Number(changes), lastInsertRowid: rowid };
    },
    all: noRows,
    iterate: noRows,
    columns: noRows,
  });
};
