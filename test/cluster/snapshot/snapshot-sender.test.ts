// Scheduling of outgoing snapshots, with a real database and snapshot process and a fake transport.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { type NodeName, nodeNameFrom } from '#base/identity/names.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { SnapshotSender } from '#cluster/snapshot/snapshot-sender.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { Role } from '#raft/ready.ts';
import { logIndex, term } from '#raft/types.ts';
import type { OutgoingSnapshot } from '#replication/transport/transport.ts';
import { createCallNetwork } from '#test/cluster/peers/local-calls.ts';
import { filledWriter, listSnapshotFiles } from '#test/db/snapshot/support.ts';
import { effects, execute, temporaryDirectory } from '#test/db/support.ts';
import { createDriver } from '#test/replication/events.ts';
import { until } from '#test/replication/transport/nodes.ts';

const [b, c, d] = ['b', 'c', 'd'].map(nodeNameFrom) as [NodeName, NodeName, NodeName];

const setUp = (t: TestContext) => {
  const directory = temporaryDirectory(t);
  const writer = filledWriter(t, directory, ['CREATE TABLE x (y)']);
  const sent = new Map<NodeName, OutgoingSnapshot>();
  const aborted: NodeName[] = [];
  const results: string[] = [];
  const events: string[] = [];
  const softState = { role: 'leader' as Role, term: term(5), leader: undefined };
  const checker = {
    canServe: true,
    hasDiverged: false,
    outcomes: { index: 2 },
    onSnapshotOffered: () => undefined,
    onDatabaseDamaged: (follower: string) => events.push(`damaged, for ${follower}`),
  };
  const configurations = {
    isSwitched: false,
    at: (_index: number): Uint8Array | undefined => undefined,
  };
  const node = {
    softState,
    checker,
    configurations,
    commitIndex: 100,
    entryTerm: 1,
    compactedIndex: 0,
    replicas: new Set<NodeName>(),
    driver: createDriver(),
  };
  const sender = new SnapshotSender({
    self: 'n1',
    directory,
    log: createLogger('fatal', 'json', { node: 'a', part: 'test' }),
    transport: {
      sendSnapshot: (to, snapshot) => {
        sent.set(to, snapshot);
        return () => {
          aborted.push(to);
          snapshot.onEnd({ kind: 'failed', reason: 'aborted' });
        };
      },
    },
    raft: {
      softState,
      get commitIndex() {
        return logIndex(node.commitIndex);
      },
      termAt: (index) => (index < node.compactedIndex ? undefined : term(node.entryTerm)),
      reportSnapshot: (to, complete) => results.push(`${to} ${complete ? 'complete' : 'failed'}`),
    },
    driver: node.driver,
    isReadReplica: (name) => node.replicas.has(name),
    configurations,
    calls: createCallNetwork()('a'),
    checker,
    alarms: { raise: (name) => events.push(name), clear: () => events.push('cleared') },
  });
  t.after(() => sender.stop());
  const isClean = (): boolean => listSnapshotFiles(directory)['snapshots']?.length === 0;
  return { node, directory, writer, sender, sent, aborted, results, events, isClean };
};

test('two followers share one snapshot, the third waits for one of them to end', async (t) => {
  const { writer, sender, sent, results } = setUp(t);
  assert.equal(sender.heldIndex, undefined);
  sender.request(b, 2);
  sender.request(c, 2);
  sender.request(d, 2);
  // A repeated request has no effect.
  sender.request(b, 2);
  await until('two transfers have started', () => sent.size === 2);
  assert.deepEqual([...sent.keys()], [b, c]);
  assert.equal(sender.heldIndex, 2);
  const [first, second] = [sent.get(b), sent.get(c)];
  assert.deepEqual(first?.announcement, second?.announcement);
  assert.equal(first?.announcement.index, writer.state.appliedIndex);
  assert.equal(first?.announcement.senderTerm, 5);

  execute(writer, ['INSERT INTO x VALUES (1)']);
  first?.onEnd({ kind: 'complete' });
  await until('the third transfer has started', () => sent.size === 3);
  // The snapshot is shared for as long as a transfer reads it.
  assert.deepEqual(sent.get(d)?.announcement, second?.announcement);
  const { bytes = 0, digest } = second?.announcement ?? {};
  const content = (await second?.read(0, bytes)) ?? Buffer.alloc(0);
  assert.equal(createHash('sha256').update(content).digest('hex'), digest);
  second?.onEnd({ kind: 'complete' });
  sent.get(d)?.onEnd({ kind: 'complete' });
  assert.deepEqual(results, ['b complete', 'c complete', 'd complete']);
  assert.equal(sender.heldIndex, undefined);

  sender.request(b, 3);
  await until('a new snapshot', () => sent.get(b) !== first);
  assert.equal(sent.get(b)?.announcement.index, writer.state.appliedIndex);
});

test('a waiting voter displaces a read replica, and overtakes those that wait', async (t) => {
  const { node, sender, sent, aborted } = setUp(t);
  const voter = nodeNameFrom('e');
  node.replicas = new Set([b, c, d]);
  for (const replica of node.replicas) sender.request(replica, 2);
  await until('two transfers have started', () => sent.size === 2);
  assert.deepEqual(aborted, []);
  sender.request(voter, 2);
  await until('a third has started', () => sent.size === 3);
  assert.deepEqual([aborted, [...sent.keys()]], [[c], [b, c, voter]]);
});

