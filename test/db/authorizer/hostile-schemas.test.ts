// Schemas and requests that try to evade the authorizer, or to break hashing and backups.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { eventsIn } from '#test/db/changes/events.ts';
import { Replicas } from '#test/db/fuzz/replicas.ts';
import { fuzzSchema } from '#test/db/fuzz/schema-fuzz.ts';
import { convertedBytes, fileOf } from '#test/db/load/support.ts';
import { authorizeText, queryJson } from '#test/db/support.ts';

const createReplicas = (t: TestContext, ...requests: readonly string[]): Replicas => {
  const replicas = new Replicas(t, true);
  for (const text of ["CREATE TABLE t(a); INSERT INTO t VALUES ('x')", ...requests]) {
    assert.doesNotMatch(replicas.send([text]), /error|refused/, text.slice(0, 200));
  }
  return replicas;
};

const times = (length: number, text: (at: number) => string): string[] =>
  Array.from({ length }, (_, at) => text(at));
const index = (options: string): string => `CREATE VIRTUAL TABLE f USING fts5(${options})`;
const endless = 'WITH RECURSIVE c(a) AS (SELECT 1 UNION ALL SELECT a + 1 FROM c)';
const endlessView = `CREATE VIEW v AS ${endless} SELECT a AS rowid, a FROM c`;
const child = 'CREATE TABLE p(a PRIMARY KEY); CREATE TABLE c(a REFERENCES p ON DELETE CASCADE)';
const onCascade = `${child}; CREATE TRIGGER g AFTER DELETE ON c BEGIN
  INSERT INTO t SELECT rootpage FROM sqlite_schema; END`;

const validSchemas: Readonly<Record<string, readonly string[]>> = {
  'a generated column that fails': [
    'CREATE INDEX i ON t(a); ALTER TABLE t ADD c TEXT AS (json(a))',
  ],
  '2,000 columns': [
    `CREATE TABLE w(${times(2000, (at) => `c${at}`).join()})`,
    'INSERT INTO w(c7) VALUES (1), (2)',
  ],
  'a contentless index': [index("a, content='', columnsize=0")],
  'an index of a missing table': [index('a, content=missing')],
  'an index of an endless view': [endlessView, index('a, c=v')],
  'a table that refers to itself and to another': [
    'CREATE TABLE n(a PRIMARY KEY, b REFERENCES n, c REFERENCES t DEFERRABLE INITIALLY DEFERRED, d REFERENCES n ON DELETE CASCADE)',
  ],
  'an index named like a shadow table': [
    'CREATE VIRTUAL TABLE t_rowid USING fts5(b, c=t)',
    'INSERT INTO t SELECT value FROM json_each(1)',
  ],
  'a check that SQLite does not trust': ['CREATE TABLE m(a CHECK (a IS NULL OR bm25(a)))'],
  'an index of itself': [index('a, content=f')],
  'an index of a random view': [
    'CREATE VIEW v AS SELECT 1 AS rowid, random() AS a',
    index('a, c=v'),
  ],
  'an index of a virtual table': [
    "CREATE VIRTUAL TABLE g USING fts5(a); INSERT INTO g VALUES ('x')",
    index('a, c=g'),
  ],
  'a view with a duplicate column name': ['CREATE VIEW v AS SELECT * FROM t AS x, t AS y'],
  'counters without a table': ['CREATE TABLE n(a INTEGER PRIMARY KEY AUTOINCREMENT); DROP TABLE n'],
  'statistics and a gap in rowids': ['INSERT INTO t(rowid) VALUES (9)', 'ANALYZE'],
  'a child whose name comes first': [child, 'INSERT INTO p VALUES (1); INSERT INTO c VALUES (1)'],
};

for (const [name, requests] of Object.entries(validSchemas)) {
  test(`hash, snapshot, backup and dump work with ${name}`, (t) =>
    createReplicas(t, ...requests).check());
}

