// Turns long SQL text into one atomic write request. Literals become parameters, so that the
// cluster authorizes and prepares a few texts, however many rows there are. The request is
// authorized like any other, so no permission depends on this module.

import { loadRequestBytesMax, loadRequestStatementsMax, parametersMax } from '#base/limits.ts';
import { literalsOf, parameterize } from '#db/sql/parameterize.ts';
import { parseUserText } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, type Token, tokensOf } from '#db/sql/tokenizer.ts';
import { type Engine, type EngineStatement, openEngine } from '#db/sqlite/connection.ts';
import type { WritePlan } from '#protocol/backend.ts';
import type { Statement, Value } from '#protocol/command.ts';
import { encodeStatements } from '#protocol/statement-codec.ts';
import { leadingKeywords, leadingTokens, type ScriptStatement } from './read-script.ts';
import { mustRun } from './run-script.ts';
import { classifyStatement, isPlainControl, type ScriptAction } from './scan-script.ts';

export interface WriteOptions {
  /** See `ScriptPlan`. */
  readonly isDump: boolean;
  /** Those of the database's indexes; see `parameterize`. */
  readonly indexLiterals: readonly string[];
  /** The parameters for which an API server has memory. */
  readonly valuesMax: number;
}

/** A blob is an object of its own, and takes the memory of this many other values. */
const blobWeight = 4;

/** SQLite creates sqlite_sequence with the first such table. */
const createCounters = [
  'CREATE TABLE "stockade counters"(id INTEGER PRIMARY KEY AUTOINCREMENT)',
  'DROP TABLE "stockade counters"',
];

/**
 * Plans a script for which `ScriptPlan.fitsEntry` holds. Undefined if its request would take too
 * much memory.
 *
 * @throws CodedError `statement_refused`, with the line
 */
export const planWrite = (
  script: readonly ScriptStatement[],
  { isDump, indexLiterals, valuesMax }: WriteOptions,
): WritePlan | undefined => {
  using engine = openEngine(':memory:', { readonly: false });
  const rows = new RowParameters(engine);
  const literals = new Set([...indexLiterals, ...script.flatMap(literalsIfIndex)]);
  const parts = new Parts();
  const texts = new Set<string>();
  const lines: number[] = [];
  let lastChange = 0;
  let characters = 0;
  let weight = 0;
  for (const { text: original, line } of effectiveStatements(script, isDump)) {
    const { text = original, values = [] } = needsLiterals(original)
      ? {}
      : (rows.parameterize(original) ?? parameterize(original, literals) ?? {});
    if (!texts.has(text)) characters += text.length;
    texts.add(text);
    for (const value of values) weight += value instanceof Uint8Array ? blobWeight : 1;
    // Readers and writers hold tokens and a program for each distinct text.
    if (characters > loadRequestBytesMax || texts.size > loadRequestStatementsMax) return undefined;
    if (weight > valuesMax) return undefined;
    if (/^(?:INSERT|REPLACE|UPDATE|DELETE|WITH)\b/i.test(text)) lastChange = lines.length;
    parts.add(text, values);
    lines.push(line);
  }
  // A blank statement cannot fail, so its result shows that all others have run.
  parts.add(' ', []);
  return { kind: 'write', parts: parts.finish(), lines, lastChange };
};

/** Statements and values in one part. */
const partItemsMax = 4096;

/** Encodes statements as they come. Until then they take many times the memory of their text. */
class Parts {
  readonly #encoded: Uint8Array[] = [];
  readonly #indexes = new Map<string, number>();
  #statements: Statement[] = [];
  #items = 0;

