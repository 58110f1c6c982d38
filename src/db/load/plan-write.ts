// Turns SQL text into one atomic write request. Literals become parameters, so that the
// cluster authorizes and prepares a few texts, however many rows there are. The request is
// authorized like any other, so no permission depends on this module.

import {
  commandStatementsMax,
  loadRequestBytesMax,
  loadRequestStatementsMax,
  parametersMax,
} from '#base/limits.ts';
import { indexLiteralsOf } from '#db/authorizer/authorizer.ts';
import { literalsOf, parameterize } from '#db/sql/parameterize.ts';
import { parseUserText } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, type Token, tokensOf } from '#db/sql/tokenizer.ts';
import {
  type Engine,
  type EngineStatement,
  openEngine,
  sqlErrorFrom,
} from '#db/sqlite/connection.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';
import type { WritePlan } from '#protocol/backend.ts';
import type { Statement, Value } from '#protocol/command.ts';
import { encodeStatements } from '#protocol/statement-codec.ts';
import { interpretScript, type ScriptContext } from './interpret-script.ts';
import { leadingKeywords, leadingTokens, type ScriptStatement } from './read-script.ts';

export interface WriteOptions extends ScriptContext {
  /** The schema of the database. */
  readonly objects: readonly SchemaObject[];
  /** The parameters for which an API server has memory. */
  readonly valuesMax: number;
}

/** A blob is an object of its own, and takes the memory of this many other values. */
const blobWeight = 4;

/** Fails if a deferred foreign key is violated, as the end of a transaction does in SQLite. */
const keyCheck = 'BEGIN;COMMIT';

/**
 * Plans a script for which `ScriptPlan.fitsEntry` holds. Undefined if its request would take too
 * much memory.
 *
 * @throws CodedError as `interpretScript` does
 */
export const planWrite = (
  script: readonly ScriptStatement[],
  options: WriteOptions,
): WritePlan | undefined => {
  const { objects, valuesMax } = options;
  using engine = openEngine(':memory:', { readonly: false });
  const rows = new RowParameters(engine);
  const literals = new Set([...indexLiteralsOf(objects), ...script.flatMap(literalsIfIndex)]);
  const parts = new Parts();
  const texts = new Set<string>();
  const withParameters = (original: string) => {
    const result = parameterize(original, literals);
    const isValid = result && (texts.has(result.text) || allowsParameters(engine, result.text));
    return isValid ? result : undefined;
  };
  const lines: number[] = [];
  let lastChange = 0;
  let characters = 0;
  let weight = 0;
  for (const { text: original, line } of statementsOfWrite(script, options)) {
    const { text = original, values = nullsFor(original) } = needsLiterals(original)
      ? {}
      : (rows.parameterize(original) ?? withParameters(original) ?? {});
    if (!texts.has(text)) characters += text.length;
    texts.add(text);
    for (const value of values) weight += value instanceof Uint8Array ? blobWeight : 1;
    // Readers and writers hold tokens and a program for each distinct text.
    if (characters > loadRequestBytesMax || texts.size > loadRequestStatementsMax) return undefined;
    if (weight > valuesMax || lines.length + 1 >= commandStatementsMax) return undefined;
    if (/^(?:INSERT|REPLACE|UPDATE|DELETE|WITH)\b/i.test(text)) lastChange = lines.length;
    parts.add(text, values);
    lines.push(line);
  }
  // The authorizer refuses a `PRAGMA foreign_keys=OFF` that nothing follows.
  parts.add(keyCheck, []);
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

/**
 * Whether a text is still valid after its literals have become parameters. `CAST(a AS VARCHAR(?))`
 * is not. The engine has no tables, so it finds only syntax errors. `likelihood()` also needs a
 * literal, but SQLite checks that later, so the function is recognized by its name.
 */
const allowsParameters = (engine: Engine, text: string): boolean => {
  if (/\blikelihood\b/i.test(text)) return false;
  try {
    engine.prepare(text);
    return true;
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined) throw thrown;
    return !error.message.endsWith('syntax error');
  }
};

const literalsIfIndex = ({ text }: ScriptStatement): readonly string[] =>
  /^CREATE/i.test(text) && /\bINDEX\b/.test(leadingKeywords(text, 3)) ? literalsOf(text) : [];

/** SQLite takes a parameter without a value for NULL, whereas a request fails. */
const nullsFor = (text: string): readonly Value[] =>
  /[?:@$]/.test(text) ? (parseUserText(text).statements[0]?.parameters.map(() => null) ?? []) : [];

/**
 * The statements to send for a script. The whole write is one transaction, so the script's own
 * BEGIN and COMMIT matter only as points at which deferred foreign keys are checked. They are
 * replaced by `keyCheck` where a key may be deferred, and otherwise dropped, because after each the
 * authorizer would examine every text again. A script with ROLLBACK or SAVEPOINT keeps them.
 */
function* statementsOfWrite(
  script: readonly ScriptStatement[],
  options: WriteOptions,
): Generator<Pick<ScriptStatement, 'text' | 'line'>> {
  const keepsTransactions = script.some(({ text }) => /^(?:ROLLBACK|SAVEPOINT)\b/i.test(text));
  const mayDefer =
    script.some(({ text }) => /^(?:CREATE|ALTER|PRAGMA)\b.*defer/is.test(text)) ||
    options.objects.some(({ sql }) => /deferred/i.test(sql));
  for (const { source, action, texts, before, after } of interpretScript(script, options)) {
    const { line } = source;
    const checks = mayDefer && before.foreignKeys === true ? [{ text: keyCheck, line }] : [];
    for (const text of texts) {
      if (keepsTransactions || (text !== 'BEGIN' && text !== 'COMMIT')) yield { text, line };
      else if (text === 'COMMIT') yield* checks;
    }
    const isAutocommit = after.levels.length === 0 && !after.isWrapped;
    if (isAutocommit && action.kind !== 'control' && action.kind !== 'skip') yield* checks;
  }
}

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
