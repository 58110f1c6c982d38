// Compares the classification of random statements with SQLite's authorizer callback.
import assert from 'node:assert/strict';
import { constants, DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { statementRuleOf } from '#db/sql/statement-rules.ts';
import { type ParsedStatement, parseText } from '#db/sql/statement-text.ts';
import { fc } from '#test/support/seeded-fast-check.ts';

const schema = `CREATE TABLE t(id INTEGER PRIMARY KEY, a, b); CREATE TABLE u(a UNIQUE);
  CREATE VIEW v AS SELECT a FROM t; CREATE INDEX i ON t(a);`;

// Each space is replaced by a random separator.
const samples: readonly string[] = [
  'SELECT a FROM t WHERE id = ?',
  'SELECT * FROM v , u WHERE "t" . a = :n',
  "SELECT count ( * ) , 'it''s' , x'00' , 1.5e3 , 0x1f FROM t",
  'WITH c ( x ) AS ( SELECT 1 ) SELECT x FROM c',
  'WITH c AS ( SELECT 1 ) INSERT INTO t ( a ) SELECT * FROM c RETURNING id',
  'VALUES ( 1 ) , ( 2 )',
  'INSERT INTO t ( a ) VALUES ( ? ) ON CONFLICT DO NOTHING',
  'REPLACE INTO u VALUES ( @x )',
  'UPDATE t SET a = $a WHERE b = ?2',
  'DELETE FROM u WHERE a IN ( SELECT a FROM t )',
  'EXPLAIN DELETE FROM u',
  'EXPLAIN QUERY PLAN SELECT 1',
  'CREATE TABLE n ( a )',
  'CREATE TEMP TABLE n ( a )',
  'CREATE TRIGGER n AFTER INSERT ON t BEGIN DELETE FROM u ; SELECT CASE WHEN 1 THEN 2 END ; END',
  'DROP VIEW v',
  'REINDEX i',
  'ANALYZE t',
  'PRAGMA foreign_keys = ON',
  'PRAGMA table_info ( t )',
  'PRAGMA main . cache_size ( 10 )',
  "ATTACH ':memory:' AS x",
  'DETACH x',
  'BEGIN IMMEDIATE',
  'COMMIT',
  'SAVEPOINT s',
  'VACUUM',
  "SELECT load_extension ( 'x' )",
  'SELECT * FROM pragma_optimize',
  'SELECT * FROM dbstat',
];

const separator = fc.oneof(
  {
    weight: 40,
    arbitrary: fc.constantFrom(' ', '\n', '\t', '\f', '\r', '/**/', '/* ; */', '--\n', '-- ;\n'),
  },
  { weight: 1, arbitrary: fc.constantFrom('', '\v', '\ufeff', ';', '\u00a0', '\0', '\u200b') },
);
const additions = [
  '',
  '',
  '',
  ';',
  ';;',
  '-- x',
  '/* x',
  "'",
  '"',
  '`',
  '[',
  ')',
  'EXPLAIN ',
  '?',
  'END;',
  '\\',
];

const text = fc
  .tuple(
    fc.constantFrom(...additions),
    fc.array(fc.constantFrom(...samples), { minLength: 1, maxLength: 2 }),
    fc.iterator(separator),
    fc.constantFrom(...additions),
    fc.boolean(),
  )
  .map(([before, parts, between, after, lower]) => {
    const words = parts.join(' ; ').split(' ');
    const joined = words.reduce((all, word) => `${all}${between.next().value}${word}`);
    const sql = `${before}${joined}${after}`;
    return lower ? sql.toLowerCase() : sql;
  });

const writeActions = new Set<number>([
  constants.SQLITE_INSERT,
  constants.SQLITE_UPDATE,
  constants.SQLITE_DELETE,
]);
const readActions = new Set<number>([
  constants.SQLITE_SELECT,
  constants.SQLITE_READ,
  constants.SQLITE_FUNCTION,
  constants.SQLITE_RECURSIVE,
]);
const forbiddenActions = new Set<number>([
  constants.SQLITE_PRAGMA,
  constants.SQLITE_ATTACH,
  constants.SQLITE_DETACH,
  constants.SQLITE_TRANSACTION,
  constants.SQLITE_SAVEPOINT,
]);

/** The actions that SQLite reports for a text; undefined if it cannot be prepared. */
const actionsOf = (database: DatabaseSync, sql: string): readonly number[] | undefined => {
  const actions: number[] = [];
  database.setAuthorizer((action, _first, second) => {
    actions.push(action);
    assert.ok(!(action === constants.SQLITE_FUNCTION && second === 'load_extension'));
    return constants.SQLITE_OK;
  });
  try {
    database.prepare(sql);
    return actions;
  } catch {
    return undefined;
  } finally {
    database.setAuthorizer(null);
  }
};

const check = (
  parsed: ParsedStatement,
  oracle: DatabaseSync,
  engine: Database.Database,
): boolean => {
  const actions = actionsOf(oracle, parsed.text);
  if (actions === undefined) return false;
  // The writer emulates the former, and the latter is what replaces an ignored statement.
  if (parsed.access === 'connection' || parsed.text === 'PRAGMA no_operation') return true;
  // The authorizer refuses to explain transaction control.
  if (parsed.explained && statementRuleOf(parsed.verb)?.access === 'connection') return true;
  if (parsed.verb !== 'PRAGMA')
    assert.ok(!actions.some((action) => forbiddenActions.has(action)), parsed.text);
  // Throws if the text was split wrongly and contains a second statement.
  const statement = engine.prepare(parsed.text);
  if (parsed.access === 'read') {
    assert.ok((statement.readonly || parsed.explained) && statement.reader, parsed.text);
    const ok = (action: number): boolean =>
      readActions.has(action) || parsed.explained || parsed.verb === 'PRAGMA';
    assert.ok(actions.every(ok), parsed.text);
  } else if (parsed.access === 'write') {
    assert.ok(
      actions.every((action) => readActions.has(action) || writeActions.has(action)),
      parsed.text,
    );
  }
  assert.notEqual(parsed.access, 'unknown', parsed.text);
  // Binding fails unless SQLite found the same parameters.
  const values: Record<string, number> = {};
  let anonymous = 0;
  for (const name of parsed.parameters) {
    if (name === undefined) anonymous += 1;
    else values[name] = 1;
  }
  const bindings: unknown[] = Array.from({ length: anonymous }, () => 1);
  if (parsed.named) bindings.push(values);
  statement.bind(...bindings);
  return true;
};

test('SQL-40 classification never understates what a statement does', async (t) => {
  const oracle = new DatabaseSync(':memory:');
  oracle.exec(schema);
  const engine = new Database(':memory:');
  engine.exec(schema);
  t.after(() => {
    oracle.close();
    engine.close();
  });
  let accepted = 0;
  await fc.assert(
    fc.property(text, (sql) => {
      const { statements, refusal } = parseText(sql);
      if (refusal !== undefined) return;
      for (const parsed of statements) {
        if (parsed.refusal === undefined && check(parsed, oracle, engine)) accepted += 1;
      }
    }),
    { numRuns: 20_000 },
  );
  // The test is meaningful only if many statements are accepted.
  assert.ok(accepted > 2000, String(accepted));
});
