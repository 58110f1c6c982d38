// Writes test/data/releases/VERSION.tar.gz, which every later version must open (releases.test.ts):
// the directory of one node with its archive. Run it once for a release.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { appendFileSync, cpSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readCatalog } from '#backup/store/catalog.ts';
import { openDirectoryStore } from '#backup/store/directory-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { version } from '#base/version.ts';
import { fileOf } from '#test/db/load/support.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { execute } from '#test/http/hrana/client.ts';

/** The file `expected.json`. */
export interface ReleaseData {
  readonly arch: string;
  /** The content hash of the newest state. */
  readonly content: string;
  /** Of the user `admin`, and of `reader`, who is only in the replicated state. */
  readonly passwords: Readonly<Record<string, string>>;
  /** Each gets the same response again, and changes nothing. */
  readonly requests: readonly {
    readonly path: string;
    readonly body: string;
    readonly headers: Readonly<Record<string, string>>;
    readonly response: unknown;
  }[];
}

process.umask(0o077);

const target = join(import.meta.dirname, '../../data/releases', `${version}.tar.gz`);
assert.ok(!existsSync(target), `${target} exists`);

await using cleanUp = new AsyncDisposableStack();
let cluster = await Cluster.startFromNothing(1);
cleanUp.defer(() => cluster.remove());
const { directory, portBase } = cluster;
const node = join(directory, 'n1');
const database = join(node, 'data', 'db');

const post = async (path: string, body: string | Buffer = '', headers = {}) => {
  const { status, text, json } = await cluster.request(0, path, { method: 'POST', body, headers });
  assert.ok(status === 200 && !text.includes('"error"'), text);
  return json;
};
const run = async (...args: readonly string[]): Promise<string> => {
  const { code, stdout, stderr } = await stockade(args);
  assert.equal(code, 0, stderr);
  return stdout.trim();
};
const requests: ReleaseData['requests'][number][] = [];
const record = async (path: string, sql: string, headers = {}): Promise<void> => {
  const body = JSON.stringify([sql]);
  requests.push({ path, body, headers, response: await post(path, body, headers) });
};

/** Its result stays in the database, and answers a repeat. */
const recordRepeatable = async (key: string, sql: string): Promise<void> => {
  const path = '/v3/repeatable';
  const body = JSON.stringify({
    requests: [{ type: 'execute', stmt: { sql } }, { type: 'close' }],
  });
  const refusal = await cluster.request(0, path, { body, headers: { 'idempotency-key': key } });
  const first = {
    'idempotency-key': key,
    'stockade-mark': String(refusal.headers['stockade-mark']),
  };
  await post(path, body, first);
  const headers = { ...first, 'stockade-repeat': '1' };
  requests.push({ path, body, headers, response: await post(path, body, headers) });
};

/** A transaction whose INSERTs share one step of its entry. */
const writeInBulk = async (table: string): Promise<void> => {
  const inserts = [0, 1, 2].map(() => `INSERT INTO ${table} (value) VALUES (random())`);
  const opened = await post('/v3/pipeline', JSON.stringify({ requests: [execute('BEGIN')] }));
  const steps = inserts.map((sql) => ({ stmt: { sql } }));
  const requests = [{ type: 'batch', batch: { steps } }, execute('COMMIT'), { type: 'close' }];
  await post(
    '/v3/pipeline',
    JSON.stringify({ baton: (opened as { baton: string }).baton, requests }),
  );
};

/** Two transactions that are open together, and commit in the other order. */
const writeConcurrently = async (table: string): Promise<void> => {
  const ids: string[] = [];
  for (const name of ['first', 'second']) {
    const { id } = (await post('/db/transaction?concurrent')) as { readonly id: string };
    const insert = `INSERT INTO ${table} (value) VALUES ('${name} ' || random())`;
    await post(`/db/transaction/${id}`, JSON.stringify([insert]));
    ids.unshift(id);
  }
  for (const id of ids) await post(`/db/transaction/${id}/commit`);
};

const schema = `CREATE TABLE item (id INTEGER PRIMARY KEY, value, at DEFAULT CURRENT_TIMESTAMP);
  CREATE INDEX item_value ON item (value);
  CREATE VIRTUAL TABLE words USING fts5(text);
  CREATE TRIGGER copy AFTER INSERT ON item WHEN typeof(new.value) = 'text'
    BEGIN INSERT INTO words VALUES (new.value); END`;
