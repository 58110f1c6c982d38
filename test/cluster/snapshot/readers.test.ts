// An API server's readers switch to the new database when a snapshot is installed.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { createLogger } from '#base/telemetry/logger.ts';
import { ReaderPool } from '#db/workers/reader/reader-pool.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { renderBits } from '#protocol/outcome.ts';
import {
  bytesOf,
  cluster,
  filledWriter,
  receiveSnapshot,
  snapshotOf,
} from '#test/db/snapshot/support.ts';
import { temporaryDirectory, writerIn } from '#test/db/support.ts';

const openPool = (t: TestContext, directory: string): ReaderPool => {
  const pool = new ReaderPool({
    residentBytes: () => 0,
    directory,
    readersMax: 2,
    cores: 1,
    now: () => performance.now(),
    log: createLogger('fatal', 'json', { node: 'a', part: 'api' }),
  });
  t.after(() => pool.close());
  return pool;
};

const tables =
  "SELECT group_concat(name) FROM sqlite_schema WHERE name NOT LIKE '\\_%' ESCAPE '\\'";

const runQuery = async (pool: ReaderPool): Promise<string> => {
  const command = encodeCommand({
    texts: [tables],
    statements: [{ text: 0, positional: [], named: [] }],
    transaction: false,
    schemaIndex: 0,
    changesSchema: false,
    user: 'ada',
    requestId: 'r',
  });
  const render = renderBits.wanted | renderBits.rows;
  const read = { render, rowsMax: 10, bytesMax: 10_000, command };
  const reply = await pool.read({ user: 'ada', requestId: 'r' }, read, 600_000);
  return 'json' in reply ? reply.json.toString() : reply.code;
};

test('renewed readers use the installed snapshot, also for pending queries', async (t) => {
  const [origin, directory] = [temporaryDirectory(t), temporaryDirectory(t)];
  filledWriter(t, origin, ['CREATE TABLE new (x)']).close();
  const snapshot = await snapshotOf(t, origin);
  const old = filledWriter(t, directory, ['CREATE TABLE old (x)']);
  const pool = openPool(t, directory);
  assert.match(await runQuery(pool), /\["old"\]/);
  old.close();
  const { generation } = await receiveSnapshot(directory, snapshot.offer, bytesOf(snapshot));
  writerIn(t, directory, { cluster, generation }).removeLeftovers(false);
  // Until they are renewed, readers keep the old database.
  assert.match(await runQuery(pool), /\["old"\]/);
  const pending = runQuery(pool);
  pool.renew();
  assert.match(await pending, /\["new"\]/);
  assert.match(await runQuery(pool), /\["new"\]/);
});
