// Granted views, pragmas and the schema, as the authorizer and a user's rules decide together.
import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { Authorizer } from '#db/authorizer/authorizer.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';
import { TableRules } from '#security/auth/table-rules.ts';

const objectOf = (sql: string): SchemaObject => {
  const [, type = '', name = ''] = /(TABLE|VIEW|INDEX|TRIGGER) (\w+)/.exec(sql) ?? [];
  return { type: type.toLowerCase(), name, sql };
};

const tables = [
  'CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE, salary)',
  'CREATE TABLE mine(id PRIMARY KEY, name) WITHOUT ROWID',
  'CREATE TABLE flag(id)',
  'CREATE INDEX by_salary ON person(salary)',
  'CREATE VIRTUAL TABLE search USING fts5(name, content=person)',
  'CREATE VIEW rich AS SELECT id, name FROM person WHERE salary > 9',
  "CREATE VIEW fields AS SELECT name FROM pragma_table_info('person')",
];
const authorizer = new Authorizer([]);
const migrate = (...sql: readonly string[]) =>
  authorizer.setSchema([...tables, ...sql].map(objectOf));
const analyst = new TableRules(['mine', 'fields', 'search'], ['mine'], { views: ['V'] });

const decide = (text: string, rules = analyst): string => {
  const [result] = authorizer.authorize({ texts: [text], views: analyst.views, foreignKeys: true });
  assert.ok(result?.kind === 'allowed', `${text}: ${JSON.stringify(result)}`);
  return rules.deniedAction(result) ?? 'allowed';
};

const assertAll = (expected: RegExp, texts: readonly string[], rules = analyst): void => {
  for (const text of texts) assert.match(decide(text, rules), expected, text);
};

test('AZ-21 each definition of a view decides anew whether its grant applies', () => {
  const barrier = /append LIMIT -1 OFFSET 0 to/;
  for (const [query, expected] of [
    ['SELECT id, substr(name, 1, 1), id IN (1, 2) FROM main.person AS p', /^allowed/],
    ['SELECT id FROM person WHERE salary', barrier],
    ['SELECT id, id FROM rich limit - 1 /* */ offset 0', /^allowed/],
    ['SELECT id FROM rich', barrier],
    ['SELECT id FROM (rich)', barrier],
    ['SELECT id FROM person WHERE salary -- LIMIT -1 OFFSET 0', barrier],
    ["SELECT id FROM person WHERE name > ' LIMIT -1 OFFSET 0'", barrier],
    ['SELECT id FROM person WHERE id IN (SELECT 1 LIMIT -1 OFFSET 0)', barrier],
    ['SELECT DISTINCT name FROM person', barrier],
    ['SELECT name FROM person, flag', barrier],
    ['SELECT id IN flag FROM person', barrier],
    ['SELECT (SELECT 1) FROM person', barrier],
    ['SELECT rank() OVER (ORDER BY salary) FROM person', barrier],
    ['WITH person AS (SELECT * FROM rich) SELECT id FROM person', barrier],
    ['SELECT id FROM person LIMIT 5', /append OFFSET 0 to/],
    ['SELECT id FROM person LIMIT 5 OFFSET 0', /^allowed/],
    ['SELECT name FROM search LIMIT -1 OFFSET 0', /virtual table/],
  ] as const) {
    migrate(`CREATE VIEW v AS ${query}`);
    for (const what of ['*', 'count(*)'])
      assert.match(decide(`SELECT ${what} FROM v`), expected, query);
  }
  migrate('CREATE TABLE v(id)');
  assertAll(/^read the table/, ['SELECT * FROM v', 'PRAGMA table_info(v)']);
});

test('AZ-21 a view is not granted if an outer query could redefine its TRUE or FALSE', () => {
  const redefinable = /redefine TRUE or FALSE.*write 1 and 0/;
  for (const [query, expected] of [
    ['SELECT id FROM person WHERE salary = TRUE', redefinable],
    ['SELECT id FROM person WHERE salary IS NOT/**/false', redefinable],
    ['SELECT iif(True, 0, salary) FROM person', redefinable],
    ['SELECT id FROM person WHERE id IN (VALUES (2), (true))', redefinable],
    ['SELECT id FROM wrapped JOIN person USING (id)', redefinable],
    ['SELECT id FROM person WHERE name = "ada"', /^no such column/],
    ["SELECT id AS paid FROM person WHERE name = 'true' /* false */", /^allowed/],
    ['SELECT true, answers.false FROM answers', /^allowed/],
    ['SELECT id FROM person WHERE iif(salary, 1, 0)', /^allowed/],
  ] as const) {
    migrate(
      'CREATE TABLE answers(true, false DEFAULT FALSE)',
      'CREATE VIEW paid AS SELECT id FROM person WHERE salary = TRUE',
      'CREATE VIEW wrapped AS SELECT id FROM paid',
      `CREATE VIEW v AS ${query} LIMIT -1 OFFSET 0`,
    );
    const text = 'SELECT 0 AS "true", 1 AS ada FROM json_each((SELECT count(*) FROM v))';
    const [result] = authorizer.authorize({ texts: [text], views: analyst.views });
    assert.match(result?.kind === 'error' ? result.message : decide(text), expected, query);
  }
});

