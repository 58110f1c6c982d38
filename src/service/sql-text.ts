// What a stream must know about SQL text: where its statements end, and which of them act on the
// stream instead of the database. This only routes statements. The authorizer still checks each.

import { parametersMax, statementsMax } from '#base/limits.ts';
import { Pace, type Sliced } from '#base/sliced.ts';
import { isPragmaOn, type Pragma, pragmaRuleOf } from '#db/sql/pragmas.ts';
import { classify } from '#db/sql/statement-class.ts';
import { endsStatement } from '#db/sql/statement-text.ts';
import { itemsOfToken, keywordOf, type Token, tokenFrom, tokensIn } from '#db/sql/tokenizer.ts';
import { isSetting } from '#db/sql/unused-state.ts';
import type { Concurrency, Value } from '#protocol/command.ts';

/**
 * One statement, classified by what a stream does with it. `savepoint` includes RELEASE and
 * ROLLBACK TO. `malformed` is a BEGIN, COMMIT or ROLLBACK with a syntax error.
 */
export type ClassifiedSql = {
  readonly text: string;
  /** The statements of a text that `joinStatements` built. */
  readonly parts?: readonly ClassifiedSql[];
  /** Set if it is a pragma that only sets something for the connection. */
  readonly sets?: Pragma | undefined;
} & (
  | { readonly kind: 'read' | 'write' | 'savepoint' | 'commit' | 'rollback' | 'malformed' }
  | { readonly kind: 'begin'; readonly readOnly: boolean; readonly concurrency?: Concurrency }
  /** A pragma whose value the stream keeps. `isOn` is undefined if the statement only reads it. */
  | { readonly kind: 'setting'; readonly name: string; readonly isOn: boolean | undefined }
);

/** A statement with the values of its parameters, by position. */
export interface BoundSql {
  readonly sql: ClassifiedSql;
  readonly args: readonly Value[];
}

/** About the size of a statement in a command. */
export const estimatedBytesOf = ({ sql, args }: BoundSql): number => {
  let size = sql.text.length;
  for (const value of args)
    size += typeof value === 'string' || value instanceof Uint8Array ? value.length : 1;
  return size;
};

/** Does nothing, and has an empty result. */
export const noOperation: ClassifiedSql = { kind: 'read', text: ';' };

/**
 * The most tokens that are kept of one statement. A bulk INSERT has millions, which would fill the
 * memory, and say nothing about its kind.
 */
const tokensMax = 20_000;

/**
 * Tokens are cut to this length for classifying, which would otherwise copy a name of megabytes
 * without a pause. No keyword or name of a pragma is nearly this long.
 */
const tokenLengthMax = 256;

/** Group 1 is set for a read. */
const commonVerb = /^\s*(?:(select)|insert|update|delete)\s/i;

/**
 * Splits a text into its statements, without their semicolons and without empty ones. It stops
 * after one more than `statementsMax`, which is enough for the caller to refuse the text.
 */
export function* splitSql(text: string): Sliced<readonly ClassifiedSql[]> {
  // Most texts are one ordinary statement, whose first word decides. They need no tokenizing.
  const common = text.includes(';') ? null : commonVerb.exec(text);
  if (common !== null) return [{ kind: common[1] === undefined ? 'write' : 'read', text }];
  const statements: ClassifiedSql[] = [];
  let tokens: Token[] = [];
  const pace = new Pace();
  for (const token of tokensIn(text)) {
    if (pace.isDue(itemsOfToken(token))) yield;
    // Drop the third token from the end: a trigger ends with `; END ;`, so the last two are needed.
    if (tokens.length === tokensMax) tokens.splice(-3, 1);
    tokens.push(token);
    if (!endsStatement(text, tokens, 0, tokens.length - 1)) continue;
    const isOnlySemicolon = tokens.length === 1;
    if (!isOnlySemicolon) statements.push(classifyStatement(text, tokens.slice(0, -1)));
    tokens = [];
    if (statements.length > statementsMax) break;
  }
  if (tokens.length > 0) statements.push(classifyStatement(text, tokens));
  return statements;
}

/** Makes one write of several statements, which then share a log entry and a connection. */
export const joinStatements = (parts: readonly ClassifiedSql[]): ClassifiedSql => ({
  kind: 'write',
  text: parts.map(({ text }) => text).join(';\n'),
  parts,
});

/** Whether it begins or ends a transaction or a savepoint. */
export const isTransactionControl = ({ kind }: ClassifiedSql): boolean =>
  kind === 'begin' || kind === 'commit' || kind === 'rollback' || kind === 'savepoint';

/** The value that a statement gives `PRAGMA foreign_keys`, if it does. */
export const keysSetBy = (sql: ClassifiedSql | undefined): boolean | undefined =>
  sql?.kind === 'setting' && sql.name === 'foreign_keys' ? sql.isOn : undefined;

