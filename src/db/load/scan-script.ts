// Classifies the statements of SQL text, and sums them up. It needs no SQLite, so that the command
// can use it too.
import {
  commandStatementsMax,
  loadRequestBytesMax,
  loadRequestStatementsMax,
  loadSchemaChangesMax,
  payloadBytesMax,
} from '#base/limits.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import { scriptError } from '#protocol/load-errors.ts';
import { leadingKeywords, leadingTokens, type ScriptStatement } from './read-script.ts';

/** A virtual table's row in sqlite_schema. */
export interface VirtualRow {
  readonly name: string;
  readonly sql: string;
}

/** What a statement means to a load. Table names are in lower case. */
export type ScriptAction =
  | { readonly kind: 'begin' | 'commit' | 'rollback' }
  /** Statistics, `writable_schema`, and definitions of SQLite's own tables. */
  | { readonly kind: 'skip' }
  | { readonly kind: 'create-table'; readonly table: string; readonly ifNotExists: boolean }
  /**
   * `schema-row`: sqlite3 inserts a virtual table into sqlite_schema, and dumps its shadow tables.
   */
  | { readonly kind: 'create-virtual' | 'schema-row'; readonly row: VirtualRow }
  | { readonly kind: 'clear-counters' }
  /** `texts` run instead: sqlite_sequence has no key that would prevent a second row. */
  | { readonly kind: 'set-counter'; readonly texts: readonly string[] }
  | { readonly kind: 'other'; readonly verb: string };

export interface ScriptPlan {
  /** Short text as rqlite runs it: one statement of a request. Undefined for other text. */
  readonly request: string | undefined;
  /** It is not too long for one log entry, and needs no copy for other reasons; see `planWrite`. */
  readonly fitsEntry: boolean;
  /** The first line that declares a virtual table's storage, which no request may write. */
  readonly shadowLine: number | undefined;
  /**
   * It only adds tables and rows. Its `DELETE FROM sqlite_sequence` is then skipped, or the tables
   * that exist already would reuse their ids.
   */
  readonly isDump: boolean;
  /** It commits a transaction, which is the only evidence that a dump is complete. */
  readonly commits: boolean;
}

/** SQL text within both limits is short. */
export interface RequestLimits {
  readonly bytesMax: number;
  readonly statementsMax: number;
}

const defaultLimits = { bytesMax: loadRequestBytesMax, statementsMax: loadRequestStatementsMax };

const schemaTable = /^sqlite_(?:schema|master)$/;
const dumpBoilerplate = /^(?:PRAGMA foreign_keys=OFF|BEGIN TRANSACTION|COMMIT)$/;
const statisticsTable = /^sqlite_stat[1-4]$/;

/** `.dump --preserve-rowids` writes a rowid first. */
const counterValues = /^[^']*\bVALUES\s*\((?:\d+,)?('(?:[^']|'')*'),\s*(-?\d+)\)\s*$/i;

const unquote = (raw: string): string => {
  const quote = raw.charAt(0);
  if (quote === '[') return raw.slice(1, -1);
  return `'"\``.includes(quote) ? raw.slice(1, -1).replaceAll(quote + quote, quote) : raw;
};

/** Classifies one statement of a script, mostly from its first tokens. */
export const classifyStatement = (text: string): ScriptAction => {
  const [first, second, third] = leadingTokens(text, 3);
  const verb = keywordOf(text, first);
  const other = { kind: 'other', verb } as const;
  switch (verb) {
    case 'BEGIN':
      return { kind: 'begin' };
    case 'COMMIT':
    case 'END':
      return { kind: 'commit' };
    case 'ROLLBACK':
      return / TO\b/.test(leadingKeywords(text, 4)) ? other : { kind: 'rollback' };
    case 'PRAGMA':
      return nameOf(text, second) === 'writable_schema' && leadingTokens(text, 6).length < 6
        ? { kind: 'skip' }
        : other;
    case 'ANALYZE':
      return schemaTable.test(nameOf(text, second)) && third === undefined
        ? { kind: 'skip' }
        : other;
    case 'CREATE':
      return createAction(text) ?? other;
    case 'INSERT':
    case 'DELETE':
      return systemTableAction(text, verb, nameOf(text, third)) ?? other;
    default:
      return other;
  }
};

const createAction = (text: string): ScriptAction | undefined => {
  const head = /^CREATE (VIRTUAL )?TABLE( IF NOT EXISTS)? /.exec(leadingKeywords(text, 7));
  if (head === null) return undefined;
  const token = leadingTokens(text, head[0].split(' ').length).at(-1);
  if (head[1] !== undefined) {
    const name = unquote(text.slice(token?.start, token?.end));
    return { kind: 'create-virtual', row: { name, sql: text } };
  }
  const table = nameOf(text, token);
  if (table === 'sqlite_sequence' || statisticsTable.test(table)) {
    return /^[^)]*\)\s*$/.test(text) ? { kind: 'skip' } : undefined;
  }
  return { kind: 'create-table', table, ifNotExists: head[2] !== undefined };
};

