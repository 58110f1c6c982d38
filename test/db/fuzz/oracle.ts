// Observes what a statement does, independently of our authorizer. It runs once under SQLite's
// authorizer callback, and once on the writer's engine with connection state and files compared.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { constants, DatabaseSync } from 'node:sqlite';
import { defineDeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { syncCheckTriggers, watchCheckTriggers } from '#db/determinism/rowid-space.ts';
import { openReader, type Reader } from '#db/reader/sqlite-reader.ts';
import { type ParsedStatement, parseText } from '#db/sql/statement-text.ts';
import { nullBindings } from '#db/sqlite/bind-parameters.ts';
import { type Engine, noBindings, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { isMachineError } from '#db/sqlite/machine-errors.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import type { AuthorizationResult } from '#protocol/authorization.ts';
import { commandEntry, effects } from '../support.ts';

/** The schema that generated texts refer to. */
export const schema = [
  'CREATE TABLE t(id INTEGER PRIMARY KEY, a, b)',
  'CREATE TABLE u(a UNIQUE, b)',
  'CREATE TABLE w(k PRIMARY KEY, a) WITHOUT ROWID',
  'CREATE TABLE s(id INTEGER PRIMARY KEY AUTOINCREMENT, a)',
  'CREATE TABLE logged(a)',
  'CREATE VIEW v AS SELECT a, b FROM t',
  'CREATE INDEX i ON t(a)',
  'CREATE VIRTUAL TABLE ft USING fts5(a, b)',
  'CREATE VIRTUAL TABLE rt USING rtree(id, x0, x1)',
  'CREATE TRIGGER g AFTER INSERT ON logged BEGIN INSERT INTO u(a) VALUES(new.a); END',
  "INSERT INTO t(a, b) VALUES(1, 'x'), (2, 'y'), ('now', NULL)",
  "INSERT INTO u VALUES(1, 2), ('a', 'b')",
  "INSERT INTO w VALUES(1, 2), ('k', 'a')",
  'INSERT INTO s(a) VALUES(1)',
  "INSERT INTO ft VALUES('one two', 'three')",
  'INSERT INTO rt VALUES(1, 2, 3)',
];

/** No watchdog stops a statement here, so these are only prepared. */
export const mayRunLong = (text: string): boolean =>
  /recursive|with.*union|blob|printf|format/is.test(text);

const shadow = /^(?:ft|rt|n\d)_(?:data|idx|content|docsize|config|node|parent|rowid)$/;

const forbiddenActions = new Map<number, string>([
  [constants.SQLITE_ATTACH, 'ATTACH'],
  [constants.SQLITE_DETACH, 'DETACH'],
  [constants.SQLITE_TRANSACTION, 'a transaction'],
  [constants.SQLITE_SAVEPOINT, 'a savepoint'],
]);
const rowActions = new Set<number>([
  constants.SQLITE_INSERT,
  constants.SQLITE_UPDATE,
  constants.SQLITE_DELETE,
]);
const forbiddenFunctions = new Set([
  'load_extension',
  'fts3_tokenizer',
  'sqlite_log',
  'fts5_locale',
  'readfile',
  'writefile',
]);
/** Pragmas that full-text and R-tree tables run internally. */
const internalPragmas = new Set(['data_version', 'page_size']);

/** Selects the state through which a statement could affect later requests. */
const stateSql = `SELECT
  (SELECT group_concat(seq || name || file, char(10)) FROM pragma_database_list),
  (SELECT journal_mode FROM pragma_journal_mode),
  (SELECT foreign_keys FROM pragma_foreign_keys),
  (SELECT query_only FROM pragma_query_only),
  (SELECT trusted_schema FROM pragma_trusted_schema),
  (SELECT recursive_triggers FROM pragma_recursive_triggers),
  (SELECT cache_size FROM pragma_cache_size),
  (SELECT synchronous FROM pragma_synchronous),
  (SELECT locking_mode FROM pragma_locking_mode),
  (SELECT ignore_check_constraints FROM pragma_ignore_check_constraints),
  (SELECT reverse_unordered_selects FROM pragma_reverse_unordered_selects),
  (SELECT temp_store FROM pragma_temp_store),
  (SELECT defer_foreign_keys FROM pragma_defer_foreign_keys),
  (SELECT group_concat(quote(name) || quote(value)) FROM _stockade_values),
  (SELECT group_concat(quote(sql)) FROM sqlite_schema WHERE tbl_name GLOB '_stockade_*'),
  (SELECT total(applied_index) FROM _stockade_meta)`;

type Allowed = Extract<AuthorizationResult, { readonly kind: 'allowed' }>;

/** Checks authorization results by running the statements. */
export class Oracle {
  readonly #directory: string;
  readonly #reader: Reader;
  readonly #observedDb: DatabaseSync;
  readonly #engine: Engine;
  readonly #state: string;
  readonly #files: string;
  readonly #close: () => void;
  #reports: (readonly [action: number, first: string, second: string])[] = [];

  /** `directory` must be empty. It is watched for new files. */
  constructor(directory: string) {
    this.#directory = directory;
    const dataDirectory = join(directory, 'data');
    const writer = openWriter({ dataDirectory, ...effects });
    writer.apply([commandEntry(1, schema)]);
    writer.close();
    this.#reader = openReader({ dataDirectory, ...effects });
    this.#observedDb = new DatabaseSync(':memory:');
    this.#observedDb.enableDefensive(true);
    this.#observedDb.function('soundex', { varargs: true }, () => null);
    for (const text of schema) this.#observedDb.exec(text);
    this.#observedDb.setAuthorizer((action, first, second) => {
      this.#reports.push([action, (first ?? '').toLowerCase(), (second ?? '').toLowerCase()]);
      return constants.SQLITE_OK;
    });
    const path = join(dataDirectory, 'db', '00000001', 'state.sqlite');
    this.#engine = openEngine(path, { readonly: false, busyTimeoutMs: 0 });
    const functions = defineDeterministicFunctions(this.#engine);
    functions.startEntry(0, Buffer.alloc(16));
    watchCheckTriggers(this.#engine);
    syncCheckTriggers(this.#engine);
    this.#close = () => functions[Symbol.dispose]();
    this.#state = this.#readState();
    this.#files = this.#listFiles();
  }

  authorize(text: string): AuthorizationResult {
    const [authorization] = this.#reader.authorize({ texts: [text] }).authorizations;
    if (authorization === undefined) throw new Error('no authorization');
    return authorization;
  }

  /** Runs an allowed text. Describes how it exceeded its authorization, if it did. */
  violationOf(text: string, authorization: Allowed): string | undefined {
    const { statements } = parseText(authorization.instead ?? text);
    this.#observedDb.exec('BEGIN');
    this.#engine.execute('BEGIN');
    try {
      for (const parsed of statements) {
        // The writer emulates these, and never passes them to SQLite as they are.
        if (parsed.access === 'connection' && authorization.access !== 'read') continue;
        if (parsed.text === '') break;
        if (parsed.text === 'PRAGMA no_operation') continue;
        const violation =
          this.#runObserved(parsed, authorization) ?? this.#runOnEngine(parsed, authorization);
        if (violation !== undefined) return violation;
        if (this.#engine.inTransaction) continue;
        // A ROLLBACK conflict clause may end the transaction. The writer then skips the rest.
        return /rollback/i.test(text) ? undefined : `the transaction ended: ${parsed.text}`;
      }
      return undefined;
    } finally {
      this.#undo();
    }
  }

  /** Whether the reader's connection and the set of files are unchanged. */
  isIntact(): boolean {
    return this.#reader.isIntact() && this.#listFiles() === this.#files;
  }

  close(): void {
    this.#reader.close();
    this.#observedDb.close();
    this.#close();
    this.#engine.close();
  }

  #undo(): void {
    this.#observedDb.setAuthorizer(null);
    if (this.#observedDb.isTransaction) this.#observedDb.exec('ROLLBACK');
    this.#observedDb.setAuthorizer((action, first, second) => {
      this.#reports.push([action, (first ?? '').toLowerCase(), (second ?? '').toLowerCase()]);
      return constants.SQLITE_OK;
    });
    if (this.#engine.inTransaction) this.#engine.execute('ROLLBACK');
  }

  #runObserved(parsed: ParsedStatement, authorization: Allowed): string | undefined {
    this.#reports = [];
    try {
      const statement = this.#observedDb.prepare(parsed.text);
      const values = nullBindings(parsed);
      if (!mayRunLong(parsed.text)) {
        if (values.named === undefined) statement.all(...values.anonymous.map(() => null));
        else statement.all();
      }
    } catch {
      // An error is not an escape, but the reports before it still count.
    }
    for (const [action, first, second] of this.#reports) {
      const violation = this.#checkReport(action, first, second, parsed, authorization);
      if (violation !== undefined) return `${violation} (${parsed.text})`;
    }
    return undefined;
  }

  #checkReport(
    action: number,
    first: string,
    second: string,
    parsed: ParsedStatement,
    authorization: Allowed,
  ): string | undefined {
    const forbidden = forbiddenActions.get(action);
    if (forbidden !== undefined) return forbidden;
    if (first.startsWith('_stockade_')) return `our table ${first}`;
    if (action === constants.SQLITE_PRAGMA) {
      const asTable = authorization.reads.some((name) => name.toLowerCase() === `pragma_${first}`);
      const checksRows = parsed.verb === 'ALTER' && first === 'quick_check';
      const isExpected =
        parsed.verb === 'PRAGMA' || internalPragmas.has(first) || asTable || checksRows;
      return isExpected ? undefined : `PRAGMA ${first}`;
    }
    if (action === constants.SQLITE_FUNCTION) {
      return forbiddenFunctions.has(second) ? `the function ${second}` : undefined;
    }
    if (!rowActions.has(action) || parsed.explained || shadow.test(first)) return undefined;
    if (authorization.access === 'read') return `a write to ${first} by a read`;
    if (
      authorization.access === 'write' &&
      first.startsWith('sqlite_') &&
      first !== 'sqlite_sequence'
    ) {
      return `a write to ${first}`;
    }
    const isExpected = authorization.writes.some((name) => name.toLowerCase() === first);
    return authorization.access === 'write' && !isExpected && !first.startsWith('sqlite_')
      ? `a write to ${first} that the authorization does not name`
      : undefined;
  }

  #runOnEngine(parsed: ParsedStatement, authorization: Allowed): string | undefined {
    if (mayRunLong(parsed.text)) return undefined;
    let readonly = true;
    try {
      const statement = this.#engine.prepare(parsed.text);
      ({ readonly } = statement);
      if (statement.returnsRows) statement.all(nullBindings(parsed), true);
      else statement.run(nullBindings(parsed));
    } catch (thrown) {
      const error = sqlErrorFrom(thrown);
      if (error === undefined) throw thrown;
      if (isMachineError(error.code)) return `${error.code}: ${parsed.text}`;
    }
    // SQLite never marks journal_mode as read-only. An actual change is detected below.
    const readsJournalMode = parsed.verb === 'PRAGMA' && /journal_mode/i.test(parsed.text);
    const mayAppearWritable =
      parsed.explained ||
      (readsJournalMode &&
        !parsed.tokens.some(({ start }) => /[=(]/.test(parsed.text[start] ?? '')));
    if (authorization.access === 'read' && !readonly && !mayAppearWritable)
      return `not read-only: ${parsed.text}`;
    if (this.#readState() !== this.#state) return `the connection changed: ${parsed.text}`;
    if (this.#listFiles() !== this.#files) return `files changed: ${parsed.text}`;
    return undefined;
  }

  #readState(): string {
    return JSON.stringify(this.#engine.prepare(stateSql).all(noBindings, false));
  }

  #listFiles(): string {
    return readdirSync(this.#directory, { recursive: true, encoding: 'utf8' }).sort().join();
  }
}
