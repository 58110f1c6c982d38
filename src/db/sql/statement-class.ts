// Classifies a statement from its tokens, by the tables in src/db/sql, before SQLite sees the text.
import { classifyPragma, type Pragma, pragmaRuleOf } from './pragmas.ts';
import { moduleRuleOf, type StatementAccess, statementRuleOf } from './statement-rules.ts';
import { keywordOf, nameOf, type Token } from './tokenizer.ts';

/** Why a statement may not run, and what to do instead. */
export interface Refusal {
  readonly reason: string;
  readonly hint: string;
}

/** A classified statement. */
export interface StatementClass {
  readonly access: StatementAccess;
  /** Verb in upper case (`INSERT`), that of the explained statement under EXPLAIN. */
  readonly verb: string;
  /** The statement is prefixed with EXPLAIN or EXPLAIN QUERY PLAN. */
  readonly explained: boolean;
  readonly refusal: Refusal | undefined;
  /** Set for a well-formed PRAGMA. */
  readonly pragma?: Pragma | undefined;
}

/** Whether a verb is INSERT, REPLACE, UPDATE or DELETE. */
export const isDataChange = (verb: string): boolean => statementRuleOf(verb)?.access === 'write';

/** Classifies one statement. Its tokens hold no semicolon, except in the body of a trigger. */
export const classify = (text: string, tokens: readonly Token[]): StatementClass => {
  const explained = keywordOf(text, tokens[0]) === 'EXPLAIN';
  const isQueryPlan = explained && keywordOf(text, tokens[1]) === 'QUERY';
  const at = explained ? (isQueryPlan ? 3 : 1) : 0;
  const first = keywordOf(text, tokens[at]);
  if (first === 'PRAGMA') return classOfPragma(text, tokens.slice(at + 1), explained);
  const verb = first === 'WITH' ? verbAfterWith(text, tokens, at + 1) : first;
  if (first === 'UPDATE' && !explained && updatesSchemaTable(text, tokens)) {
    return { access: 'schema', verb, explained, refusal: refuseSchemaEdit(text, tokens) };
  }
  let access = statementRuleOf(verb)?.access ?? 'unknown';
  // Every node must load changed statistics at the same point of the log, as after ANALYZE.
  if (access === 'write' && namesStatistics(text, tokens)) access = 'maintenance';
  if (explained && access !== 'unknown') access = 'read';
  return { access, verb, explained, refusal: refusalOf(text, tokens, verb, access) };
};

/** Whether a statement is an UPDATE of sqlite_schema, which writer/schema-edit.ts emulates. */
export const isSchemaEdit = ({ access, verb }: StatementClass): boolean =>
  access === 'schema' && verb === 'UPDATE';

const updatesSchemaTable = (text: string, tokens: readonly Token[]): boolean => {
  const isQualified = nameOf(text, tokens[1]) === 'main' && tokens[2]?.kind === 'dot';
  return /^sqlite_(?:schema|master)$/.test(nameOf(text, tokens[isQualified ? 3 : 1]));
};

const namesInSchemaEdit =
  /^(?:type|name|tbl_name|sql|where|and|or|not|is|null|like|replace|substr|instr|length|lower|upper)$/;

/** An edit is not prepared under the authorizer, so it may name nothing outside its own row. */
const refuseSchemaEdit = (text: string, tokens: readonly Token[]): Refusal | undefined => {
  const [set, column, equals, ...rest] = tokens.slice(tokens[2]?.kind === 'dot' ? 4 : 2);
  const setsSql =
    keywordOf(text, set) === 'SET' &&
    nameOf(text, column) === 'sql' &&
    text[equals?.start ?? 0] === '=';
  const isPlain = rest.every((token, at) => {
    if (token.kind !== 'word' && token.kind !== 'name') return token.kind !== 'illegal';
    return keywordOf(text, token) === 'IN'
      ? rest[at + 1]?.kind === 'open'
      : namesInSchemaEdit.test(nameOf(text, token));
  });
  if (setsSql && isPlain) return undefined;
  return refusal(
    'this UPDATE of sqlite_schema could corrupt the database',
    'set only the column sql, to a string or a replace(), without subqueries',
  );
};

