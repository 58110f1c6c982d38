// `stockade migrate` applies each file once, and all or nothing.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadSchemaChangesMax } from '#base/limits.ts';
import { directoryWith } from '#test/cli/migrations/support.ts';
import { fileOf } from '#test/db/load/support.ts';
import { Cluster } from '#test/harness/cluster.ts';

const init = `CREATE TABLE "Team" ("id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, "name" TEXT);
CREATE TABLE "Player" ("team" INTEGER REFERENCES "Team" ("id") ON DELETE CASCADE);
INSERT INTO "Team" VALUES (1, 'red'), (2, NULL);
INSERT INTO "Player" VALUES (1), (2);`;

/** In the form that Prisma writes. */
const rebuild = (name: string): string => `-- RedefineTables
PRAGMA defer_foreign_keys=ON;
PRAGMA foreign_keys=OFF;
CREATE TABLE "new_Team" ("id" INTEGER NOT NULL PRIMARY KEY AUTOINCREMENT, "name" TEXT NOT NULL);
INSERT INTO "new_Team" ("id", "name") SELECT "id", ${name} FROM "Team";
DROP TABLE "Team";
ALTER TABLE "new_Team" RENAME TO "Team";
PRAGMA foreign_keys=ON;
PRAGMA defer_foreign_keys=OFF;`;

/** Each file logs its number, in a table that would take it twice. */
const logging = (count: number): Record<string, string> =>
  Object.fromEntries(
    Array.from({ length: count }, (_, at) => [
      `${at + 1}_step.sql`,
      `CREATE TABLE IF NOT EXISTS log(n); INSERT INTO log VALUES (${at + 1})`,
    ]),
  );

const loggedOnce = (count: number) => Array.from({ length: count }, (_, at) => [at + 1]);
const logSql = 'SELECT n FROM log ORDER BY rowid';

test('migrations on one node', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  const data = ['--data', cluster.directory];
  const migrate = (files: Record<string, string>, ...args: readonly string[]) =>
    cluster.command(['migrate', directoryWith(t, files), ...args, ...data]);
  const reset = (sql = 'PRAGMA user_version = 1') =>
    cluster.command(['restore', fileOf(t, sql), '--force', ...data]).expectExit();
  const query = (sql: string) => cluster.query(0, sql);
  const tables = async () =>
    (
      await query(
        "SELECT name FROM sqlite_schema WHERE name NOT GLOB '*sqlite_*' AND name NOT GLOB '_*' ORDER BY 1",
      )
    ).flat();
  const first = { '1_init/migration.sql': init };

  await t.test('a file that fails leaves nothing, and the earlier ones stay', async () => {
    const { stdout, stderr } = await migrate({
      ...first,
      '2_name/migration.sql': rebuild('"name"'),
    }).expectExit(1);
    assert.equal(stdout, 'applied: 1_init\n');
    assert.match(stderr, /2_name.migration.sql: line 5 .*NOT NULL constraint failed/);
    const tooLong = 'DROP TABLE IF EXISTS t;\n'.repeat(loadSchemaChangesMax);
    for (const [sql, message] of [
      [
        'BEGIN; CREATE TABLE a(x); COMMIT;\nBEGIN; INSERT INTO b VALUES (1); COMMIT',
        /line 2 .*no such table/,
      ],
      [
        'CREATE TABLE a(x); DROP TABLE Team; CREATE TABLE Team(id PRIMARY KEY)',
        /cannot drop the table Team/,
      ],
      [
        'PRAGMA foreign_keys=OFF; ALTER TABLE Team RENAME TO a; CREATE TABLE Team(id PRIMARY KEY); DROP TABLE a',
        /--allow broken-keys/,
      ],
      [`CREATE TABLE a(x);\n${tooLong}INSERT INTO Player VALUES (7)`, /on a copy.*FOREIGN KEY/s],
    ] as const)
      assert.match((await migrate({ ...first, '2_bad.sql': sql }).expectExit(1)).stderr, message);
    assert.deepEqual(await tables(), ['Player', 'Team', 'stockade_migrations']);
    assert.deepEqual(await query('SELECT number, name FROM stockade_migrations'), [
      ['1', '1_init'],
    ]);
  });

  const both = { ...first, '5_name/migration.sql': rebuild(`coalesce("name", 'none')`) };
  await t.test('child rows survive a rebuild, which is pending until it has run', async () => {
    assert.equal((await migrate(both, '--pending').expectExit()).stdout, '5_name\n');
    assert.equal((await migrate(both).expectExit()).stdout, 'applied: 5_name\n');
    assert.deepEqual(await query('SELECT name FROM Player JOIN Team ON id = team ORDER BY id'), [
      ['red'],
      ['none'],
    ]);
    assert.equal((await migrate(both).expectExit()).stdout, '');
  });

  await t.test('a file that was changed, renumbered or slipped in stops all', async () => {
    for (const [files, message] of [
      [{ ...both, '1_init/migration.sql': `${init} -- later` }, /has changed since it was applied/],
      [{ ...both, '3_merged.sql': 'SELECT 1' }, /3_merged.sql is new, but comes before 5_name/],
      [{ ...first, '6.sql': both['5_name/migration.sql'] }, /with another number, as 5_name/],
    ] as const)
      assert.match(
        (await migrate({ ...files, '9.sql': 'CREATE TABLE a(x)' }).expectExit(5)).stderr,
        message,
      );
    assert.deepEqual(await tables(), ['Player', 'Team', 'stockade_migrations']);
  });

  await t.test('an existing database is refused until its files are marked', async () => {
    await reset(
      'CREATE TABLE log(n); INSERT INTO log VALUES (1), (2); CREATE TABLE goose_db_version(id)',
    );
    assert.match(
      (await migrate(logging(3)).expectExit(5)).stderr,
      /goose_db_version.*--mark-applied/s,
    );
    await migrate(logging(3), '--mark-applied', '2').expectExit();
    assert.deepEqual(await query(logSql), loggedOnce(2));
    await migrate(logging(3)).expectExit();
    assert.deepEqual(await query(logSql), loggedOnce(3));
  });
});

test('migrations on three nodes', async (t) => {
  const cluster = await Cluster.withoutNodes(3);
  t.after(() => cluster.remove());
  await Promise.all(cluster.indexes.map((at) => cluster.node(at).serve()));
  const migrate = (at: number, count: number) =>
    cluster.command([
      'migrate',
      directoryWith(t, logging(count)),
      '--data',
      cluster.node(at).directory,
    ]);

  await t.test('commands that run at once apply each file once, in order', async () => {
    await cluster.waitForLeader();
    await Promise.all([0, 0, 1].map((at) => migrate(at, 10).expectExit()));
    assert.deepEqual(await cluster.query(0, logSql), loggedOnce(10));
  });

  await t.test('so do those on the leader and on a follower, if the leader is killed', async () => {
    const { at } = await cluster.waitForLeader();
    const follower = (at + 1) % 3;
    const runs = [migrate(follower, 25), migrate(at, 25)];
    await Promise.all(runs.map((run) => run.waitForOutput(/applied/)));
    await cluster.node(at).kill();
    await runs[0]?.expectExit();
    await cluster.node(at).serve();
    await runs[1]?.expectExit();
    assert.deepEqual(await cluster.query(follower, logSql), loggedOnce(25));
  });
});
