// What better-sqlite3 does without promising it.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { noBindings, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';

test("a connection is in SQLite's defensive mode, and returns to it after an error", () => {
  using engine = openEngine(':memory:', { readonly: false });
  engine.execute('CREATE VIRTUAL TABLE search USING fts5(a); PRAGMA writable_schema = ON');
  const assertDefensive = (): void => {
    for (const table of ['search_content', 'sqlite_schema'])
      assert.throws(() => engine.execute(`DELETE FROM ${table}`), /may not be modified/);
  };
  assertDefensive();
  assert.throws(
    () => engine.executeWithoutDefensive('DELETE FROM search_content; SELECT missing'),
    /no such column/,
  );
  assertDefensive();
});

test("the binding's own errors count as SQL errors, because any other would stop every writer", () => {
  using engine = openEngine(':memory:', { readonly: false });
  for (const [text, bindings, code] of [
    ['SELECT 1; SELECT 2', noBindings, 'SQLITE_ERROR'],
    ['SELECT ?', noBindings, 'SQLITE_RANGE'],
    ['SELECT 1', { anonymous: [1] }, 'SQLITE_RANGE'],
    ['SELECT :a', noBindings, 'SQLITE_RANGE'],
    ['SELECT :a', { anonymous: [], named: { b: 1 } }, 'SQLITE_RANGE'],
  ] as const) {
    assert.throws(
      () => engine.prepare(text).all(bindings, false),
      (thrown) => sqlErrorFrom(thrown)?.code === code,
      text,
    );
  }
});
