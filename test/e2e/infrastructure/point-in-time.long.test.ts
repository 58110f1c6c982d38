// Bank transfers under leader kills, archived to a real S3 server with encryption, and restored to
// random indexes. `npm run test:archive` runs it at full size.
import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { rangesOf, readCatalog } from '#backup/store/catalog.ts';
import { readIdentities } from '#backup/store/open-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { positionIn } from '#db/backup/backup-state.ts';
import { hashContent } from '#db/reader/content-hash.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { restoreFrom } from '#test/backup/support.ts';
import { fileOf } from '#test/db/load/support.ts';
import { contentHashes } from '#test/e2e/support/writes.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { initFirst, prepareEmptyCluster } from '#test/harness/join.ts';
import { retryUntilReady } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { startEncryptedStore } from './encrypted-store.ts';
import { requires } from './programs.ts';

process.umask(0o077);

const { kills, transfersPerStep, clients, pauseMs } = isFullSize
  ? { kills: 12, transfersPerStep: 1500, clients: 8, pauseMs: 0 }
  : { kills: 2, transfersPerStep: 24, clients: 2, pauseMs: 60 };

const accounts = 50;
const schema = [
  'CREATE TABLE account(id INTEGER PRIMARY KEY, cents INTEGER CHECK (cents >= 0))',
  "CREATE TABLE transfer(source, target, cents, at DEFAULT (datetime('now', 'subsec')))",
  `CREATE TRIGGER book AFTER INSERT ON transfer BEGIN
    UPDATE account SET cents = cents - new.cents WHERE id = new.source;
    UPDATE account SET cents = cents + new.cents WHERE id = new.target; END`,
  `WITH RECURSIVE n(id) AS (SELECT 0 UNION ALL SELECT id + 1 FROM n LIMIT ${accounts})
    INSERT INTO account SELECT id, 1000 FROM n`,
];
/** Some exceed the balance, and fail. */
const transfer = JSON.stringify([
  `INSERT INTO transfer(source, target, cents)
    VALUES(abs(random() % ${accounts}), abs(random() % ${accounts}), abs(random() % 500))`,
]);

/** Sends transfers to random nodes, whether or not they are up. */
const startTransfers = (cluster: Cluster) => {
  let isRunning = true;
  const counts = { plain: 0, interactive: 0 };
  const post = async (path: string, body = '') => {
    const { status, json } = await cluster.request(randomInt(3), path, { method: 'POST', body });
    assert.equal(status, 200);
    return json as { readonly id?: string };
  };
  const send = async (): Promise<boolean> => {
    if (randomInt(8) > 0) {
      await post('/db/execute', transfer);
      counts.plain += 1;
      return true;
    }
    const path = `/db/transaction/${(await post('/db/transaction')).id}`;
    try {
      await post(path, transfer);
      await post(path, transfer);
    } finally {
      await post(`${path}/commit`);
    }
    counts.interactive += 1;
    return true;
  };
  const running = Array.from({ length: clients }, async () => {
    while (isRunning) {
      await eventually('a transfer', () => send().catch(() => !isRunning));
      await setTimeout(pauseMs);
    }
  });
  const stop = (): Promise<unknown> => {
    isRunning = false;
    return Promise.all(running);
  };
  return { counts, stop };
};