const systemTableAction = (text: string, verb: string, table: string): ScriptAction | undefined => {
  if (statisticsTable.test(table)) return { kind: 'skip' };
  if (table !== 'sqlite_sequence' && !schemaTable.test(table)) return undefined;
  const tokens = tokensOf(text);
  if (table === 'sqlite_sequence') {
    if (verb === 'DELETE') return tokens.length === 3 ? { kind: 'clear-counters' } : undefined;
    const [, name, value] = counterValues.exec(text) ?? [];
    if (name === undefined) return undefined;
    const removal = `DELETE FROM sqlite_sequence WHERE name = ${name}`;
    const texts = [removal, `INSERT INTO sqlite_sequence VALUES(${name},${value})`];
    return { kind: 'set-counter', texts };
  }
  // ... VALUES('table', 'name', 'name', 0, 'CREATE VIRTUAL TABLE ...')
  if (verb !== 'INSERT' || keywordOf(text, tokens.at(-12)) !== 'VALUES') return undefined;
  const sql = unquote(text.slice(tokens.at(-2)?.start, tokens.at(-2)?.end));
  if (tokensOf(sql).some(({ kind }) => kind === 'semicolon')) return undefined;
  const action = createAction(sql);
  return action?.kind === 'create-virtual' ? { kind: 'schema-row', row: action.row } : undefined;
};

/** Collects statements for as long as one text of a request can do their work. */
class RequestBuilder {
  /** Of all statements that are not skipped. */
  bytes = 0;
  count = 0;
  schemaChanges = 0;
  shadowLine: number | undefined;
  #parts: { readonly text: string; readonly action: ScriptAction }[] | undefined = [];
  #hasCounters = false;
  readonly #shadowPrefixes: string[] = [];

  add({ text, line }: ScriptStatement, action: ScriptAction, limits: RequestLimits): void {
    if (action.kind === 'skip') return;
    this.#parts?.push({ text, action });
    this.bytes += Buffer.byteLength(text);
    this.count += 1;
    if (/^(?:CREATE|ALTER|DROP)\b/i.test(text)) this.schemaChanges += 1;
    if (action.kind === 'create-virtual') {
      this.#shadowPrefixes.push(`${action.row.name.toLowerCase()}_`);
    }
    if (action.kind === 'create-table') this.#hasCounters ||= /\bAUTOINCREMENT\b/i.test(text);
    if (this.#isShadow(action)) this.shadowLine ??= line;
    const isLong = this.bytes > limits.bytesMax || this.count > limits.statementsMax;
    // rqlite dumps tables by name, so sqlite_sequence may not exist yet.
    const lacksCounters = action.kind === 'set-counter' && !this.#hasCounters;
    if (isLong || lacksCounters || this.needsCopy) this.#parts = undefined;
  }

  /** Whether no write can do the work, whatever its length. */
  get needsCopy(): boolean {
    return this.shadowLine !== undefined || this.schemaChanges > loadSchemaChangesMax;
  }

  #isShadow(action: ScriptAction): boolean {
    if (action.kind !== 'create-table') return action.kind === 'schema-row';
    return this.#shadowPrefixes.some((prefix) => action.table.startsWith(prefix));
  }

  finish(isDump: boolean): string | undefined {
    // The authorizer refuses foreign_keys=OFF without a following statement, as in an empty dump.
    if (this.#parts?.length === 3 && this.#parts.every(({ text }) => dumpBoilerplate.test(text)))
      return '';
    return this.#parts
      ?.filter(({ action }) => !(isDump && action.kind === 'clear-counters'))
      .flatMap(({ text, action }) => (action.kind === 'set-counter' ? action.texts : text))
      .join(';\n');
  }
}

/** @throws CodedError `bad_request` for a truncated script */
export const scanScript = (
  statements: Iterable<ScriptStatement>,
  isIncomplete: (lastStatement: string) => boolean,
  limits: RequestLimits = defaultLimits,
): ScriptPlan => {
  const request = new RequestBuilder();
  const seenKinds = new Set<string>();
  let openedOnLine: number | undefined;
  for (const statement of statements) {
    const { text, line, terminated } = statement;
    if (!terminated && seenKinds.size > 0 && isIncomplete(text)) {
      throw scriptError(line, 'the last statement is incomplete; the text may be truncated');
    }
    const action = classifyStatement(text);
    if (action.kind === 'begin') openedOnLine = line;
    if (action.kind === 'commit' || action.kind === 'rollback') openedOnLine = undefined;
    if (action.kind !== 'other') seenKinds.add(action.kind);
    else seenKinds.add(/^(?:DELETE|UPDATE|REPLACE|ALTER)$/.test(action.verb) ? 'change' : 'other');
    request.add(statement, action, limits);
  }
  if (openedOnLine !== undefined) {
    throw scriptError(openedOnLine, 'this transaction has no COMMIT; the text may be truncated');
  }
  const isDump =
    !seenKinds.has('change') && (seenKinds.has('create-table') || seenKinds.has('set-counter'));
  const { bytes, count, shadowLine, needsCopy } = request;
  return {
    request: request.finish(isDump),
    fitsEntry: bytes <= payloadBytesMax && count < commandStatementsMax && !needsCopy,
    shadowLine,
    isDump,
    commits: seenKinds.has('commit'),
  };
};
