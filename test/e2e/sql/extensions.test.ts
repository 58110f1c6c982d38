// Vectors and an operator's extension on three real nodes. The steps build on each other.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import { compileSample, needsCompiler } from '#test/db/extensions/support.ts';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';
import { retryUntilReady } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';

const everyNode = [0, 1, 2];

const randomVector =
  'json_array(random() % 99, random() % 99, random() % 99, 1 + abs(random() % 9))';

/** Each node computes the values for itself. */
const randomWrites = [
  `INSERT INTO doc(v) SELECT vector32(${randomVector}) FROM json_each('[1,2,3,4,5,6,7,8]')`,
  'INSERT INTO near(e, kind) SELECT vec_normalize(v), id % 3 FROM doc ORDER BY id DESC LIMIT 8',
  `UPDATE doc SET v = vec_add(v, '[1,0,0,0]'), distance = vector_distance_cos(v, '[1,2,3,4]')
     WHERE id IN nearest`,
  `UPDATE near SET e = ${randomVector} WHERE random() % 5 = 0`,
  'DELETE FROM near WHERE random() % 7 = 0',
];

const searches = [
  "SELECT id FROM vector_top_k('doc_v', '[3,1,4,1]', 10)",
  "SELECT rowid, distance FROM near WHERE e MATCH '[1,0,0,1]' AND kind = 1 AND k = 10",
];

test('vectors and extensions in a cluster', async (t) => {
  // The steps choose whether the node with the extension, or the one that crashes, leads.
  const cluster = await Cluster.withoutNodes(3, `raft: { electionMs: ${steadyElectionMs} }\n`);
  t.after(() => cluster.remove());
  const configOf = (at: number): string => cluster.node(at).config;
  const statusOf = async (at: number): Promise<string> =>
    (await cluster.request(at, '/status').catch(() => undefined))?.text ?? '';
  const restart = async (at: number, signal: NodeJS.Signals): Promise<void> => {
    await cluster.node(at).stop(signal);
    cluster.node(at).start();
    await waitUntilReady(cluster, at);
  };
  const send = (at: number, ...statements: readonly unknown[]) =>
    retryUntilReady(() => cluster.request(at, '/db/request', { body: JSON.stringify(statements) }));
  const rowsOn = (at: number, sql: string) => cluster.queryReplica(at, sql);
  const neighboursOn = (at: number) => Promise.all(searches.map((sql) => rowsOn(at, sql)));

  await Promise.all(everyNode.map((at) => restart(at, 'SIGINT')));

  await t.test(
    'random vector writes leave all nodes equal, although leaders are killed',
    async () => {
      await cluster.execute(0, [
        'CREATE TABLE doc(id INTEGER PRIMARY KEY, v F32_BLOB(4), distance)',
        'CREATE INDEX doc_v ON doc(libsql_vector_idx(v))',
        "CREATE VIEW nearest AS SELECT id FROM vector_top_k('doc_v', '[1,1,1,1]', 3)",
        'CREATE VIRTUAL TABLE near USING vec0(e float[4], kind integer, chunk_size=8)',
      ]);
      // The next step needs some rows, however few of the writes below succeed.
      await cluster.execute(0, [...randomWrites, ...randomWrites, ...randomWrites]);
      const body = JSON.stringify(randomWrites);
      for (let round = 0; round < (isFullSize ? 2 : 1); round++) {
        const { at } = await cluster.waitForLeader();
        const follower = (at + 1) % 3;
        const writes = Array.from({ length: 20 }, () =>
          cluster.request(follower, '/db/execute', { body }).catch(() => undefined),
        );
        await Promise.race(writes);
        await Promise.all([restart(at, 'SIGKILL'), ...writes]);
        await cluster.execute(follower, randomWrites);
      }
      await assertReplicasMatch(cluster);
    },
  );

  await t.test('a restored backup gives the same neighbours', async () => {
    const expected = await neighboursOn(0);
    assert.ok(expected.every(({ length }) => length > 1));
    const options = { ca: readFileSync(cluster.file.ca), auth: `admin:${cluster.password}` };
    const [response] = await once(get(`${cluster.node(0).url}/db/backup`, options), 'response');
    const body = await buffer(response);
    await cluster.execute(0, ['DELETE FROM doc', 'DROP TABLE near']);
    const headers = { 'content-type': 'application/octet-stream' };
    const loaded = await retryUntilReady(() => cluster.request(0, '/db/load', { headers, body }));
    assert.equal(loaded.status, 200, loaded.text);
    for (const at of everyNode) assert.deepEqual(await neighboursOn(at), expected);
  });

  if (needsCompiler.skip !== false) return skipOutsideCi(t, needsCompiler.skip);
  const sample = compileSample(join(cluster.directory, '..'));
  const addExtension = async (at: number): Promise<void> => {
    appendFileSync(configOf(at), `db:\n  extensions:\n    - ${JSON.stringify(sample)}\n`);
    await restart(at, 'SIGINT');
  };

  await t.test('an extension is added node by node, and the others get snapshots', async () => {
    await addExtension(0);
    await cluster.node(0).makeLeader();
    await cluster.execute(0, ['CREATE TABLE t(a)', 'INSERT INTO t VALUES (twice(21))']);
    for (const at of [1, 2]) {
      await eventually(`node ${at} has the row`, async () => {
        const response = await cluster.request(at, '/db/query?level=none&q=SELECT+a+FROM+t');
        return response.text.includes('[[42]]');
      });
    }
    await cluster.execute(0, randomWrites);
    await assertReplicasMatch(cluster);
    for (const at of [1, 2]) await addExtension(at);
    await cluster.execute(0, ['CREATE INDEX i ON t(twice(a))']);
    for (const at of everyNode)
      assert.deepEqual(await rowsOn(at, 'SELECT twice(a) FROM t'), [[84]]);
  });

  const crashOn = (at: number) => `INSERT INTO t VALUES (crash_below(${cluster.node(at).pid}))`;

  await t.test('a crash on the leader costs its request', async () => {
    await cluster.node(0).makeLeader();
    const response = await send(0, crashOn(0));
    assert.match(response.text, /"applied":"no"/);
    await cluster.execute(0, ['INSERT INTO t VALUES (2)']);
    assert.deepEqual(await rowsOn(0, 'SELECT a FROM t ORDER BY a'), [[2], [42]]);
  });

  await t.test(
    'a follower that crashes on an entry raises an alarm and takes a snapshot',
    async () => {
      await cluster.node(0).makeLeader();
      await cluster.execute(0, [crashOn(1)]);
      await eventually('the alarm is raised', async () =>
        /"apply_stalled"/.test(await statusOf(1)),
      );
      await waitUntilReady(cluster, 1);
      assert.deepEqual(await rowsOn(1, 'SELECT a FROM t ORDER BY a'), [[1], [2], [42]]);
      await cluster.execute(0, randomWrites);
      await assertReplicasMatch(cluster);
    },
  );

  await t.test('an altered file, or a name that it lacks, stops the start', async () => {
    await cluster.node(2).stop();
    const failedStart = async () => (await cluster.node(2).start().expectExit(78)).stderr;
    const config = readFileSync(configOf(2), 'utf8');
    writeFileSync(configOf(2), config.replace('"run_sql"', '"misspelt"'));
    assert.match(await failedStart(), /sample\.so does not add misspelt/);
    appendFileSync(sample.path, 'x');
    assert.match(await failedStart(), /sample\.so has the SHA-256/);
  });
});