test('restores to any index match the cluster', requires('age', 'weed'), async (t) => {
  const { directory, store, storeFile, key, wrongKey } = await startEncryptedStore(t);
  const interval = isFullSize ? '20s' : '4s';
  const settings = `backup:\n  auto:\n    store: '${storeFile}'\n    interval: ${interval}\n`;
  const cluster = await Cluster.startWith(settings);
  t.after(() => cluster.remove());
  const newestBackup = async () => (await readCatalog(store)).backups.at(-1)?.index ?? 0;
  await eventually('the first backup is stored', async () => (await newestBackup()) > 0);
  await cluster.execute(0, schema);

  /** The content hash that a node's own database had at an index. */
  const hashes = new Map<number, string>();
  const sample = (at: number): number => {
    const { database } = currentDatabaseFiles(cluster.file.nodes[at]?.data ?? '', systemFiles);
    using engine = openEngine(database, { readonly: true, busyTimeoutMs: 60_000 });
    engine.execute('BEGIN');
    const { index } = positionIn(engine);
    hashes.set(index, hashContent(engine, false).digest);
    return index;
  };
  const sampleLeader = async (): Promise<number> => sample((await cluster.waitForLeader()).at);
  const post = async (path: string, body: string | Buffer, headers = {}): Promise<string> => {
    const response = await retryUntilReady(() => cluster.request(0, path, { body, headers }));
    assert.equal(response.status, 200, response.text);
    return response.text;
  };

  const transfers = startTransfers(cluster);
  t.after(transfers.stop);
  const runTransfers = async (at: number): Promise<void> => {
    for (let samples = 0; samples < 8; samples++) {
      const goal = transfers.counts.plain + transfersPerStep / 8;
      await eventually('transfers succeed', async () => transfers.counts.plain >= goal);
      const known = hashes.size;
      await eventually('the node is at a new index', async () => {
        sample(at);
        return hashes.size > known;
      });
    }
  };
  for (let kill = 0; kill < kills; kill++) {
    const { at, term } = await cluster.waitForLeader();
    const survivor = (at + 1) % 3;
    await cluster.execute(at, [`ALTER TABLE transfer ADD COLUMN note${kill} DEFAULT ${kill}`]);
    await runTransfers(survivor);
    process.kill(cluster.file.nodes[at]?.pid ?? assert.fail(), 'SIGKILL');
    await cluster.waitForLeader(survivor, term);
    await runTransfers(survivor);
    await eventually('the old leader is back', async () => {
      return (await cluster.request(at, '/readyz').catch(() => undefined))?.status === 200;
    });
  }

  // Backups are taken between a write and its retries, and after a VACUUM and a load.
  const deposit = () =>
    post('/db/execute', '["UPDATE account SET cents = cents + 1"]', { 'Idempotency-Key': 'once' });
  const awaitBackup = async (): Promise<number> => {
    const index = await sampleLeader();
    await eventually('a later backup is stored', async () => (await newestBackup()) >= index);
    return index;
  };
  await deposit();
  await awaitBackup();
  await deposit();
  const chosen = [await sampleLeader()];
  await cluster.execute(0, ['VACUUM']);
  chosen.push(await sampleLeader());
  const filler = 'CREATE TABLE filler AS SELECT randomblob(2000000) AS a';
  await post('/db/load', readFileSync(fileOf(t, [...schema, filler].join(';'))));
  await deposit();
  chosen.push(await awaitBackup());
  await runTransfers(0);
  await transfers.stop();
  assert.ok(transfers.counts.interactive > 0);
  const lastIndex = await sampleLeader();
  await eventually('a follower reports that all is archived', async () => {
    const follower = ((await cluster.waitForLeader()).at + 1) % 3;
    const { json } = await cluster.request(follower, '/status?key=archive.archived_index');
    return Number(json) >= lastIndex;
  });
  // A stopping leader would flush its archive.
  for (const { pid } of cluster.file.nodes) process.kill(pid, 'SIGKILL');
  await cluster.remove();
  t.diagnostic(`${JSON.stringify(transfers.counts)} transfers, ${lastIndex} entries`);

  await t.test('leader changes have left one range', async () => {
    assert.equal(rangesOf(await readCatalog(store)).length, 1);
  });

  await t.test('twenty random indexes have their content hash', async () => {
    const source = { store, identities: readIdentities(key, systemFiles) };
    const others = [...hashes.keys()].filter((index) => !chosen.includes(index));
    for (let count = 0; count < 20; count++)
      chosen.push(...others.splice(randomInt(others.length), 1));
    for (const index of chosen) {
      const { content } = await restoreFrom(t, source, { before: index + 1 });
      assert.equal(content, hashes.get(index), `entry ${index}`);
    }
  });

  await t.test('each backup replays into the next, but not with a wrong key', async () => {
    const verified = await stockade(['backups', 'verify', '--store', storeFile, '--identity', key]);
    assert.equal(verified.code, 0, verified.stderr);
    assert.ok(verified.stdout.endsWith(`${hashes.get(lastIndex)}\n`), verified.stdout);
    const output = ['--output', join(directory, 'out.sqlite')];
    const refused = await stockade([
      'restore',
      '--store',
      storeFile,
      '--identity',
      wrongKey,
      ...output,
    ]);
    assert.match(refused.stderr, /for another key.*timeline 1: entries \d+ to \d+/s);
  });

  await t.test('the store and the key alone start a new cluster', async () => {
    const next = await prepareEmptyCluster();
    t.after(() => next.remove());
    const keyed = join(directory, 'keyed.json');
    const storeSettings = JSON.parse(readFileSync(storeFile, 'utf8'));
    writeFileSync(keyed, JSON.stringify({ ...storeSettings, identityFile: key }));
    const first = await initFirst(next);
    appendFileSync(first.config, `restore:\n  auto:\n    store: '${keyed}'\n`);
    await first.serve();
    assert.deepEqual(await contentHashes(next, 1), [hashes.get(lastIndex)]);
  });
});
