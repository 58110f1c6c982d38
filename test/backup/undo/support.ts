// An archived database whose writes a test can undo, with the code of both kinds of loads.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { readCatalog } from '#backup/store/catalog.ts';
import { runUndo, type UndoChoice } from '#backup/undo/run-undo.ts';
import { messageOf } from '#base/errors.ts';
import { atOnce } from '#base/sliced.ts';
import { Upload } from '#db/load/upload.ts';
import { quoteName } from '#db/sql/names.ts';
import { noBindings, openEngine } from '#db/sqlite/connection.ts';
import { columnsOf, objectsOf, tablesOf } from '#db/sqlite/schema-objects.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { WritePlan } from '#protocol/backend.ts';
import { decodeStatements } from '#protocol/statement-codec.ts';
import { ArchivedDatabase, startSqlite } from '#test/backup/support.ts';
import { stepsOf } from '#test/db/load/support.ts';
import { effects, readerIn, type TestStatement, temporaryDirectory } from '#test/db/support.ts';
import { sectionOf } from '#test/support/manual.ts';

export const loadKinds = ['short', 'long'] as const;

export class Incident extends ArchivedDatabase {
  readonly #t: TestContext;

  constructor(t: TestContext, setup: readonly TestStatement[]) {
    super(t, setup);
    this.#t = t;
  }

  static async open(t: TestContext, ...setup: readonly TestStatement[]): Promise<Incident> {
    const incident = new Incident(t, setup);
    await incident.backUp({ readBack: false, compress: false });
    return incident;
  }

  /** A write that must succeed. By default, those of `thief` are undone. */
  writeAs(user: 'thief' | 'app', ...statements: readonly TestStatement[]): number {
    const index = this.write(statements, { user, foreignKeys: true });
    assert.doesNotMatch(this.lastResults, /error/);
    return index;
  }

