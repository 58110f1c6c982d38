// Splits an SQL text into classified statements and finds their parameters. The result depends only
// on the text, so it is the same on every replica and can be cached.
import {
  classify,
  type Refusal,
  type StatementClass,
  substituteFor,
  withDatabaseList,
} from './statement-class.ts';
import { keywordOf, type Token, tokensOf } from './tokenizer.ts';

/** One statement of a text. */
export interface ParsedStatement extends StatementClass {
  readonly text: string;
  /** Trailing comments and white space, which SQLite includes in result column names. */
  readonly trailing: string;
  readonly tokens: readonly Token[];
  /** Parameter names without their prefix, in index order; undefined for anonymous ones. */
  readonly parameters: readonly (string | undefined)[];
  readonly named: boolean;
  /** A RETURNING clause: its rows are the result. */
  readonly returning: boolean;
}

/** Whether running a statement may change the schema or the statistics. */
export const touchesSchema = ({ access, explained }: ParsedStatement): boolean =>
  !explained && (access === 'schema' || access === 'maintenance');

/** `IF NOT EXISTS` and `IF EXISTS` can make these do nothing. */
export const mayChangeNothing = ({ verb }: ParsedStatement): boolean =>
  verb === 'CREATE' || verb === 'DROP';

/**
 * Whether later statements were authorized on the assumption that this one succeeds: DDL,
 * transaction control and request-scoped pragmas. A held transaction passes those that are in
 * effect to the authorizer, as `AuthorizeRequest.prefix`.
 */
export const affectsAuthorization = ({ access }: ParsedStatement): boolean =>
  access === 'schema' || access === 'connection';

/** A parsed SQL text. */
export interface StatementText {
  /** Its statements; none for a text of comments and white space only. */
  readonly statements: readonly ParsedStatement[];
  /** Set if the text as a whole is refused. */
  readonly refusal: Refusal | undefined;
}

/** Whether the statement that starts here has a body with semicolons of its own. */
const startsTrigger = (text: string, tokens: readonly Token[], from: number): boolean => {
  let at = from;
  if (keywordOf(text, tokens[at]) === 'EXPLAIN') {
    at += keywordOf(text, tokens[at + 1]) === 'QUERY' ? 3 : 1;
  }
  if (keywordOf(text, tokens[at]) !== 'CREATE') return false;
  const next = keywordOf(text, tokens[at + 1]);
  return (
    next === 'TRIGGER' ||
    ((next === 'TEMP' || next === 'TEMPORARY') && keywordOf(text, tokens[at + 2]) === 'TRIGGER')
  );
};

/** Whether token `at` is a semicolon that ends the statement starting at token `from`. */
export const endsStatement = (
  text: string,
  tokens: readonly Token[],
  from: number,
  at: number,
): boolean =>
  tokens[at]?.kind === 'semicolon' &&
  (!startsTrigger(text, tokens, from) ||
    (keywordOf(text, tokens[at - 1]) === 'END' && tokens[at - 2]?.kind === 'semicolon'));

/** Index of the semicolon that ends the statement starting at `from`, or the number of tokens. */
const statementEnd = (text: string, tokens: readonly Token[], from: number): number => {
  for (let at = from; at < tokens.length; at++) {
    if (endsStatement(text, tokens, from, at)) return at;
  }
  return tokens.length;
};

/** As in SQLite, `?` and a new name take the next index, and `?NNN` takes index NNN. */
const parametersOf = (text: string, tokens: readonly Token[]): (string | undefined)[] => {
  const names: (string | undefined)[] = [];
  const indexByName = new Map<string, number>();
  for (const token of tokens) {
    if (token.kind !== 'parameter') continue;
    const raw = text.slice(token.start, token.end);
    if (raw === '?') {
      names.push(undefined);
    } else if (raw.startsWith('?')) {
      const index = indexFrom(raw);
      while (names.length < index) names.push(undefined);
      names[index - 1] ??= raw.slice(1);
    } else if (!indexByName.has(raw)) {
      indexByName.set(raw, names.push(raw.slice(1)));
    }
  }
  return names;
};

/** SQLITE_MAX_VARIABLE_NUMBER: beyond it SQLite refuses the statement. */
const parameterIndexMax = 32_766;