/** The first keyword of a statement, in upper case. */
export const firstKeyword = ({ text }: ClassifiedSql): string =>
  keywordOf(text, tokenFrom(text, 0));

/**
 * The names of the parameters with their prefixes, as sqlite3_bind_parameter_name() returns them.
 * Parameter 1 is at index 0. A plain `?`, and a number that the statement skips, have null.
 */
export function* parameterNames({
  text,
  kind: statementKind,
}: ClassifiedSql): Sliced<readonly (string | null)[]> {
  if (statementKind !== 'read' && statementKind !== 'write') return [];
  // A text as short as `SELECT ?30000` would otherwise make a list of that length. Lowering the
  // number harms no valid statement, because the authorizer refuses such sparse numbering.
  const numberMax = Math.min(text.length + 256, parametersMax);
  const names: (string | null)[] = [];
  const seen = new Set<string>();
  const pace = new Pace();
  for (const token of tokensIn(text)) {
    if (pace.isDue(itemsOfToken(token))) yield;
    const { kind, start, end } = token;
    if (kind !== 'parameter' || names.length > parametersMax) continue;
    const name = text.slice(start, end);
    if (name === '?') names.push(null);
    else if (name.startsWith('?')) {
      const number = Math.max(1, Math.min(Number(name.slice(1)), numberMax));
      while (names.length < number) names.push(null);
      names[number - 1] ??= name;
    } else if (!seen.has(name)) names.push(name);
    seen.add(name);
  }
  return names;
}

const classifyStatement = (script: string, scriptTokens: readonly Token[]): ClassifiedSql => {
  const offset = scriptTokens[0]?.start ?? 0;
  const text = script.slice(offset, scriptTokens.at(-1)?.end);
  const tokens = scriptTokens.map(({ kind, start, end }) => ({
    kind,
    start: start - offset,
    end: Math.min(end, start + tokenLengthMax) - offset,
  }));
  const { access, verb, pragma, explained } = classify(text, tokens);
  const sets = pragma !== undefined && isSetting(pragma) ? pragma : undefined;
  if (pragma !== undefined && !explained && pragmaRuleOf(pragma.name)?.withArgument === 'request') {
    const { name, argument } = pragma;
    const isOn = argument === undefined ? undefined : isPragmaOn(argument);
    return { kind: 'setting', text, name, isOn, sets };
  }
  if (sets !== undefined) return { kind: 'read', text, sets };
  if (access === 'connection') return transactionControlOf(text, tokens);
  if (access === 'unknown') {
    // It will fail, and a reader can report that without a wait for the writer. But if tokens were
    // dropped, it may be a valid write whose verb follows a long WITH clause.
    const hasAllTokens = tokens.length < tokensMax - 1;
    return { kind: hasAllTokens ? 'read' : 'write', text };
  }
  // VACUUM changes no data, but sent as a query it would do nothing.
  return { kind: access === 'read' && verb !== 'VACUUM' ? 'read' : 'write', text };
};

/**
 * The stream carries out BEGIN, COMMIT and ROLLBACK without sending their text to SQLite, so their
 * syntax has to be checked here. READONLY is libSQL's extension, and CONCURRENT is ours. SQLite
 * ignores a name after TRANSACTION.
 */
const beginSyntax =
  /^BEGIN(?: DEFERRED| IMMEDIATE| EXCLUSIVE| READONLY| CONCURRENT(?: IMMEDIATE)?)?(?: TRANSACTION(?: \S*)?)?$/;
const endSyntax = /^(?:COMMIT|END|ROLLBACK)(?: TRANSACTION(?: \S*)?)?$/;

const transactionControlOf = (text: string, tokens: readonly Token[]): ClassifiedSql => {
  const keywords = tokens.map((token) => keywordOf(text, token));
  const [verb] = keywords;
  if (
    verb === 'SAVEPOINT' ||
    verb === 'RELEASE' ||
    (verb === 'ROLLBACK' && keywords.includes('TO'))
  ) {
    return { kind: 'savepoint', text };
  }
  const phrase = keywords.join(' ');
  if (beginSyntax.test(phrase)) {
    if (keywords[1] !== 'CONCURRENT')
      return { kind: 'begin', text, readOnly: keywords.includes('READONLY') };
    // A script that runs as one write passes this text to SQLite, and is atomic anyway.
    const concurrency = keywords[2] === 'IMMEDIATE' ? 'held' : 'replayed';
    return { kind: 'begin', text: 'BEGIN', readOnly: false, concurrency };
  }
  if (!endSyntax.test(phrase)) return { kind: 'malformed', text };
  return { kind: verb === 'ROLLBACK' ? 'rollback' : 'commit', text };
};
