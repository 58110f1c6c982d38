// Makes a database file of a dump, on the operator's machine, for dumps that are too large to be
// loaded as text. The server checks that file as it checks any other. SQLite's defences are up for
// every statement of the dump, and it has no journal: after an error the file is good for nothing.
import {
  type DeterministicFunctions,
  defineDeterministicFunctions,
} from '#db/deterministic-functions.ts';
import { type Engine, noBindings, openEngine, sqlErrorFrom } from '#db/engine.ts';
import { isMachineError } from '#db/machine-errors.ts';
import { literal, quoted } from '#db/names.ts';
import { virtualTableFrom } from '#db/virtual-tables.ts';
import { CodedError } from '#errors.ts';
import { unreachable } from '#invariant.ts';
import { loadFileBytesMax } from '#limits.ts';
import { DumpReader, type DumpStatement, refuseDump } from './dump-reader.ts';
import { type DumpStep, dumpStepFrom, type VirtualRow } from './dump-step.ts';
import { pageBytes } from './load-bounds.ts';

/** Sorting for an index goes to files without a name, so that memory stays bounded. */
const settingsText = `PRAGMA page_size = ${pageBytes}; PRAGMA journal_mode = OFF;
  PRAGMA synchronous = OFF; PRAGMA foreign_keys = OFF; PRAGMA temp_store = FILE;
  PRAGMA trusted_schema = ON; PRAGMA max_page_count = ${loadFileBytesMax / pageBytes}`;

/** rqlite writes the counters among the tables by name, maybe before any table that has one. */
const sequenceText = `CREATE TABLE _stockade_counted(id INTEGER PRIMARY KEY AUTOINCREMENT);
  DROP TABLE _stockade_counted`;

/** Longest part of SQLite's words in an error: they may quote the dump. */
const saidCharactersMax = 300;

const cutOff = 'it ends here, before its COMMIT or within a statement: it is cut off';

const errorAt = (line: number, thrown: unknown): unknown => {
  const error = sqlErrorFrom(thrown);
  if (error === undefined) return thrown;
  const said = error.message.slice(0, saidCharactersMax).replaceAll(/\p{Cc}/gu, ' ');
  if (!isMachineError(error.code) || error.code === 'SQLITE_CORRUPT') {
    return refuseDump(line, said, thrown);
  }
  const code = error.code === 'SQLITE_FULL' ? 'disk_full' : 'storage_failed';
  return new CodedError(code, `line ${line} of the dump: ${said}`, {
    hint: `Nothing was sent. The database may have ${loadFileBytesMax} bytes, and needs its room in the temporary folder (TMPDIR).`,
    cause: thrown,
  });
};

/** Builds one file. Behind an error only `close` may be called. */
export class DumpBuilder {
  readonly #engine: Engine;
  readonly #functions: DeterministicFunctions;
  readonly #reader = new DumpReader();
  /** Virtual tables that were made, by the names of their shadow tables. */
  readonly #owners = new Map<string, VirtualRow>();
  /** Those whose shadow tables come in the dump: these are ordinary tables until the COMMIT. */
  readonly #bare = new Set<VirtualRow>();
  #place: 'before' | 'within' | 'behind' = 'before';
  #hasCounters = false;
  #statements = 0;

  /**
   * @param path an empty file
   * @param timeMs what 'now' is for defaults and triggers, as `seed` is their source of `random()`
   */
  constructor(path: string, timeMs: number, seed: Uint8Array) {
    this.#engine = openEngine(path, { readonly: false, busyTimeoutMs: 0 });
    // Indexes and generated columns must compute as they will on the server.
    this.#functions = defineDeterministicFunctions(this.#engine);
    this.#functions.startEntry(timeMs, seed);
    this.#engine.executeUndefended(settingsText);
  }

  /**
   * Takes the next bytes, cut anywhere.
   *
   * @throws CodedError `backup_invalid`, `disk_full`, `storage_failed`, each with the line
   */
  write(bytes: Uint8Array): void {
    for (const statement of this.#reader.take(bytes)) this.#run(statement);
  }

  /** No more bytes come; the file is whole when this returns. @throws as `write` */
  finish(): void {
    for (const statement of this.#reader.end()) this.#run(statement);
    if (this.#place !== 'behind') throw refuseDump(this.#reader.line, cutOff);
  }

  close(): void {
    this.#engine.close();
    this.#functions.close();
  }

  #run({ text, line, ended }: DumpStatement): void {
    const step = dumpStepFrom(text);
    const fault = ended || step.kind === 'commit' ? this.#misplaced(step) : cutOff;
    if (fault !== undefined) throw refuseDump(line, fault);
    this.#functions.startStatement(this.#statements++);
    try {
      this.#perform(step, line);
    } catch (thrown) {
      throw errorAt(line, thrown);
    }
  }

  /** Only one transaction around all shows that nothing is missing at the end. */
  #misplaced({ kind }: DumpStep): string | undefined {
    if (kind === 'nothing' || kind === 'refused') return undefined;
    const wanted = kind === 'begin' ? 'before' : kind === 'refill' ? 'behind' : 'within';
    if (this.#place === wanted) return undefined;
    return 'this is out of place: a dump has its tables and rows between one BEGIN and one COMMIT';
  }

  #perform(step: DumpStep, line: number): void {
    switch (step.kind) {
      case 'refused':
        throw refuseDump(line, step.reason.slice(0, saidCharactersMax));
      case 'nothing':
        break;
      case 'begin':
        this.#engine.execute('BEGIN');
        this.#place = 'within';
        break;
      case 'commit':
        this.#commit();
        break;
      case 'create':
        this.#makeRoomFor(step.table);
        this.#engine.prepare(step.text).run(noBindings);
        break;
      case 'virtual':
        if (step.bare) this.#bare.add(step.row);
        else this.#createVirtual(step.row);
        break;
      case 'rows':
      case 'refill':
        // Each token of it is on a list. Prepared statements, millions of them, would keep their
        // memory until they are collected.
        this.#engine.execute(step.text);
        break;
      case 'counter':
        if (!this.#hasCounters) this.#engine.execute(sequenceText);
        this.#hasCounters = true;
        for (const text of step.texts) this.#engine.execute(text);
        break;
      default:
        unreachable(step);
    }
  }

  #createVirtual(row: VirtualRow): void {
    this.#engine.prepare(row.sql).run(noBindings);
    for (const name of virtualTableFrom(row.name, row.sql)?.made ?? []) this.#owners.set(name, row);
  }

  /** rqlite writes a virtual table, then its shadow tables: only these have the rowids. */
  #makeRoomFor(table: string): void {
    const owner = this.#owners.get(table);
    if (owner === undefined || this.#bare.has(owner)) return;
    this.#engine.execute(`DROP TABLE ${quoted(owner.name)}`);
    this.#bare.add(owner);
  }

  #commit(): void {
    this.#engine.execute('COMMIT');
    this.#place = 'behind';
    if (this.#bare.size === 0) return;
    for (const { name, sql } of this.#bare) {
      const row = `'table', ${literal(name)}, ${literal(name)}, 0, ${literal(sql)}`;
      this.#engine.executeUndefended(
        `PRAGMA writable_schema = ON; INSERT INTO sqlite_schema VALUES(${row})`,
      );
    }
    this.#engine.readSchemaAnew();
    // One that lacks its shadow tables says so when it is opened.
    for (const { name } of this.#bare) this.#engine.prepare(`SELECT * FROM ${quoted(name)}`);
  }
}