const refusals: readonly (readonly [before: string, text: string, reason: RegExp])[] = [
  ['', 'ALTER TABLE t ADD b AS ("misspelt")', /no such column/],
  ['', 'CREATE TABLE u(rowid, oid, _rowid_)', /all names of the rowid/],
  ['CREATE VIEW f_content AS SELECT 1', index('a, content=t'), /would belong/],
  [index('a'), 'CREATE UNIQUE INDEX i ON f_idx(1 + 1)', /belongs to a virtual table/],
  [index("a, b UNINDEXED, c='', contentless_unindexed=1"), 'ALTER TABLE f RENAME TO g', /behind/],
  [index('name, content=sqlite_schema'), 'INSERT INTO t SELECT * FROM f', /may differ/],
  [index('name, content=sqlite_schema'), "INSERT INTO f(f) VALUES ('rebuild')", /may differ/],
  [index('name, content=sqlite_schema'), 'DELETE FROM f', /may differ/],
  [onCascade, 'DELETE FROM p', /may differ/],
  [onCascade, 'DROP TABLE p', /may differ/],
  [
    `CREATE VIEW v AS SELECT ${times(60, () => 'a').join('+')} FROM t`,
    `ALTER TABLE t RENAME a TO ${'n'.repeat(300_000)}`,
    /more than \d+ bytes/,
  ],
];

for (const [before, text, reason] of refusals) {
  test(`refused: ${text.slice(0, 70)}`, (t) => {
    const result = authorizeText(createReplicas(t, before).reader, text);
    assert.match(result.kind === 'refused' ? result.reason : result.kind, reason);
  });
}

test('a statement fails if a cascaded trigger or a content view cannot be prepared', (t) => {
  const { reader } = createReplicas(
    t,
    `${child}; CREATE TRIGGER g AFTER DELETE ON c BEGIN SELECT 1 FROM missing; END`,
    `CREATE VIEW v AS SELECT 1 AS rowid, a FROM missing, t; ${index('a, c=v')}`,
  );
  for (const text of ['DELETE FROM p', 'SELECT * FROM f'])
    assert.equal(authorizeText(reader, text).kind, 'error');
});

for (const [options, damage] of [
  ['a', 'DROP TABLE f_content'],
  ["a, c=''", "UPDATE f_data SET block = x'00000000ffffffff' WHERE id = 10"],
  ['a, c=t', 'DELETE FROM f_data WHERE id > 10'],
] as const) {
  test(`loading a file fails after ${damage}`, (t) => {
    const setupSql = `CREATE TABLE t(a); ${index(options)}; INSERT INTO f(rowid, a) VALUES (1, 'x')`;
    assert.throws(() => convertedBytes(t, fileOf(t, `${setupSql}; ${damage}`)), {
      code: 'bad_request',
    });
  });
}

test('a dump rebuilds a full-text index whose content is a view', (t) => {
  const view = "CREATE VIEW v AS SELECT t.rowid AS rowid, a FROM t, json_each('[1]')";
  const replicas = new Replicas(t);
  const dump = createReplicas(t, view, index('a, c=v')).dump();
  replicas.send([dump.replaceAll(/^(?:PRAGMA|BEGIN|COMMIT).*/gm, '')]);
  assert.match(queryJson(replicas.reader, ["SELECT rowid FROM f('x')"]), /\[\[1\]\]/);
});

test('a dump that would not load is refused', (t) => {
  assert.throws(() => createReplicas(t, index("a, c=''")).dump(), /is contentless/);
  assert.throws(
    () => createReplicas(t, 'ALTER TABLE t ADD c AS (json(a))').dump(),
    /generated column/,
  );
});

test('views that are slow to prepare do not delay unrelated statements', (t) => {
  // Created from the top down, so that each refers to a view that does not exist yet.
  const views = times(
    15,
    (at) => `CREATE VIEW v${at} AS SELECT x.a FROM v${at + 1} x, v${at + 1} y`,
  );
  const outerViews = times(200, (at) => `CREATE VIEW w${at} AS SELECT * FROM v0`);
  const { reader } = createReplicas(
    t,
    [...outerViews, ...views].join(';'),
    'CREATE TABLE v15(a)',
    'DELETE FROM t',
  );
  assert.equal(reader.contentHash().rows, 0);
});

test('changes are captured beside virtual tables, with defaults as SQLite reads them', (t) => {
  const { directory } = createReplicas(
    t,
    `${index('a')}; CREATE VIRTUAL TABLE É USING fts5(a); CREATE TABLE f_stat(a); CREATE TABLE é_data(a)`,
    'ALTER TABLE t ADD b DEFAULT hello; ALTER TABLE t ADD c DEFAULT "x"',
    'INSERT INTO f_stat VALUES (1); INSERT INTO é_data VALUES (1); DELETE FROM t',
  );
  for (const part of [/ f_stat /, / é_data /, /"b":"hello","c":"x"/])
    assert.match(eventsIn(directory), part);
});

