// Reads SQL text once before any of it runs. That finds truncated input, and decides whether the
// text can be one ordinary write request or must run on a private copy of the database.
import { atOnce } from '#base/sliced.ts';
import { findUnsetCounter } from '#db/sql/counter-calls.ts';
import { openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { scriptError } from '#protocol/load-errors.ts';
import { leadingKeywords, type ScriptStatement } from './read-script.ts';
import { type RequestLimits, type ScriptPlan, scanScript } from './scan-script.ts';

/** Whether a statement stops in the middle of a token or a clause. */
const isIncomplete = (text: string): boolean => {
  if (text.startsWith('/*')) return true;
  // Some pragmas take effect while they are prepared.
  if (/^(?:PRAGMA|EXPLAIN)$/.test(leadingKeywords(text, 1))) return false;
  using engine = openEngine(':memory:', { readonly: false });
  try {
    engine.prepare(text);
    return false;
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined) throw thrown;
    return /^incomplete input|^unrecognized token|syntax error$/.test(error.message);
  }
};

/**
 * Reads the statements up to the first INSERT, after which both counters have a value.
 *
 * @throws CodedError `statement_refused` for an earlier call that has none
 */
export const requireCounters = (statements: Iterable<ScriptStatement>): void => {
  let line = 1;
  const texts = Iterator.from(statements).map((statement) => {
    ({ line } = statement);
    return statement.text;
  });
  const unset = atOnce(findUnsetCounter(texts, 'none'));
  if (unset !== undefined) throw scriptError(line, unset.message, 'statement_refused');
};

/** @throws CodedError `bad_request` for a truncated script */
export const planScript = (
  statements: Iterable<ScriptStatement>,
  limits?: RequestLimits,
): ScriptPlan => scanScript(statements, isIncomplete, limits);