  add(text: string, positional: readonly Value[]): void {
    if (this.#items >= partItemsMax) this.finish();
    const index = this.#indexes.get(text) ?? this.#indexes.size;
    this.#indexes.set(text, index);
    this.#statements.push({ text: index, positional, named: [] });
    this.#items += 1 + positional.length;
  }

  /** Ends the current part, and returns all. */
  finish(): readonly Uint8Array[] {
    const texts = [...this.#indexes.keys()];
    this.#encoded.push(encodeStatements({ texts, statements: this.#statements }));
    this.#indexes.clear();
    this.#statements = [];
    this.#items = 0;
    return this.#encoded;
  }
}

/** The authorizer reads the literals of `INSERT INTO f(f, rank)`, which configures FTS5. */
const needsLiterals = (text: string): boolean => {
  if (!/\brank\b/i.test(text)) return false;
  const tokens = leadingTokens(text, 16);
  const head = tokens.slice(0, tokens.findIndex(({ kind }) => kind === 'close') + 1);
  const names = head.map((token) => nameOf(text, token)).filter((name) => name !== '');
  return names.includes('rank') && new Set(names).size < names.length;
};

const literalsIfIndex = ({ text }: ScriptStatement): readonly string[] =>
  /^CREATE/i.test(text) && /\bINDEX\b/.test(leadingKeywords(text, 3)) ? literalsOf(text) : [];

/** The statements with which a request does what `runScript` does on a copy of the database. */
function* effectiveStatements(
  script: readonly ScriptStatement[],
  isDump: boolean,
): Generator<Pick<ScriptStatement, 'text' | 'line'>> {
  let isInTransaction = false;
  let hasCounters = false;
  /** The authorizer refuses a `PRAGMA foreign_keys=OFF` that no write follows. */
  let keysPragma: ScriptStatement | undefined;
  for (const statement of withJoinedTransactions(script)) {
    const { text, line } = statement;
    const action = classifyStatement(text);
    if (!hasEffect(statement, action, isDump)) continue;
    if (/^PRAGMA/i.test(text) && isKeysPragma(text)) {
      // SQLite ignores it within a transaction.
      if (!isInTransaction) keysPragma = statement;
      continue;
    }
    if (keysPragma !== undefined && !/^(?:PRAGMA|SELECT|VALUES)\b/i.test(text)) {
      yield keysPragma;
      keysPragma = undefined;
    }
    if (action.kind === 'begin') isInTransaction = true;
    if (action.kind === 'commit' || action.kind === 'rollback') isInTransaction = false;
    if (action.kind === 'create-table') hasCounters ||= /\bAUTOINCREMENT\b/i.test(text);
    if (action.kind !== 'set-counter') {
      yield statement;
      continue;
    }
    if (!hasCounters) yield* createCounters.map((sql) => ({ text: sql, line }));
    hasCounters = true;
    yield { text: action.sql, line };
  }
}

/**
 * Drops each `COMMIT; BEGIN`, after which the authorizer would examine every text again. The write
 * is atomic anyway, so only a ROLLBACK or a savepoint could tell.
 */
const withJoinedTransactions = (script: readonly ScriptStatement[]): readonly ScriptStatement[] => {
  if (script.some(({ text }) => /^(?:ROLLBACK|SAVEPOINT)\b/i.test(text))) return script;
  const isPair = (at: number): boolean => {
    const [commit = '', begin = ''] = [script[at]?.text, script[at + 1]?.text];
    const startsAlike = /^(?:COMMIT|END)/i.test(commit) && /^BEGIN/i.test(begin);
    return startsAlike && isPlainControl(commit) && isPlainControl(begin);
  };
  return script.filter((_statement, at) => !isPair(at) && !isPair(at - 1));
};

const isKeysPragma = (text: string): boolean =>
  parseUserText(text).statements[0]?.pragma?.name === 'foreign_keys';

const hasEffect = (
  { text, line }: ScriptStatement,
  action: ScriptAction,
  isDump: boolean,
): boolean => {
  if (action.kind === 'other') return mustRun(text, action.verb, line) || action.verb === 'VACUUM';
  return action.kind !== 'skip' && !(isDump && action.kind === 'clear-counters');
};

/** Bounds the memory of one statement's tokens. */
const tokensMax = 8 * parametersMax;

const decimalPattern = /^[\d.]+(?:e[+-]?\d+)?$/i;

/**
 * Replaces the values of `INSERT ... VALUES`. No query plan depends on them, so unlike
 * `parameterize` this also replaces NULL, zero and long numbers, in which a dump's rows differ.
 */
class RowParameters {
  /** SQLite rounds long numbers in its own way. */
  readonly #toReal: EngineStatement;

  constructor(engine: Engine) {
    this.#toReal = engine.prepare('SELECT CAST(? AS REAL)');
  }

  /** Undefined for any other statement, and for one with a query or too many values. */
  parameterize(text: string): { text: string; values: readonly Value[] } | undefined {
    if (!/^(?:INSERT|REPLACE)\b/i.test(text)) return undefined;
    const tokens = tokensOf(text, tokensMax);
    const start = tokens.findIndex((token) => keywordOf(text, token) === 'VALUES');
    if (start < 0 || tokens.length === tokensMax || !isPlainInsert(text, tokens)) return undefined;
    const values: Value[] = [];
    const parts: string[] = [];
    let copied = 0;
    let depth = 0;
    for (let at = start + 1, token = tokens[at]; token !== undefined; token = tokens[++at]) {
      if (token.kind === 'open') depth += 1;
      if (token.kind === 'close') depth -= 1;
      // An upsert or RETURNING follows the rows.
      if (depth === 0 && token.kind === 'word') break;
      const isNegative = token.kind === 'number' && text[tokens[at - 1]?.start ?? 0] === '-';
      const first = isNegative ? at - 1 : at;
      const [before, after] = [tokens[first - 1]?.kind, tokens[at + 1]?.kind];
      const startsItem = before === 'open' || before === 'comma';
      const isColumn = depth === 1 && startsItem && (after === 'close' || after === 'comma');
      // Dumps write text with control characters as an expression.
      const isOperand = depth > 0 && (startsItem || before === 'operator') && after !== 'number';
      const isData = isOperand && (token.kind === 'string' || token.kind === 'blob');
      const value = isColumn || isData ? this.#valueOf(text, token, isNegative) : undefined;
      if (value === undefined) continue;
      values.push(value);
      parts.push(text.slice(copied, tokens[first]?.start));
      copied = token.end;
    }
    if (values.length > parametersMax) return undefined;
    return { text: [...parts, text.slice(copied)].join('?'), values };
  }

  #valueOf(text: string, { kind, start, end }: Token, isNegative: boolean): Value | undefined {
    const raw = text.slice(start, end);
    if (kind === 'string') return raw.slice(1, -1).replaceAll("''", "'");
    if (kind === 'blob') return Buffer.from(raw.slice(2, -1), 'hex');
    if (kind === 'word') return /^NULL$/i.test(raw) ? null : undefined;
    // No column is in scope, so this can only be a string.
    if (raw.startsWith('"')) return raw.slice(1, -1).replaceAll('""', '"');
    if (kind !== 'number' || !decimalPattern.test(raw)) return undefined;
    if (/^\d+$/.test(raw)) {
      const integer = isNegative ? -BigInt(raw) : BigInt(raw);
      return BigInt.asIntN(64, integer) === integer ? integer : undefined;
    }
    const real = Number(this.#toReal.all({ anonymous: [raw] }, false)[0]?.[0]);
    return isNegative ? -real : real;
  }
}

const isPlainInsert = (text: string, tokens: readonly Token[]): boolean =>
  tokens.every(
    (token) =>
      token.kind !== 'parameter' &&
      token.kind !== 'illegal' &&
      !/^(?:SELECT|WITH)$/.test(keywordOf(text, token)),
  );
