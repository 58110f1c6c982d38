// What a SQLite connection would remember between statements: pragmas, counters and stored texts.
// A stream has no connection of its own, so this state is written into the SQL that it sends.

import { Pace, type Sliced } from '#base/sliced.ts';
import type { Pragma } from '#db/sql/pragmas.ts';
import { isChange } from '#db/sql/unused-state.ts';
import type { Sql, Statement } from '#protocol/command.ts';
import { TextTable } from '#service/data-request.ts';
import { type BoundSql, type ClassifiedSql, noOperation } from '#service/sql-text.ts';
import { type IdleState, initialPragmas, keysAsked } from './batons.ts';
import {
  type ChangesSource,
  countersAfter,
  mayChangeRows,
  type StreamCounters,
  withCounters,
} from './counters.ts';
import type { DataClient } from './data-client.ts';
import { Failure } from './messages.ts';
import { emptyOutput, type Output } from './results.ts';

export const defaultPragmasOf = (client: DataClient): readonly string[] =>
  client.startsWithoutForeignKeys ? [] : initialPragmas;

/** Both limits leave ample room for `@libsql/client`, which stores 30 texts of 5,000 characters. */
const storedTextsMax = 150;
const storedCharactersMax = 1024 * 1024;

export class ConnectionState {
  /** Of the request that is being served. */
  client: DataClient;
  /** The request-scoped pragmas that are on. */
  pragmas: readonly string[];
  counters: StreamCounters;
  readonly storedTexts: Map<number, string>;

  constructor(client: DataClient, state: IdleState, stored?: Iterable<readonly [number, string]>) {
    this.client = client;
    this.pragmas = state.pragmas;
    this.counters = state.counters;
    this.storedTexts = new Map(stored);
  }

  /** The characters of the stored texts. */
  get storedLength(): number {
    let length = 0;
    for (const text of this.storedTexts.values()) length += text.length;
    return length;
  }

  /** Whether a setting has a value that neither this stream nor a new one has. */
  wouldChange(pragma: Pragma): boolean {
    return isChange(pragma, this.pragmas) && isChange(pragma, defaultPragmasOf(this.client));
  }

  /** The text that `storeSql` has stored under `id`, or SQL_NOT_FOUND. */
  storedSql(id: number): string | Failure {
    return this.storedTexts.get(id) ?? new Failure('SQL_NOT_FOUND', `No SQL text has the id ${id}`);
  }

  /** Keeps a text until the client closes it. It can fail with SQL_EXISTS or SQL_STORE_TOO_MANY. */
  storeSql(id: number, text: string): Failure | undefined {
    if (this.storedTexts.has(id)) return new Failure('SQL_EXISTS', `The SQL id ${id} is in use`);
    const characters = text.length + this.storedLength;
    if (this.storedTexts.size >= storedTextsMax || characters > storedCharactersMax) {
      const limits = `${storedTextsMax} SQL texts and ${storedCharactersMax} characters`;
      return new Failure('SQL_STORE_TOO_MANY', `A stream stores at most ${limits}; send close_sql`);
    }
    this.storedTexts.set(id, text);
    return undefined;
  }

  get foreignKeys(): boolean {
    return this.pragmas.includes('foreign_keys');
  }

  /** The value that replaces `db.foreignKeys` for this stream's calls, if any. */
  get foreignKeysOverride(): boolean | undefined {
    if (this.foreignKeys) return true;
    // Table rules can forbid an explicit false, even where the cluster has foreign keys off anyway.
    return this.client.startsWithoutForeignKeys ? undefined : false;
  }

  setPragma(name: string, isOn: boolean): Output {
    const denial = name === 'foreign_keys' && !isOn ? this.client.checkForeignKeysOff() : undefined;
    if (denial !== undefined) return denial;
    const others = this.pragmas.filter((other) => other !== name);
    this.pragmas = isOn ? [...others, name] : others;
    if (name === 'foreign_keys' && isOn) this.#askForKeys();
    return emptyOutput;
  }

  /** See `SqlRequest`. */
  get guardsReplace(): true | undefined {
    return (this.client.guardsReplace && !this.pragmas.includes(keysAsked)) || undefined;
  }

  #askForKeys(): void {
    if (this.guardsReplace) this.pragmas = [...this.pragmas, keysAsked];
  }

  /**
   * Every log entry starts with default pragmas, so the stream's own have to precede its SQL.
   * `foreign_keys` is a field of the request instead, because a transaction ignores that pragma.
   */
  pragmaStatements(): BoundSql[] {
    const names = this.pragmas.filter((name) => name !== 'foreign_keys' && name !== keysAsked);
    return names.map((name) => ({ sql: { kind: 'read', text: `PRAGMA ${name} = ON` }, args: [] }));
  }

  /** Returns the text to send, and records a pragma that is set inside a transaction. */
  #translateSetting(sql: Extract<ClassifiedSql, { readonly kind: 'setting' }>): string {
    const { name, isOn } = sql;
    // Only the stream knows the value. A reader's connection would report its own default.
    if (isOn === undefined) return `SELECT ${Number(this.pragmas.includes(name))} AS ${name}`;
    if (name === 'foreign_keys' && isOn) this.#askForKeys();
    // As in SQLite, this one changes nothing inside a transaction.
    if (name === 'foreign_keys') return noOperation.text;
    this.setPragma(name, isOn);
    return sql.text;
  }

  /**
   * Converts statements for the data service, with the pragmas and counters filled in.
   *
   * @param total total_changes() before the first statement of the connection that will run them
   */
  *translateAll(
    bound: readonly BoundSql[],
    firstSource: ChangesSource,
    total: string,
  ): Sliced<Sql> {
    let changesFrom = firstSource;
    const counters = { rowid: this.counters.rowid, changes: this.counters.changes, total };
    // A batch can name one large stored text many times, which should be rewritten only once.
    const indexes = new Map<ClassifiedSql, number>();
    const table = new TextTable();
    const statements: Statement[] = [];
    const pace = new Pace();
    for (const { sql, args } of bound) {
      let textIndex = indexes.get(sql);
      // A pragma is translated each time, because its value can change within the batch.
      if (sql.kind === 'setting') textIndex = table.indexOf(this.#translateSetting(sql));
      else textIndex ??= table.indexOf(yield* withCounters(sql, counters, changesFrom));
      indexes.set(sql, textIndex);
      statements.push({ text: textIndex, positional: args, named: [] });
      if (changesFrom === 'stream' && statements.length < bound.length && mayChangeRows(sql)) {
        changesFrom = 'connection';
        indexes.clear();
      }
      const estimatedTokens = sql.text.length >> 2;
      if (pace.isDue(1 + estimatedTokens)) yield;
    }
    return { texts: table.texts, statements };
  }

  *updateCounters(statements: readonly BoundSql[], results: readonly Output[]): Sliced<void> {
    const pace = new Pace();
    for (const [at, { sql }] of statements.entries()) {
      const result = results[at];
      if (result !== undefined) this.counters = countersAfter(this.counters, sql, result);
      if (pace.isDue()) yield;
    }
  }
}
