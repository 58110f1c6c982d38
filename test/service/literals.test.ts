// Replacing literals with parameters changes no authorization, result, error or query plan.
import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import { parameterize } from '#db/sql/parameterize.ts';
import { errorResponseFrom } from '#http/error-response.ts';
import type { Value } from '#protocol/command.ts';
import { TableRules } from '#security/auth/table-rules.ts';
import { RequestAuthorizer } from '#service/authorize.ts';
import { attackedSchema, refusedTexts } from '#test/db/authorizer/hostile-sql.ts';
import { statementTableOf, type TestStatement } from '#test/db/support.ts';
import { openTestApiServer, recordProposals } from '#test/http/test-api-server.ts';
import { fc } from '#test/support/seeded-fast-check.ts';
import { runningRequest } from './support.ts';

const schema = [
  ...attackedSchema,
  'CREATE TABLE job(id INTEGER PRIMARY KEY, state TEXT, n INTEGER CHECK (n <> 9), r REAL, doc)',
  "CREATE INDEX waiting ON job(r) WHERE state IN ('new', 'a')",
  'CREATE UNIQUE INDEX seventh ON job(r) WHERE n = 0x7',
  'CREATE INDEX shifted ON job(n + 3)',
  'CREATE INDEX by_state ON job(state COLLATE NOCASE)',
  `INSERT INTO job WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 40)
     SELECT i, iif(i % 3, i % 6, 'new'), i % 8, (40 - i) / 2.0, json_object('a', i) FROM n`,
  "INSERT INTO t(a, b) VALUES (2, '2'), ('a', 2.5), (x'61', NULL)",
  "INSERT INTO ft VALUES ('a new secret')",
];

/** Each `@` becomes a literal. */
const templates = [
  'SELECT * FROM job WHERE id = @',
  'SELECT * FROM job WHERE state = @ OR n > @ AND r <= -@;',
  "SELECT * FROM job WHERE state IN ('new', @) AND r > @",
  'SELECT * FROM job WHERE n + 3 = @',
  'SELECT * FROM job INDEXED BY seventh WHERE n = @ AND r > @',
  'SELECT * FROM job WHERE state LIKE @ AND id NOT BETWEEN @ AND @',
  'SELECT * FROM job WHERE doc ->> @ = @ OR @',
  'SELECT * FROM job WHERE (n, state) > (@, @) ORDER BY n, @ LIMIT 3 OFFSET @',
  'SELECT * FROM job WHERE likelihood(n = @, @) AND CAST(r AS DECIMAL(@)) /* @ */',
  'SELECT id, @, n + @, (SELECT b FROM t WHERE a = @) FROM job WHERE id < @',
  'SELECT n IS DISTINCT FROM -@, count(*) FILTER (WHERE n > @) FROM job WHERE id > @',
  'SELECT n % @ FROM job WHERE id > @ GROUP BY n % @, @ HAVING count(*) > @',
  'SELECT * FROM (SELECT a, @ FROM t WHERE b <> @) LEFT JOIN job ON n = @',
  'SELECT * FROM (SELECT state FROM job UNION VALUES (@)) WHERE state = @',
  'SELECT * FROM t, @ WHERE @.a = @',
  'SELECT * FROM t WHERE a IN @ OR b = @@',
  'SELECT * FROM t WHERE (@ AND EXISTS (SELECT 1 FROM v WHERE k = @))',
  'SELECT * FROM t WHERE a = @ OR b = "a"',
  'SELECT * FROM ft WHERE ft MATCH @',
  'SELECT name FROM pragma_table_info(@)',
  'WITH c AS (SELECT a, -@ FROM t WHERE id > @) SELECT * FROM c WHERE a <> @',
  'INSERT INTO job VALUES (@, @, @, @, @)',
  'INSERT INTO t(a, b) VALUES (@, -@), (- -@, -(@)), (@ || @, @ - @) RETURNING a, b + @',
  'INSERT INTO t(a, @) VALUES (date(@) IS NULL, json(@))',
  'INSERT INTO t(a) SELECT name FROM pragma_table_info(@)',
  'INSERT INTO job(n, r) VALUES (7, @) ON CONFLICT(r) WHERE n = @ DO UPDATE SET doc = @',
  'INSERT INTO ft(ft, rank) VALUES (@, @)',
  'INSERT INTO logged VALUES (@)',
  'UPDATE job SET n = n + @, state = CASE n WHEN @ THEN @ ELSE @ END WHERE id > @',
  'UPDATE t SET b = @ AND json(a), @ = @',
  'DELETE FROM job WHERE n IN (@, @) LIMIT @',
  'PRAGMA table_info(@)',
];

