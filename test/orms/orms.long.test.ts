// Published libSQL clients and ORMs, unchanged, against three real nodes. They are installed from
// their own lock files on first use. tools/clients/run.mjs checks the Python and Go clients.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { packClient } from '../../tools/package/client-package.mjs';
import { clients, install, installWithPrisma } from './install.ts';

const example = join(import.meta.dirname, '../../docs/examples/drizzle');
const run = promisify(execFile);
const timeout = 600_000;

let cluster: Cluster;
let env: NodeJS.ProcessEnv;

const node = (cwd: string, ...args: readonly string[]) =>
  run(process.execPath, args, { cwd, env, timeout });

before(async () => {
  await Promise.all([installWithPrisma(), install(example)]);
  // The budget that the manual names for small applications, for each of three nodes.
  // An election would abort a transaction, which the unchanged clients do not repeat.
  cluster = await Cluster.startSteady([`--memory-bytes=${3 * 512 * 2 ** 20}`]);
  const urls = cluster.file.nodes.map(({ url }) => url);
  const follower = ((await cluster.waitForLeader()).at + 1) % urls.length;
  env = {
    ...process.env,
    NODE_EXTRA_CA_CERTS: cluster.file.ca,
    DATABASE_URL: urls[follower],
    DATABASE_URLS: urls.join(),
    DATABASE_CA: cluster.file.ca,
    DATABASE_TOKEN: readFileSync(join(cluster.directory, 'application.token'), 'utf8').trim(),
  };
});

after(() => cluster.remove());

test('stockade up keeps the application token private, and prints how to use it', () => {
  assert.equal(statSync(join(cluster.directory, 'application.token')).mode & 0o777, 0o600);
  assert.match(cluster.stdout, /application\.token.*createClient/s);
  assert.doesNotMatch(cluster.stdout, /stk_/);
});

for (const name of ['libsql', 'drizzle', 'kysely', 'prisma']) {
  test(`${name} has exact values, transactions and errors`, async () => {
    await node(clients, `${name}.mjs`);
  });
}

test('each ORM does the same with both functions of our client, on sockets and over HTTPS', async () => {
  await node(clients, 'own.mjs');
});

test('each ORM does the same as a user with a list of tables, after another user has migrated', async () => {
  const tables = ['item', 'pet', 'Book', 'Author'];
  const migrated = [...tables, 'kysely_migration', 'kysely_migration_lock'];
  await cluster.execute(
    0,
    migrated.map((name) => `DROP TABLE IF EXISTS ${name}`),
  );
  const user = (line: string) =>
    stockade(['user', ...line.split(' '), '--data', cluster.directory]);
  const rules = `--read ${tables.join()} --write ${tables.join()}`;
  await user(`add clerk --no-password --perms query,execute,transaction ${rules}`);
  const restricted = { ...env, RESTRICTED_TOKEN: (await user('token add clerk')).stdout.trim() };
  for (const name of ['drizzle', 'kysely', 'prisma'])
    await run(process.execPath, [`${name}.mjs`], { cwd: clients, env: restricted, timeout });
});

test('vector functions agree with libSQL on a local file', async () => {
  await node(clients, 'vectors.mjs');
});

