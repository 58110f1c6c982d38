// What a stream must know about SQL text: where its statements end, and which of them act on the
// stream instead of the database. This only routes statements. The authorizer still checks each.

import { parametersMax, statementsMax } from '#limits.ts';
import { Pace, type Sliced } from '#protocol/sliced.ts';
import { isPragmaOn, pragmaRuleOf } from '#sql/pragmas.ts';
import { classify } from '#sql/statement-class.ts';
import { endsStatement } from '#sql/statement-text.ts';
import { keywordOf, type Token, tokenFrom } from '#sql/tokenizer.ts';

/** One statement, by what a stream does with it. */
export type ClassifiedSql = {
  readonly text: string;
  /** The statements of a text that `joinStatements` built. */
  readonly parts?: readonly ClassifiedSql[];
} & (
  | { readonly kind: 'read' | 'write' | 'savepoint' | 'commit' | 'rollback' | 'malformed' }
  | { readonly kind: 'begin'; readonly readOnly: boolean }
  /** A pragma whose value the stream keeps. `isOn` is undefined if the statement only reads it. */
  | { readonly kind: 'setting'; readonly name: string; readonly isOn: boolean | undefined }
);

/** Does nothing, and has an empty result. */
export const noOperation: ClassifiedSql = { kind: 'read', text: ';' };

/** Tokens kept of one statement. A bulk INSERT has millions, which say nothing about its kind. */
const tokensMax = 20_000;

/** No keyword, and no name that changes the kind of a statement, is nearly this long. */
const tokenLengthMax = 256;

const commonVerb = /^\s*(?:(select)|insert|update|delete)\s/i;

/** Splits a text into its statements. It stops after one more than `statementsMax`. */
export function* splitSql(text: string): Sliced<readonly ClassifiedSql[]> {
  const common = text.includes(';') ? null : commonVerb.exec(text);
  if (common !== null) return [{ kind: common[1] === undefined ? 'write' : 'read', text }];
  const statements: ClassifiedSql[] = [];
  let tokens: Token[] = [];
  const pace = new Pace();
  for (const token of tokensIn(text)) {
    if (pace.isDue(itemsOfToken(token))) yield;
    // The last two tokens are needed to find the end of a trigger.
    if (tokens.length === tokensMax) tokens.splice(-3, 1);
    tokens.push(token);
    if (!endsStatement(text, tokens, 0, tokens.length - 1)) continue;
    if (tokens.length > 1) statements.push(classifyStatement(text, tokens.slice(0, -1)));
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

/** The first keyword of a statement, in upper case. */
export const firstKeyword = ({ text }: ClassifiedSql): string => keywordOf(text, tokenFrom(text, 0));

/** The names of the parameters, as sqlite3_bind_parameter_name() returns them. */
export function* parameterNames({
  text,
  kind: statementKind,
}: ClassifiedSql): Sliced<readonly (string | null)[]> {
  if (statementKind !== 'read' && statementKind !== 'write') return [];
  // The authorizer refuses sparser numbering, which would only cost memory here.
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

/** The work of finding a token, for a `Pace`. */
export const itemsOfToken = ({ start, end }: Token): number => 1 + ((end - start) >> 6);

/** The tokens of a text, one at a time. */
export function* tokensIn(text: string): Generator<Token> {
  for (let token = tokenFrom(text, 0); token !== undefined; token = tokenFrom(text, token.end)) {
    // As in SQLite, a comment that is not closed runs to the end of the text.
    if (token.kind !== 'illegal' || !text.startsWith('/*', token.start)) yield token;
  }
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
  if (pragma !== undefined && !explained && pragmaRuleOf(pragma.name)?.withArgument === 'request') {
    const { name, argument } = pragma;
    const isOn = argument === undefined ? undefined : isPragmaOn(argument);
    return { kind: 'setting', text, name, isOn };
  }
  if (access === 'connection') return transactionControlOf(text, tokens);
  // An unknown statement only fails, unless its verb was among the tokens that were dropped.
  const fails = access === 'unknown' && tokens.length < tokensMax - 1;
  return { kind: fails || (access === 'read' && verb !== 'VACUUM') ? 'read' : 'write', text };
};

/** READONLY is libSQL's extension. SQLite ignores a name after TRANSACTION. */
const beginSyntax =
  /^BEGIN(?: DEFERRED| IMMEDIATE| EXCLUSIVE| READONLY)?(?: TRANSACTION(?: \S*)?)?$/;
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
  if (beginSyntax.test(phrase))
    return { kind: 'begin', text, readOnly: keywords.includes('READONLY') };
  if (!endSyntax.test(phrase)) return { kind: 'malformed', text };
  return { kind: verb === 'ROLLBACK' ? 'rollback' : 'commit', text };
};
