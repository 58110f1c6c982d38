// Reads SQL text once before any of it runs. That finds truncated input, and decides whether the
// text can be one ordinary write request or must run on a private copy of the database.
import { openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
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

/** @throws CodedError `bad_request` for a truncated script */
export const planScript = (
  statements: Iterable<ScriptStatement>,
  limits?: RequestLimits,
): ScriptPlan => scanScript(statements, isIncomplete, limits);