test('AZ-21 the advised replacement for IS TRUE hides the same rows, also if the flag is text', () => {
  migrate('CREATE VIEW v AS SELECT id FROM person WHERE salary IS TRUE LIMIT -1 OFFSET 0');
  const [, advice] = /instead, and (.+) for x IS TRUE/.exec(decide('SELECT * FROM v')) ?? [];
  using database = new DatabaseSync(':memory:');
  const query = `WITH flags(x) AS (VALUES (NULL), (0), (2), (0.5), ('0'), ('1'), ('false'), (''), (x'00'))
    SELECT x FROM flags WHERE (${advice}) IS NOT (x IS TRUE)`;
  assert.deepEqual(database.prepare(query).all(), []);
});

test('AZ-21 a grant covers what the view reads, and nothing that the statement reads itself', () => {
  migrate(
    'CREATE VIEW v AS SELECT id, name COLLATE NOCASE AS name, 1 AS person FROM person',
    'CREATE TRIGGER edit INSTEAD OF DELETE ON v BEGIN DELETE FROM person; END',
  );
  assertAll(/^allowed/, [
    'SELECT person.person FROM main."V" person JOIN v USING (person)',
    'SELECT 1 FROM mine NATURAL JOIN v; SELECT (1, 2, 3) IN v',
    'WITH person AS (SELECT * FROM v) SELECT name FROM person',
    'INSERT INTO mine SELECT id, name FROM v',
    'EXPLAIN QUERY PLAN SELECT * FROM v',
    'PRAGMA table_info(v)',
  ]);
  assertAll(/^read the table person$/, [
    'WITH v AS (SELECT salary FROM person) SELECT * FROM v',
    'SELECT 1 FROM v, person NATURAL JOIN (SELECT 10 AS salary)',
    'SELECT 1 FROM v LEFT JOIN person USING (name)',
    'SELECT 1 FROM v LEFT JOIN (main.person) USING (name)',
    'SELECT 1 FROM v WHERE name NOTNULL OR EXISTS (SELECT 1 FROM person)',
    'SELECT * FROM v; SELECT count(*) FROM person',
    'SELECT * FROM v, search',
  ]);
  assert.equal(decide('DELETE FROM v'), 'write the table v');
  assert.equal(decide('SELECT * FROM v, sqlite_stat1'), 'read the table sqlite_stat1');
  assert.equal(decide('SELECT * FROM v', new TableRules(['v'], [])), 'read the view v');
});

test('AZ-21 a table counts even in a part that only another query plan would run', () => {
  migrate(
    'CREATE VIEW v AS SELECT id, name FROM person',
    'CREATE TABLE own(name TEXT UNIQUE, note)',
  );
  const rules = new TableRules(['mine', 'own', 'search'], [], { views: ['v'] });
  const hidingPlaces = (source: string) => {
    const subquery = `(SELECT count(*) FROM ${source})`;
    return [
      `SELECT 1 FROM v LEFT JOIN mine ON mine.id = v.id AND json(mine.name || ${subquery})`,
      `SELECT note FROM own WHERE name GLOB ? ORDER BY rowid, json(name || ${subquery})`,
    ];
  };
  for (const [source, expected] of [
    ['person NATURAL JOIN (SELECT 10 AS salary)', /table person$/],
    ["(SELECT 1 WHERE 1) AS window, ((main.'Flag'))", /table flag$/i],
    ['mine a JOIN mine b ON 1 IS DISTINCT FROM 2, (mine c, [flag])', /table flag$/],
    ['(WITH flag AS (SELECT 1) SELECT 1 FROM flag, main.flag)', /table flag$/],
    ['pragma_page_count', /table pragma_page_count$/],
    ['sqlite_stat1', /table sqlite_stat1$/],
    ['sqlite_schema', /--schema$/],
    ['search', /table person$/],
    ["v, json_each('[]')", /^allowed/],
    ["(WITH flag AS (SELECT 'flag' AS a) SELECT flag.a, 1 AS person FROM flag)", /^allowed/],
  ] as const)
    assertAll(expected, hidingPlaces(source), rules);
});

test('settings and own tables need no rule, other definitions need --schema, and data stays hidden', () => {
  migrate();
  assertAll(/^allowed/, [
    'PRAGMA read_uncommitted; PRAGMA foreign_keys',
    'SELECT * FROM PRAGMA_user_version',
    'PRAGMA main.table_xinfo("Mine"); PRAGMA foreign_key_list(mine); PRAGMA index_list(mine)',
    'PRAGMA index_info(sqlite_autoindex_mine_1)',
    "SELECT name FROM pragma_table_info('mine', 'main')",
  ]);
  const definitions = [
    'SELECT sql FROM sqlite_master',
    'PRAGMA table_list',
    'PRAGMA index_xinfo(by_salary)',
    'PRAGMA table_info(mine); PRAGMA table_info(person)',
    'PRAGMA table_info(mine); SELECT * FROM pragma_table_info(?)',
    "SELECT * FROM pragma_table_info('mine' || 's')",
    "SELECT * FROM pragma_table_info('mine') WHERE arg = 'person'",
    "SELECT * FROM pragma_table_info('mine'), fields",
  ];
  assertAll(/user rules NAME --schema$/, definitions);
  const withSchema = new TableRules(['fields'], [], { schema: true });
  assertAll(/^allowed/, definitions, withSchema);
  const data = [
    'PRAGMA integrity_check',
    'PRAGMA foreign_key_check',
    'PRAGMA page_count = 1',
    'SELECT * FROM sqlite_sequence',
  ];
  assertAll(/^read the table \w+$/, data, withSchema);
});