/** Pagination, optional filters and prefixes, which scan the table if they have parameters. */
const planSensitive = [
  'SELECT * FROM job WHERE id > 30 OR (id = 30 AND n > 4) ORDER BY id LIMIT 5',
  'SELECT * FROM job WHERE (id = 12 AND n < 4) or id < 12 ORDER BY id DESC LIMIT 5',
  "SELECT * FROM job WHERE ('x' IS NULL OR id = 5)",
  'DELETE FROM job WHERE ((6) ISNULL OR id = 5)',
  "SELECT * FROM job WHERE like('ne%', state) AND n > 4",
  "SELECT * FROM job WHERE like('ne%', state, '!') AND n > 4",
  "SELECT * FROM job WHERE state LIKE 'ne%' ESCAPE ('!')",
  `SELECT * FROM job WHERE "like"('ne%', state, '!') AND n > 4`,
  "SELECT * FROM job WHERE glob('ne*', state) AND n > 4",
];

const edgeCases = `0 1 2 3 7 9 007 0.0 0.5 2. .5 7.0 1e3 0x7 1_0 99999 9223372036854775807
  9223372036854775808 0x1ffffffffffffffff NULL x'' X'61' x'6' '' '2' 'a' 'b' 't' 'v' 'new' 'n%' 'now'
  '$.a' 'secret' 'pgsz' 'it''s' '?' '--' '\0' '\ud800' '_stockade_meta' 'dbstat'`.split(/[ \n]+/);

const literals = fc.oneof(
  { weight: 6, arbitrary: fc.constantFrom(...edgeCases) },
  fc.bigInt(-(2n ** 64n), 2n ** 64n).map(String),
  fc.stringMatching(/^\d{1,11}\.\d{1,11}$/),
  fc.string({ unit: 'grapheme' }).map((text) => `'${text.replaceAll("'", "''")}'`),
);

const texts = fc
  .tuple(fc.constantFrom(...templates), fc.array(literals, { minLength: 9, maxLength: 9 }))
  .map(([template, [...values]]) => template.replaceAll('@', () => values.pop() ?? ''));

const open = async (context: TestContext) => {
  const { send, backend } = await openTestApiServer(context);
  const post = async (...statements: readonly string[]): Promise<string> =>
    (await send('POST', '/db/request', { user: 'admin', body: JSON.stringify(statements) })).text;
  assert.doesNotMatch(await post(...schema), /error/);
  return { post, backend, newAuthorizer: () => new RequestAuthorizer(backend) };
};

const decide = (authorizer: RequestAuthorizer, statement: TestStatement, tables?: TableRules) =>
  Promise.resolve()
    .then(() => authorizer.authorize(runningRequest(statementTableOf([statement]), tables)))
    .then(
      (sql) => ({ kind: 'authorized', ...sql }) as const,
      (error: unknown) => ({ kind: 'refused', ...errorResponseFrom(error) }) as const,
    );

test('a cached decision equals a fresh one for the text as it was sent', async (context) => {
  const { newAuthorizer } = await open(context);
  const caching = newAuthorizer();
  const rules = fc.constantFrom(undefined, new TableRules(['t', 'job'], ['t', 'logged']));
  const comparable = (decision: Awaited<ReturnType<typeof decide>>) =>
    decision.kind === 'refused'
      ? decision
      : { ...decision, texts: [], analyzedTexts: [], statements: [] };
  const property = fc.property(texts, rules, async (text, tables) => {
    // A statement that comes with a value keeps its literals.
    const fresh = await decide(newAuthorizer(), [text, null], tables);
    assert.deepEqual(comparable(await decide(caching, text, tables)), comparable(fresh));
  });
  const examples = refusedTexts.map(([, text]): [string, undefined] => [text, undefined]);
  await fc.assert(property, { numRuns: 2000, examples });
  assert.ok(caching.hits > 200);
});

test('what is run has the rows, column names, error and plan of what was sent', async (context) => {
  const authorizer = (await open(context)).newAuthorizer();
  const database = new Database(':memory:').defaultSafeIntegers().exec(schema.join(';'));
  context.after(() => database.close());
  const rowsOf = (text: string, values: readonly Value[] = []) =>
    database.prepare<[readonly Value[]], unknown[]>(text).raw().all(values);
  const outcomeOf = (text: string, values: readonly Value[] = []) => {
    database.exec('BEGIN');
    try {
      const statement = database.prepare(text);
      return {
        plan: rowsOf(`EXPLAIN QUERY PLAN ${text}`, values).map((step) => step[3]),
        result: statement.reader
          ? [statement.columns(), rowsOf(text, values)]
          : statement.run(values).changes,
        tables: [rowsOf('SELECT * FROM t'), rowsOf('SELECT * FROM job')],
      };
    } catch (error) {
      return String(error);
    } finally {
      database.exec('ROLLBACK');
    }
  };
  let replaced = 0;
  const property = fc.property(texts, async (text) => {
    const decision = await decide(authorizer, text);
    if (decision.kind === 'refused' || decision.rewritten || decision.texts[0] === text) return;
    replaced += 1;
    const values = decision.statements[0]?.positional;
    assert.deepEqual(outcomeOf(decision.texts[0] ?? '', values), outcomeOf(text));
  });
  const examples = planSensitive.map((text): [string] => [text]);
  await fc.assert(property, { numRuns: 2000, examples });
  assert.ok(replaced > 500);
});

