// Fills a real, small file system. Mounting it requires root.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  appendFileSync,
  existsSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import { killAndWait, startNode } from '#test/e2e/support/run-node.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { fillDisk, mountSmallDisk } from '#test/support/small-disk.ts';

const mib = 1024 * 1024;

const levelOf = async (cluster: Cluster, at = 0): Promise<string> => {
  const response = await cluster.request(at, '/status');
  return (response.json as { disk: { level: string } }).disk.level;
};

test('DOS-20 a full disk refuses writes, allows reads, deletes and restarts, and recovers when space is freed', async (t) => {
  const disk = mountSmallDisk(t, 400 * mib);
  if (disk === undefined) return skipOutsideCi(t, 'mounting a small file system needs root');
  let cluster = await Cluster.start(1, [], disk);
  t.after(() => cluster.stop());
  const write = (sql: string) => cluster.request(0, '/db/execute', { body: JSON.stringify([sql]) });
  const waitForLevel = (expected: string): Promise<boolean> =>
    eventually(`the disk is ${expected}`, async () => (await levelOf(cluster)) === expected);
  await cluster.execute(0, ['CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)']);
  await cluster.execute(0, ["INSERT INTO t(v) VALUES('a'),('b'),('c')"]);

  fillDisk(disk, 30 * mib);
  await waitForLevel('low');
  const refused = await write("INSERT INTO t(v) VALUES('d')");
  assert.equal(refused.status, 507, refused.text);
  assert.match(refused.text, /"code":"disk_full".*"applied":"no"/);
  await eventually('a trusted user frees space', async () => {
    const { status } = await write("DELETE FROM t WHERE v = 'c'");
    return status === 200;
  });
  assert.deepEqual(await cluster.query(0, 'SELECT COUNT(*) FROM t'), [[2]]);

  fillDisk(disk, 5 * mib);
  await waitForLevel('critical');
  assert.equal((await write('DELETE FROM t WHERE id = 1')).status, 507);
  assert.deepEqual(await cluster.query(0, 'SELECT COUNT(*) FROM t', 'none'), [[2]]);

  // With no space at all, the node starts by releasing its reserve.
  const reserve = join(cluster.file.nodes[0]?.data ?? '', 'reserve');
  assert.equal(await cluster.stop(), 0);
  assert.ok(existsSync(reserve));
  fillDisk(disk, 0);
  const resumed = Cluster.resume(join(disk, 'cluster'), cluster.portBase, 1);
  await eventually('the reserve is freed', () => Promise.resolve(!existsSync(reserve)));
  await eventually('the node listens again', () =>
    cluster.request(0, '/readyz', { timeoutMs: 2000 }).then(
      ({ status }) => status === 503,
      () => false,
    ),
  );
  rmSync(join(disk, 'ballast'));
  cluster = await resumed;
  await waitForLevel('ok');
  await cluster.execute(0, ["INSERT INTO t(v) VALUES('d')"]);
  assert.deepEqual(await cluster.query(0, 'SELECT COUNT(*) FROM t'), [[3]]);
});