  async undo(choice: Partial<UndoChoice> = { conditions: { user: 'thief' } }) {
    if (this.pending.length > 0) await this.archive();
    const { store } = this;
    const path = join(temporaryDirectory(this.#t), 'undo.sql');
    const options = { store, identities: [], path, effects, startSqlite, onProgress: () => {} };
    const fullChoice = { indexes: [], conditions: {}, except: [], keptColumns: [], ...choice };
    const { replay, ...chosen } = await runUndo(await readCatalog(store), {}, fullChoice, options);
    assert.ok(replay);
    const conflicts = replay.report.conflicts.map(
      (one) => `${one.table} ${one.key}: ${one.reason}`,
    );
    return { ...chosen, ...replay.report, conflicts, script: readFileSync(path, 'utf8') };
  }

  /** Loads a script as a node does. Returns the error, or an empty string. */
  async apply(script: string, kind: (typeof loadKinds)[number] = 'short'): Promise<string> {
    const upload = new Upload({ dataDirectory: this.directory, ...effects });
    try {
      upload.write(Buffer.from(script));
      const plan = upload.plan({
        replace: false,
        plan: kind === 'long' ? 'copy' : 'write',
        valuesMax: Infinity,
      });
      assert.equal(plan.kind, kind === 'short' ? 'write' : 'extend');
      if (plan.kind === 'write') return this.#applyWrite(plan);
      const built = await upload.build(this.clock.wallMs()).catch(messageOf);
      if (typeof built === 'string') return built;
      const file = Buffer.alloc(built.bytes);
      upload.read(file, 0);
      this.load(stepsOf(file, this.index, 1_000_000));
      return '';
    } finally {
      upload.close();
    }
  }

  query(sql: string) {
    using engine = this.#openEngine();
    return engine.prepare(sql).all(noBindings, false);
  }

  /** The sorted rows of all tables, with their exact types and bytes, and the triggers in order. */
  state(): Readonly<Record<string, readonly string[]>> {
    using engine = this.#openEngine();
    const tables = tablesOf(engine).filter(
      ({ kind, name }) => kind !== 'shadow' && !/^(?:sqlite|_stockade)_/.test(name),
    );
    const rowsOf = (table: string): readonly string[] => {
      const values = columnsOf(engine, table)
        .stored.map(quoteName)
        .map((name) => `typeof(${name}), iif(typeof(${name}) = 'real', ${name}, hex(${name}))`);
      const rows = engine.prepare(`SELECT ${values.join()} FROM ${quoteName(table)}`);
      return rows
        .all(noBindings, true)
        .map((row) => row.map((value) => (Object.is(value, -0) ? '-0' : value)).join())
        .sort();
    };
    const triggers = objectsOf(engine).filter(({ type }) => type === 'trigger');
    const triggersOf = (name: string) =>
      triggers.flatMap(({ table, sql }) => (table === name ? sql : []));
    return Object.fromEntries(
      tables.map(({ name }) => [name, [...rowsOf(name), ...triggersOf(name)]]),
    );
  }

  #applyWrite({ parts }: WritePlan): string {
    const statements = parts.flatMap((part) => {
      const sql = atOnce(decodeStatements(part));
      return sql.statements.map(({ text, positional }) => ({
        text: sql.texts[text] ?? '',
        positional,
      }));
    });
    const texts = statements.map(({ text }) => text);
    const reader = readerIn(this.#t, this.directory);
    const { authorizations } = reader.authorize({ texts, doubleQuotedStrings: true });
    const authorized = statements.map(({ text, positional }, at): TestStatement => {
      const result = authorizations[at];
      assert.ok(result !== undefined && result.kind !== 'refused', JSON.stringify(result));
      return [result.instead ?? text, ...positional];
    });
    this.write(authorized, { changesSchema: true, foreignKeys: true, transaction: true });
    return this.lastResults.includes('error') ? this.lastResults : '';
  }

  #openEngine() {
    const { database } = currentDatabaseFiles(this.directory, effects.files);
    return openEngine(database, { readonly: true });
  }
}

/** An FTS5 index of `body`, as SQLite's manual maintains one, and a table that shows its terms. */
export const fullTextIndexOf = (table: string, rowid = 'id'): string => {
  const add = `INSERT INTO ft(rowid, body) VALUES (new.${rowid}, new.body);`;
  const remove = `INSERT INTO ft(ft, rowid, body) VALUES ('delete', old.${rowid}, old.body);`;
  return `CREATE VIRTUAL TABLE ft USING fts5(body, content=${table}, content_rowid=${rowid});
    CREATE VIRTUAL TABLE terms USING fts5vocab(ft, instance);
    CREATE TRIGGER ft_insert AFTER INSERT ON ${table} BEGIN ${add} END;
    CREATE TRIGGER ft_delete AFTER DELETE ON ${table} BEGIN ${remove} END;
    CREATE TRIGGER ft_update AFTER UPDATE OF ${rowid}, body ON ${table} BEGIN ${remove} ${add} END`;
};

/** A table `n(i)` of the numbers from 1, for the statement that follows. */
export const withNumbers = (count: number): string =>
  `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${count})`;

/** A schema with a cascade, a hidden rowid, an ordinary trigger and a full-text index. */
export const shop = `CREATE TABLE customer(id INTEGER PRIMARY KEY,
    email TEXT COLLATE NOCASE UNIQUE ON CONFLICT REPLACE, name TEXT COLLATE NOCASE);
  CREATE TABLE orders(id INTEGER PRIMARY KEY AUTOINCREMENT,
    customer REFERENCES customer ON DELETE CASCADE, cents, body, edits DEFAULT 0);
  CREATE TABLE tag(name TEXT PRIMARY KEY, v);
  CREATE TRIGGER stamp AFTER UPDATE OF cents ON orders BEGIN
    UPDATE orders SET edits = edits + 1 WHERE id = new.id; END;
  ${fullTextIndexOf('orders')};
  INSERT INTO customer VALUES (1, 'a', 'ada'), (2, 'b', 'bob');
  INSERT INTO tag VALUES ('x', 1), ('y', 2);
  INSERT INTO orders(customer, cents, body) VALUES (1, 10, 'tea'), (1, 20, 'jam'), (2, 30, 'oil')`;

/** The blocks of code in a section of the guide. */
export const examplesIn = (title: string): readonly string[] => {
  const section = sectionOf('docs/guides/undo.md', title);
  return Array.from(section.matchAll(/^```\w+\n(.*?)^```/gms), ([, code = '']) => code);
};