test('with statistics, a computed constant gets the plan that SQLite chooses for it', (context) => {
  const database = new Database(':memory:').exec(`CREATE TABLE t(common, spread);
    CREATE INDEX by_common ON t(common); CREATE INDEX by_spread ON t(spread);
    INSERT INTO t WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 3000)
      SELECT iif(i < 2900, 5, i), i FROM n; ANALYZE`);
  context.after(() => database.close());
  for (const value of ['5', '(5)', '+5', '-(-5)', 'abs(-5)', "CAST('5' AS INT)", 'round(5.2)']) {
    const sent = `SELECT * FROM t WHERE common = ${value} AND spread > 2000`;
    const { text, values } = parameterize(sent, new Set()) ?? assert.fail(sent);
    const plan = database.prepare(`EXPLAIN QUERY PLAN ${text}`).all(values);
    assert.match(JSON.stringify(plan), /by_spread/, text);
  }
});

test('texts that differ only in their values are authorized once', async (context) => {
  const { post, backend } = await open(context);
  const round = async (id: number): Promise<void> => {
    const name = `\ufeffn°${id}`;
    await post(`INSERT INTO t VALUES (${id}, '${name}', -${id}.5)`);
    await post(`UPDATE t SET b = b + ${2 * id} WHERE id = ${id}`);
    const { results } = JSON.parse(await post(`SELECT * FROM t WHERE id = ${id}`));
    assert.deepEqual(results[0].values, [[id, name, id - 0.5]]);
  };
  await round(100);
  const { authorize } = backend.calls;
  for (let id = 101; id < 110; id++) await round(id);
  assert.equal(backend.calls.authorize, authorize);
});

test('double-quoted strings are replaced only where they cannot be columns', async (context) => {
  const authorizer = new RequestAuthorizer((await open(context)).backend, true);
  const database = new DatabaseSync(':memory:', { enableDoubleQuotedStringLiterals: true });
  context.after(() => database.close());
  database.exec('CREATE TABLE t(id INTEGER PRIMARY KEY, a, b); INSERT INTO t VALUES (1, 2, 3)');
  const rowsAfter = (text: string, values: readonly string[]) => {
    database.exec('BEGIN');
    const rows = database.prepare(`${text} RETURNING *`).all(...values);
    database.exec('ROLLBACK');
    return rows;
  };
  const cases: readonly (readonly [string, ...string[]])[] = [
    [`INSERT INTO "t"("a", "b") VALUES ("b", "it's ""x""")`, 'b', `it's "x"`],
    ['REPLACE INTO t(a) VALUES ("true"), ("rowid"), ("")', 'true', 'rowid', ''],
    ['INSERT INTO t(a, b) VALUES ("a", (SELECT max("a", "b") FROM t))', 'a'],
    [
      'INSERT INTO t VALUES ("1", "a", NULL) ON CONFLICT("id") DO UPDATE SET (a, b) = ("b", "a")',
      '1',
      'a',
    ],
    ['INSERT INTO t(a) VALUES ("a") UNION SELECT ("a") FROM t', 'a'],
    ['UPDATE t SET a = (VALUES ("b"))'],
  ];
  for (const [text, ...values] of cases) {
    const decision = await decide(authorizer, text);
    assert.equal(decision.kind, 'authorized', text);
    assert.deepEqual(decision.statements[0]?.positional, values, text);
    assert.deepEqual(rowsAfter(decision.texts[0] ?? '', values), rowsAfter(text, []), text);
    assert.equal(parameterize(text, new Set(), false), undefined);
  }
});

test('a literal stays in the text from the moment that an index contains it', async (context) => {
  const { post, backend } = await open(context);
  const commands = recordProposals(backend);
  const text = "DELETE FROM t WHERE a ->> '$.id' = 5";
  await post(text);
  await post("CREATE INDEX by_id ON logged(a ->> '$.id')", text);
  await post(text);
  assert.deepEqual(
    commands.map((command) => command.texts.at(-1)),
    ['DELETE FROM t WHERE a ->> ? = ?', text, "DELETE FROM t WHERE a ->> '$.id' = ?"],
  );
});

test('only a single query or data change without parameters is parameterized', () => {
  for (const text of [
    'CREATE VIEW w AS SELECT a FROM t WHERE a = 5',
    'EXPLAIN SELECT a FROM t WHERE a = 5',
    'PRAGMA user_version = 5',
    'DELETE FROM t WHERE a = 5; PRAGMA user_version = 5',
    'SELECT a FROM t WHERE a = 5 AND b = ?',
    "UPDATE sqlite_schema SET sql = 'x'",
    `SELECT a FROM t WHERE a IN (${'5,'.repeat(40_000)}5)`,
  ]) {
    assert.equal(parameterize(text, new Set()), undefined);
  }
});