test("the guide's application runs from a .env file, and drizzle-kit rebuilds a table without losing child rows", async () => {
  const copy = join(cluster.directory, '../example');
  cpSync(example, copy, { recursive: true, filter: (path) => !path.endsWith('node_modules') });
  // Node.js also looks in the node_modules of the directory above.
  symlinkSync(join(example, 'node_modules'), join(copy, '../node_modules'));
  await packClient(join(copy, 'node_modules/stockadedb-client'), copy);
  const variables = ['DATABASE_URLS', 'DATABASE_TOKEN', 'DATABASE_CA'];
  writeFileSync(join(copy, '.env'), variables.map((name) => `${name}=${env[name]}\n`).join(''));
  const withOnlyFile = (...args: readonly string[]) =>
    run(process.execPath, args, { cwd: copy, env: { PATH: env['PATH'] }, timeout });
  const kit = (...args: readonly string[]) =>
    withOnlyFile('../node_modules/drizzle-kit/bin.cjs', ...args);
  await kit('migrate');
  assert.match(
    (await withOnlyFile('main.js')).stdout,
    /^rolled back: SQLITE_CONSTRAINT: CHECK constraint failed: not_overdrawn\nAda: 70\nBob: 30\n$/,
  );

  const schema = join(copy, 'schema.js');
  writeFileSync(schema, readFileSync(schema, 'utf8').replace('text().notNull()', 'text()'));
  await kit('generate', '--name', 'nullable');
  assert.match(readFileSync(join(copy, 'migrations/0001_nullable.sql'), 'utf8'), /ALTER COLUMN/);
  writeFileSync(schema, readFileSync(schema, 'utf8').replace('balance >= 0', 'balance >= -10'));
  await kit('generate', '--name', 'rebuild');
  assert.match(
    readFileSync(join(copy, 'migrations/0002_rebuild.sql'), 'utf8'),
    /DROP TABLE `accounts`/,
  );
  await kit('migrate');
  await cluster.execute(0, ['INSERT INTO accounts VALUES (3, NULL, -5)']);
  assert.deepEqual(await cluster.query(0, 'SELECT * FROM transfers'), [[1, 1, 2, 30]]);
});

test('bank transfers through Drizzle keep their total and happen once while leaders are killed', async (context) => {
  const bank = node(clients, 'bank.mjs');
  const { child } = bank;
  context.after(() => child.kill());
  const outcomes = new Map<string, string>();
  const committedKinds: string[] = [];
  createInterface(child.stdout ?? assert.fail()).on('line', (line) => {
    const [id = '', outcome = '', kind = ''] = line.split(' ');
    outcomes.set(id, outcome);
    if (outcome === 'committed') committedKinds.push(kind);
  });
  const count = (expected: string): number =>
    [...outcomes.values()].filter((outcome) => outcome === expected).length;
  const waitForCommits = (): Promise<unknown> => {
    const { length } = committedKinds;
    return eventually('transfers of each kind commit', async () => {
      if (child.exitCode !== null) await bank;
      const since = Map.groupBy(committedKinds.slice(length), (kind) => kind);
      return since.size === 2 && since.values().every((all) => all.length >= 25);
    });
  };
  for (let round = 0; round < 3; round++) {
    await waitForCommits();
    const { at, term } = await cluster.waitForLeader();
    process.kill(cluster.file.nodes[at]?.pid ?? assert.fail(), 'SIGKILL');
    await cluster.waitForLeader(at, term);
  }
  await waitForCommits();
  child.stdin?.end();
  await bank;
  context.diagnostic(
    ['committed', 'failed', 'unknown'].map((outcome) => `${count(outcome)} ${outcome}`).join(', '),
  );

  const stored = (await cluster.query(0, 'SELECT id FROM payment', 'strong')).map(([id]) =>
    String(id),
  );
  assert.equal(new Set(stored).size, stored.length);
  for (const [id, outcome] of outcomes) {
    if (outcome !== 'unknown')
      assert.equal(stored.includes(id), outcome === 'committed', `${id} ${outcome}`);
  }
  const audit = `SELECT sum(balance), sum(balance != 1000
    + (SELECT total(amount) FROM payment WHERE receiver = wallet.id)
    - (SELECT total(amount) FROM payment WHERE sender = wallet.id)) FROM wallet`;
  for (const at of [0, 1, 2]) {
    await eventually(
      'the replica has every transfer',
      async () =>
        (await cluster.query(at, 'SELECT id FROM payment', 'none')).length === stored.length,
    );
    assert.deepEqual(await cluster.query(at, audit, 'none'), [[5000, 0]]);
  }
});