test('an index of É reads É, not é', (t) => {
  const { reader } = createReplicas(
    t,
    'CREATE TABLE É(a); CREATE TABLE é(a)',
    index('a, content=É'),
  );
  const result = authorizeText(reader, 'SELECT * FROM f');
  assert.deepEqual(result.kind === 'allowed' && result.reads, ['f', 'É']);
});

const swap = 'ALTER TABLE t RENAME TO mine; CREATE VIEW t AS SELECT * FROM mine';

for (const [end, reads] of [
  ['nonsense', ['mine', 't']],
  ['DETACH x', ['t']],
] as const) {
  test(`later texts see only the DDL that will run from a text ending in ${end}`, (t) => {
    const { authorizations } = createReplicas(t).reader.authorize({
      texts: [`${swap}; ${end}`, 'SELECT a FROM t'],
    });
    assert.deepEqual(authorizations[1]?.kind === 'allowed' && authorizations[1].reads, reads);
  });
}

for (const first of [
  'CREATE TABLE v AS SELECT json(a) AS a FROM t',
  'UPDATE t SET a = json(a); CREATE TABLE v(a)',
]) {
  test(`no statement runs after DDL that failed or was skipped: ${first}`, (t) => {
    const replicas = createReplicas(t);
    const view = 'CREATE VIEW IF NOT EXISTS v AS SELECT rootpage AS a FROM sqlite_schema';
    const results = replicas.send([first, view, 'INSERT INTO t SELECT a FROM v']);
    assert.match(results, /^\[\{"error":"malformed JSON"\}(?:,\{"error":"not run: [^"]+"\}){2}\]$/);
    assert.match(queryJson(replicas.reader, ['SELECT a FROM t']), /"values":\[\["x"\]\]/);
  });
}

test('failures that do not affect authorization do not stop the request', (t) => {
  const texts = ['CREATE TABLE t(a)', 'UPDATE t SET a = json(a)', 'CREATE TABLE u(a)'];
  assert.match(
    createReplicas(t).send(texts),
    /already exists"\},\{"error":"malformed JSON"\},\{\}\]/,
  );
});

test('the rowid limit of a full-text index holds after ALTER TABLE in the same transaction', (t) => {
  const texts = ['ALTER TABLE t ADD b', 'INSERT INTO f(rowid) VALUES (9223372036854775807)'];
  assert.match(createReplicas(t, index('a')).send(texts, true), /rowid_space_exhausted/);
});

test('replicas and backups stay consistent under random schemas with hostile names', async () => {
  for (let seed = 1; seed <= 8; seed += 1) assert.equal(await fuzzSchema(seed), undefined);
});

test('typical application statements remain allowed', (t) => {
  const replicas = createReplicas(
    t,
    'CREATE TABLE p(a INTEGER PRIMARY KEY); CREATE TABLE c(a REFERENCES p DEFERRABLE INITIALLY DEFERRED)',
    index('a, content=missing'),
    'ANALYZE',
    'SELECT count(*) FROM sqlite_stat1',
    "SELECT rowid FROM f('x')",
    `ALTER TABLE t RENAME TO u; CREATE TABLE q(a INTEGER PRIMARY KEY); INSERT INTO q SELECT * FROM p;
      DROP TABLE p; ALTER TABLE q RENAME TO p`,
  );
  for (const text of [
    'INSERT INTO c VALUES (1); INSERT INTO p VALUES (1)',
    "SELECT name FROM sqlite_master WHERE name NOT LIKE 'sqlite~_%' ESCAPE '~' ORDER BY name",
    'SELECT EXISTS (SELECT 1 FROM sqlite_master WHERE lower(tbl_name) = ? LIMIT 1)',
  ]) {
    const result = authorizeText(replicas.reader, text);
    assert.ok(result.kind === 'allowed', text);
  }
});

test('an exhausted AUTOINCREMENT sequence does not break backups or dumps', async (t) => {
  const replicas = createReplicas(
    t,
    'CREATE TABLE n(id INTEGER PRIMARY KEY AUTOINCREMENT, u NOT NULL)',
  );
  replicas.send(
    times(
      60,
      () => 'INSERT OR IGNORE INTO n VALUES (iif(random() > 0, 0x7fffffffffffffff, 1), NULL)',
    ),
  );
  assert.match(replicas.send(['INSERT INTO n(u) VALUES (1)']), /exhausted/);
  await replicas.check();
});