/** SQLite does nothing for a pragma that it does not know. */
const noOperation = 'PRAGMA no_operation';

const fixedResponses: ReadonlyMap<string, string> = new Map([
  ['database_list', "SELECT 0 AS seq, 'main' AS name, '' AS file"],
  ['wal_checkpoint', 'SELECT 0 AS busy, 0 AS log, 0 AS checkpointed'],
]);

/**
 * A query with the table `pragma_database_list` replaced by the pragma's fixed response. The real
 * table shows file names, so every other use of its name is refused.
 */
export const withDatabaseList = (text: string, tokens: readonly Token[]): string => {
  if (!/^(?:SELECT|WITH)$/.test(keywordOf(text, tokens[0]))) return text;
  let result = '';
  let copied = 0;
  for (const [at, token] of tokens.entries()) {
    if (nameOf(text, token) !== 'pragma_database_list' || token.kind === 'string') continue;
    if (!/^(?:FROM|JOIN)$/.test(keywordOf(text, tokens[at - 1]))) continue;
    const [open, close] = tokens.slice(at + 1, at + 3);
    result += `${text.slice(copied, token.start)}(${fixedResponses.get('database_list')})`;
    copied = (open?.kind === 'open' && close?.kind === 'close' ? close : token).end;
  }
  return result + text.slice(copied);
};

/** The harmless text to run for a statement that SQLite must not see; otherwise undefined. */
export const substituteFor = ({ verb, pragma, refusal }: StatementClass): string | undefined => {
  if (refusal !== undefined) return undefined;
  if (verb === 'VACUUM') return noOperation;
  if (pragma === undefined) return undefined;
  const fixed = fixedResponses.get(pragma.name);
  if (fixed !== undefined || pragma.treatment !== 'ignored') return fixed;
  return pragmaRuleOf(pragma.name)?.echoes === true ? `PRAGMA ${pragma.name}` : noOperation;
};

/** Whether a lower-case name is reserved for Stockade's own tables, triggers and functions. */
export const isInternalName = (name: string): boolean => name.startsWith('_stockade_');

/** Refused by name as well, for connections that have no authorizer callback. */
const deniedFunctions = new Set(['load_extension', 'fts3_tokenizer', 'sqlite_log', 'fts5_locale']);

/** Whether a lower-case name is reserved or reaches outside the database. */
export const isDeniedName = (name: string): boolean => {
  if (name.startsWith('pragma_')) {
    const pragma = name.slice('pragma_'.length);
    return fixedResponses.has(pragma) || (pragmaRuleOf(pragma)?.bare ?? 'read') !== 'read';
  }
  return (
    isInternalName(name) || deniedFunctions.has(name) || moduleRuleOf(name)?.treatment === 'refused'
  );
};

const refusal = (reason: string, hint: string): Refusal => ({ reason, hint });

const namesStatistics = (text: string, tokens: readonly Token[]): boolean =>
  /sqlite_stat/i.test(text) &&
  tokens.some(
    (token, at) =>
      /^sqlite_stat\d$/.test(nameOf(text, token)) &&
      ['word', 'dot'].includes(tokens[at - 1]?.kind ?? ''),
  );

const afterWith = new Set(['SELECT', 'VALUES', 'INSERT', 'REPLACE', 'UPDATE', 'DELETE']);

/** The verb after WITH: the first one outside all parentheses. */
const verbAfterWith = (text: string, tokens: readonly Token[], from: number): string => {
  let depth = 0;
  for (const token of tokens.slice(from)) {
    if (token.kind === 'open') depth += 1;
    else if (token.kind === 'close') depth -= 1;
    else if (depth === 0) {
      const keyword = keywordOf(text, token);
      if (afterWith.has(keyword)) return keyword;
    }
  }
  return '';
};

const beforeTables = new Set(['FROM', 'JOIN', 'INTO', 'UPDATE', 'TABLE']);