/** The index of `?NNN`. No slots are allocated for one that SQLite will reject. */
const indexFrom = (raw: string): number => {
  const index = Number(raw.slice(1));
  return index <= parameterIndexMax ? index : 1;
};

/** Limits memory use: a text may have one parameter slot per character, plus this many. */
const spareSlotsMax = 256;

const sparseParametersRefusal: Refusal = {
  reason: 'the parameter numbers have too many gaps',
  hint: 'number them consecutively from 1',
};

const parseStatement = (text: string, tokens: readonly Token[], until: number): ParsedStatement => {
  const offset = tokens[0]?.start ?? 0;
  const relativeTokens = tokens.map(({ kind, start, end }) => ({
    kind,
    start: start - offset,
    end: end - offset,
  }));
  const sql = text.slice(offset, tokens.at(-1)?.end ?? offset);
  const parameters = parametersOf(sql, relativeTokens);
  const kind = classify(sql, relativeTokens);
  const rewrittenSql = kind.refusal === undefined ? sql : withDatabaseList(sql, relativeTokens);
  if (rewrittenSql !== sql)
    return parseStatement(rewrittenSql, tokensOf(rewrittenSql), rewrittenSql.length);
  const substitute = substituteFor(kind);
  return {
    ...kind,
    text: substitute ?? sql,
    trailing: text.slice(offset + sql.length, until),
    tokens: substitute === undefined ? relativeTokens : tokensOf(substitute),
    parameters,
    named: parameters.some((name) => name !== undefined),
    returning:
      kind.access === 'write' &&
      relativeTokens.some((token) => keywordOf(sql, token) === 'RETURNING'),
  };
};

/** Starts a recorded error within a text. User texts may not contain this character. */
const errorMark = '\0';

/** A text that does nothing but fail with `message`, on every replica. */
export const recordedError = (message: string): string => `${errorMark}${message}`;

/** The statements of a text, and the message of the {@link recordedError} in which it may end. */
export const splitRecordedError = (text: string): readonly [sql: string, message?: string] => {
  const errorAt = text.indexOf(errorMark);
  return errorAt < 0 ? [text] : [text.slice(0, errorAt), text.slice(errorAt + errorMark.length)];
};

const nulRefusal: Refusal = {
  reason: 'the text contains a NUL character',
  hint: 'pass such a value as a parameter',
};

const refusalOfText = (text: string): Refusal | undefined => {
  if (text.startsWith(errorMark)) {
    return { reason: text.slice(errorMark.length), hint: 'this text stands for an error' };
  }
  if (!text.isWellFormed()) {
    return { reason: 'the text is not valid Unicode', hint: 'pass bytes as a BLOB parameter' };
  }
  return undefined;
};

const noStatements: readonly ParsedStatement[] = [];

/** Parses a text from a client, which may not contain a recorded error. */
export const parseUserText = (text: string): StatementText =>
  text.includes(errorMark)
    ? { statements: noStatements, refusal: nulRefusal }
    : splitStatements(text, text.length + spareSlotsMax);

/** Parses an authorized text, which may end in a {@link recordedError}. */
export const parseText = (text: string): StatementText => {
  const errorAt = text.indexOf(errorMark);
  if (errorAt <= 0) return splitStatements(text, Number.POSITIVE_INFINITY);
  const before = parseText(text.slice(0, errorAt));
  const failing = { ...parseStatement('', [], 0), refusal: refusalOfText(text.slice(errorAt)) };
  return { ...before, statements: [...before.statements, failing] };
};

const splitStatements = (text: string, slotsMax: number): StatementText => {
  const refusal = refusalOfText(text);
  if (refusal !== undefined) return { statements: noStatements, refusal };
  // As in SQLite, a comment that is not closed runs to the end of the text.
  const tokens = tokensOf(text).filter(
    ({ kind, start }) => kind !== 'illegal' || !text.startsWith('/*', start),
  );
  const statements: ParsedStatement[] = [];
  let slots = 0;
  for (let from = 0; from < tokens.length;) {
    const end = statementEnd(text, tokens, from);
    const until = tokens[end]?.start ?? text.length;
    if (end > from) {
      const parsed = parseStatement(text, tokens.slice(from, end), until);
      slots += parsed.parameters.length;
      if (slots > slotsMax) return { statements: noStatements, refusal: sparseParametersRefusal };
      statements.push(parsed);
    }
    from = end + 1;
  }
  return { statements, refusal: undefined };
};