test('a database that filled its disk accepts writes and shrinks after rows are deleted', async (t) => {
  const disk = mountSmallDisk(t, 400 * mib);
  if (disk === undefined) return skipOutsideCi(t, 'mounting a small file system needs root');
  const cluster = await Cluster.start(1, [], disk);
  t.after(() => cluster.stop());
  const status = async (sql: string): Promise<number> =>
    (await cluster.request(0, '/db/execute', { body: JSON.stringify([sql]) })).status;
  const { config } = cluster.file.nodes[0] ?? assert.fail();
  await cluster.execute(0, ['CREATE TABLE t(v); CREATE TABLE kept(v)']);
  for (let row = 0; row < 60; row += 1)
    await cluster.execute(0, ['INSERT INTO t VALUES (zeroblob(1000000))']);
  const insert = 'INSERT INTO kept VALUES (1)';
  // Free space varies by tens of MiB as the WAL is truncated and segments are allocated.
  const statusWhenLow = (sql: string): Promise<number> => {
    fillDisk(disk, 30 * mib);
    return status(sql).catch(() => 0);
  };
  await eventually('writes are refused', async () => (await statusWhenLow(insert)) === 507);
  await eventually(
    'the table is dropped',
    async () => (await statusWhenLow('DROP TABLE t')) === 200,
  );
  assert.equal(await cluster.stop(), 0);
  // The disk is too small for more segments of the default size.
  appendFileSync(config, `raft:\n  segmentBytes: ${mib}\n`);
  fillDisk(disk, 30 * mib);
  const first = startNode(t, config);
  await eventually(
    'writes are accepted while disk space is low',
    async () => (await statusWhenLow(insert)) === 200 && (await levelOf(cluster)) === 'low',
  );
  await killAndWait(first, 'SIGTERM');
  writeFileSync(
    config,
    readFileSync(config, 'utf8').replace(/raft:\n.*\n$/, 'db:\n  autoVacuum: 24h\n'),
  );
  fillDisk(disk, 30 * mib);
  const node = startNode(t, config);
  await eventually(
    'the space is reclaimed',
    async () => (await levelOf(cluster).catch(() => '')) === 'ok',
  );
  await killAndWait(node, 'SIGTERM');
});

test('writes go on while a quorum of voters has space, and otherwise only DELETE does', async (t) => {
  const disks = [0, 1].flatMap(() => mountSmallDisk(t, 200 * mib) ?? []);
  if (disks.length === 0) return skipOutsideCi(t, 'mounting a small file system needs root');
  const cluster = await Cluster.withoutNodes(3, `raft:\n  segmentBytes: ${mib}\n`);
  t.after(() => cluster.remove());
  for (const [at, disk] of disks.entries()) {
    const { data } = cluster.node(at);
    execFileSync('/bin/mv', [data, join(disk, 'data')]);
    symlinkSync(join(disk, 'data'), data);
  }
  const serve = (at: number) => cluster.node(at).serve(`--node.avoidLeadership=${at === 2}`);
  const makeLow = (at: number) =>
    eventually('the disk is low', async () => {
      fillDisk(disks[at] ?? assert.fail(), 15 * mib);
      return (await levelOf(cluster, at)) === 'low';
    });
  const insert = () => cluster.tryExecute(0, ['INSERT INTO t VALUES (1)']);
  await Promise.all(cluster.indexes.map(serve));
  await cluster.execute(0, ['CREATE TABLE t(v)']);

  await t.test(
    'a nearly full leader gives way, although one voter avoids the leadership',
    async () => {
      await cluster.transferTo(0);
      await makeLow(0);
      await eventually('a write succeeds', async () => (await insert()).status === 200);
      assert.notEqual(await cluster.leader(), 0);
      assert.equal(await levelOf(cluster), 'low');
    },
  );

  await t.test('a rolling restart beside that follower refuses no write', async () => {
    const keepWriting = async (count: number): Promise<void> => {
      for (let sent = 0; sent < count; sent++) {
        const { status, text } = await insert();
        assert.notEqual(status, 507, text);
        await setTimeout(250);
      }
    };
    for (const at of [2, 1]) {
      const stopped = cluster.node(at).stop();
      // Longer than a leader needs to find a voter silent, and to look at the disks again.
      await keepWriting(20);
      await stopped;
      await serve(at);
      await waitUntilReady(cluster, at);
      // The leader learns from the next heartbeat that this voter could succeed it.
      await keepWriting(2);
      await eventually(
        'the voter that is preferred leads',
        async () => (await cluster.leader()) === 1,
      );
    }
  });

  await t.test('a leader with space names the voters without, and still deletes', async () => {
    await makeLow(1);
    await eventually('the leader names both', async () => {
      await cluster.transferTo(2);
      const { status, text } = await insert();
      return (
        status === 507 && /the disks of n1, n2 have too little space.*"applied":"no"/.test(text)
      );
    });
    await cluster.execute(0, ['DELETE FROM t']);
    rmSync(join(disks[1] ?? assert.fail(), 'ballast'));
    await eventually('writes resume', async () => (await insert()).status === 200);
  });
});