const file = fileOf({ after: (remove) => cleanUp.defer(remove) }, schema);
await post('/db/load', readFileSync(file));
await cluster.execute(0, ['CREATE VIRTUAL TABLE points USING vec0(e float[2])']);
const store = openDirectoryStore(join(directory, 'backups'), systemFiles);
await eventually(
  'the load is backed up',
  async () => (await readCatalog(store)).backups.length > 1,
);

const writeEverything = async (round: string): Promise<void> => {
  await cluster.execute(0, [
    'INSERT INTO item (value) VALUES (random()), (randomblob(40)), (9007199254740993), (NULL)',
    ['INSERT INTO item (value) VALUES (?), (?)', `${round} naïve text`, 0.1],
    ['INSERT INTO item (value) VALUES (:named)', { named: -1 }],
    "INSERT INTO points (e) VALUES ('[1, 2]')",
    `CREATE TABLE ${round} (a)`,
  ]);
  await cluster.request(0, '/db/execute', { body: '["INSERT INTO item (id) VALUES (1)"]' });
  const failing = ['BEGIN', `INSERT INTO ${round} VALUES (0)`, 'INSERT INTO item (id) VALUES (1)'];
  const body = JSON.stringify([...failing, `INSERT INTO ${round} VALUES (0)`, 'COMMIT']);
  await cluster.request(0, '/db/execute', { body });
  const { id } = (await post('/db/transaction')) as { readonly id: string };
  await post(`/db/transaction/${id}`, `["INSERT INTO ${round} VALUES (1)"]`);
  await post(`/db/transaction/${id}/commit`);
  await record('/db/execute', `INSERT INTO ${round} VALUES (2)`, { 'idempotency-key': round });
  await recordRepeatable(`${round}-row`, 'INSERT INTO item (value) VALUES (random()) RETURNING *');
  await writeInBulk('item');
  await writeConcurrently('item');
  await cluster.execute(0, ['ANALYZE']);
  await cluster.execute(0, ['VACUUM']);
};

await writeEverything('applied');
const addUser = ['user', 'add', 'reader', '--perms', 'query', '--generate', '--data', node];
const passwords = { admin: cluster.password, reader: await run(...addUser) };
await cluster.execute(0, ['CREATE VIEW item_ids AS SELECT id FROM item']);
const rules = ['--views', 'item_ids', '--schema', '--audit-reads'];
await run('user', 'add', 'analyst', '--perms', 'query', '--generate', ...rules, '--data', node);
await run('deny', '--user', 'analyst', '--data', node);
await cluster.stop();
cpSync(database, `${database}.before`, { recursive: true });

appendFileSync(join(node, 'node.yaml'), 'cdc:\n  enabled: true\n');
cluster = await Cluster.resume(directory, portBase, 1);
await writeEverything('logged');
for (const sql of [
  'SELECT id, quote(value), at FROM item',
  "SELECT rowid FROM words('text')",
  "SELECT rowid FROM points WHERE e MATCH '[0, 0]' AND k = 5 ORDER BY distance",
  'SELECT * FROM applied UNION ALL SELECT * FROM logged',
])
  await record('/db/query', `SELECT * FROM (${sql})`);
await cluster.stop();
// As after a power failure, only the log has the second round.
rmSync(database, { recursive: true });
cpSync(`${database}.before`, database, { recursive: true });

const verified = await run('backups', 'verify', '--store', join(directory, 'backups.json'));
const expected: ReleaseData = {
  arch: process.arch,
  content: verified.slice(-64),
  passwords,
  requests,
};
writeFileSync(join(directory, 'expected.json'), JSON.stringify(expected, null, 2));
// The certificates would expire, so the test makes new ones.
const paths = ['expected.json', 'auth.json', 'backups.json', 'backups', 'n1/node.yaml', 'n1/data'];
const excluded = ['reserve', 'db.before', '*.sock'].map((name) => `--exclude=${name}`);
execFileSync('tar', ['-czf', target, '--numeric-owner', ...excluded, '-C', directory, ...paths]);
process.stdout.write(`wrote ${target}\n`);