const deniedNameIn = (
  text: string,
  tokens: readonly Token[],
  access: StatementAccess,
): string | undefined => {
  for (const [at, token] of tokens.entries()) {
    const isName = token.kind === 'word' || token.kind === 'name';
    // SQLite accepts a string wherever only a name is valid.
    const tableString =
      token.kind === 'string' && beforeTables.has(keywordOf(text, tokens[at - 1]));
    const name = isName || tableString ? nameOf(text, token) : '';
    // See dbstat.ts.
    if (isDeniedName(name) && !(name === 'dbstat' && access === 'read')) return name;
  }
  return undefined;
};

/** Parses `PRAGMA [schema.]name [= value | (value)]`; `tokens` begin after the keyword. */
const parsePragma = (text: string, tokens: readonly Token[]): Pragma | undefined => {
  const raw = (token: Token | undefined): string =>
    token ? text.slice(token.start, token.end) : '';
  const [first, opener, ...rest] = tokens.slice(tokens[1]?.kind === 'dot' ? 2 : 0);
  const name = nameOf(text, first);
  if (name === '') return undefined;
  if (opener === undefined) return classifyPragma(name, undefined);
  if (opener.kind === 'open' ? rest.pop()?.kind !== 'close' : raw(opener) !== '=') return undefined;
  const value = rest.pop();
  const sign = rest.map(raw).join('');
  if (value?.kind === 'number' && ['', '+', '-'].includes(sign)) {
    return classifyPragma(name, `${sign === '-' ? sign : ''}${raw(value).toLowerCase()}`);
  }
  const isName = value?.kind === 'word' || value?.kind === 'name' || value?.kind === 'string';
  return isName && sign === '' ? classifyPragma(name, nameOf(text, value)) : undefined;
};

const classOfPragma = (
  text: string,
  tokens: readonly Token[],
  explained: boolean,
): StatementClass => {
  const pragma = parsePragma(text, tokens);
  const schema = tokens[1]?.kind === 'dot' ? nameOf(text, tokens[0]) : 'main';
  const treatment = pragma?.treatment;
  const access =
    treatment === 'replicated' ? 'schema' : treatment === 'request' ? 'connection' : 'read';
  const pragmaRefusal = refusePragma(pragma, schema, explained);
  return pragmaRefusal === undefined
    ? { access, verb: 'PRAGMA', explained, refusal: undefined, pragma }
    : { access: 'read', verb: 'PRAGMA', explained, refusal: pragmaRefusal };
};

const refusePragma = (
  pragma: Pragma | undefined,
  schema: string,
  explained: boolean,
): Refusal | undefined => {
  if (pragma === undefined) {
    return refusal(
      'syntax error in PRAGMA',
      'write PRAGMA name or PRAGMA name = value, without parameters',
    );
  }
  const { name, treatment } = pragma;
  if (treatment === 'refused') {
    const rule = pragmaRuleOf(name);
    return refusal(`PRAGMA ${name} is refused: ${rule?.note}`, rule?.hint ?? '');
  }
  if (explained && treatment !== 'read')
    return refusal(`EXPLAIN would run PRAGMA ${name}`, 'remove EXPLAIN');
  if (schema === 'main' || (schema === 'temp' && treatment !== 'replicated')) return undefined;
  return refusal(`PRAGMA ${name} is not available for the database ${schema}`, 'use main');
};

const refusalOf = (
  text: string,
  tokens: readonly Token[],
  verb: string,
  access: StatementAccess,
): Refusal | undefined => {
  const rule = statementRuleOf(verb);
  if (rule?.treatment === 'refused') {
    return refusal(`${verb} is refused: ${rule.note}`, 'import data with /db/load');
  }
  const second = nameOf(text, tokens[1]);
  if (verb === 'VACUUM' && tokens.length > (second === 'main' ? 2 : 1)) {
    return refusal(
      'VACUUM can only rewrite the main database in place',
      'use /db/backup?vacuum for a compact copy',
    );
  }
  if (verb === 'ANALYZE' && second === 'temp') {
    return refusal('statistics of TEMP tables would outlive the request', 'remove this ANALYZE');
  }
  const denied = deniedNameIn(text, tokens, access);
  if (denied === undefined) return undefined;
  return refusal(`the name ${denied} is reserved`, 'use another name');
};