test('a transfer that compaction overtakes is abandoned, with an alarm', async (t) => {
  const { node, sender, sent, aborted, events } = setUp(t);
  sender.request(b, 2);
  await until('the transfer has started', () => sent.has(b));
  node.compactedIndex = sent.get(b)?.announcement.index ?? 0;
  node.driver.emit('commit', logIndex(100));
  assert.deepEqual(aborted, []);
  node.compactedIndex += 1;
  node.driver.emit('commit', logIndex(100));
  assert.deepEqual([aborted, events, sender.heldIndex], [[b], ['snapshot_failed'], undefined]);
});

test('a failed transfer is reported after a pause', async (t) => {
  const { sender, sent, results, isClean } = setUp(t);
  sender.request(b, 2);
  await until('the transfer has started', () => sent.size === 1);
  const startMs = performance.now();
  sent.get(b)?.onEnd({ kind: 'failed', reason: 'no space' });
  assert.deepEqual(results, []);
  // A request during the pause is ignored.
  sender.request(b, 2);
  assert.equal(sent.size, 1);
  await until('the failure is reported', () => results.length > 0);
  assert.ok(performance.now() - startMs > 900);
  assert.deepEqual(results, ['b failed']);
  await until('the snapshot files are deleted', isClean);
});

test('a database that cannot be copied fails the transfer, with nothing left over', async (t) => {
  const { directory, sender, sent, results, writer, isClean } = setUp(t);
  writer.close();
  rmSync(join(directory, 'db'), { recursive: true });
  sender.request(b, 2);
  await until('the failure is reported', () => results.length > 0);
  assert.deepEqual(results, ['b failed']);
  assert.equal(sent.size, 0);
  await until('the snapshot files are deleted', isClean);
});

test('a stopping node aborts its transfers and leaves no files', async (t) => {
  const { sender, sent, aborted, results, isClean } = setUp(t);
  sender.request(b, 2);
  await until('the transfer has started', () => sent.size === 1);
  sender.request(c, 2);
  sender.stop();
  await until('the snapshot files are deleted', isClean);
  assert.ok(aborted.includes(b));
  assert.deepEqual(results, []);
  await assert.rejects(sent.get(b)?.read(0, 10) ?? Promise.resolve());
});

test('a quarantined or deposed node sends no snapshot', async (t) => {
  const { node, sender, sent, results } = setUp(t);
  sender.request(b, 2);
  node.checker.hasDiverged = true;
  sender.request(c, 2);
  await until('both have failed', () => results.length === 2);
  node.checker.hasDiverged = false;
  sender.request(d, 2);
  node.softState.role = 'follower';
  await until('the third has failed', () => results.length === 3);
  assert.deepEqual([results.toSorted(), sent.size], [['b failed', 'c failed', 'd failed'], 0]);
});

test('a quarantine aborts a running transfer', async (t) => {
  const { node, sender, sent } = setUp(t);
  sender.request(b, 2);
  await until('the transfer has started', () => sent.size === 1);
  node.checker.hasDiverged = true;
  await assert.rejects(async () => sent.get(b)?.read(0, 1), /quarantined/);
});

test('a retry checks the local pages, and the third failure raises an alarm', async (t) => {
  const { directory, writer, sender, sent, results, events } = setUp(t);
  execute(writer, ["INSERT INTO x VALUES ('the mark')"]);
  writer.close();
  const path = currentDatabaseFiles(directory, effects.files).database;
  const bytes = readFileSync(path);
  const page = bytes.indexOf('the mark') & ~4095;
  writeFileSync(path, bytes.fill(0xff, page, page + 4096));
  sender.request(b, 2);
  await until('the transfer has started', () => sent.size === 1);
  sent.get(b)?.onEnd({ kind: 'failed', reason: 'its pages are damaged' });
  for (const failures of [1, 2]) {
    await until('the failure is reported', () => results.length === failures);
    sender.request(b, 2);
  }
  await until('the alarm is raised', () => events.length === 3);
  assert.deepEqual(events, ['damaged, for b', 'damaged, for b', 'snapshot_failed']);
});

test('IPC-02 a snapshot is not sent unless its last entry is in the committed log', async (t) => {
  for (const log of [{ commitIndex: 1 }, { entryTerm: 4 }]) {
    const { node, sender, sent, results } = setUp(t);
    Object.assign(node, log);
    sender.request(b, 1);
    await until('the transfer has failed or started', () => results.length + sent.size > 0);
    assert.deepEqual([results, sent.size], [['b failed'], 0]);
  }
});

test('after the switch, the offer carries the configuration at the index of the snapshot', async (t) => {
  const { node, sender, sent } = setUp(t);
  node.configurations.isSwitched = true;
  node.configurations.at = (index) => Uint8Array.of(index);
  sender.request(b, 2);
  await until('the transfer has started', () => sent.has(b));
  const { formatVersion, configuration } = sent.get(b)?.announcement ?? assert.fail();
  assert.deepEqual([formatVersion, configuration], [2, Uint8Array.of(2)]);
});
