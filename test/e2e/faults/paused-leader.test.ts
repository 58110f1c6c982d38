// Pauses the leader with SIGSTOP, as swapping or a VM migration would. After resuming, it must not
// acknowledge writes in its old term or serve stale linearizable reads.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { processTreeOf, sendSignal } from '#test/e2e/support/process-tree.ts';
import { RecordedLoad } from '#test/e2e/support/recorded-load.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { unconfirmedReadErrors } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';

const rounds = 3;

let cluster: Cluster;

before(async () => {
  cluster = await Cluster.start(3);
});
after(() => cluster.remove());

test('a leader deposed while paused serves no stale read, acknowledges nothing falsely and loses no queued write', async (t) => {
  await cluster.execute(0, ['CREATE TABLE log (id TEXT)', 'INSERT INTO log VALUES (0)']);
  for (let round = 1; round <= rounds; round++) {
    const { at, term } = await cluster.waitForLeader(round % 3);
    const { pid } = cluster.file.nodes[at] ?? { pid: 0 };
    assert.notEqual(pid, 0);
    const other = (at + 1) % 3;
    process.kill(pid, 'SIGSTOP');
    try {
      // Its API server still accepts requests, which reach the node when it resumes.
      const read = cluster.request(
        at,
        '/db/query?level=linearizable&q=SELECT%20max(id)%20FROM%20log',
      );
      const body = JSON.stringify([['INSERT INTO log VALUES (?)', `to-the-old-leader-${round}`]]);
      const write = cluster.request(at, '/db/execute', { body });
      const queued = await cluster.request(other, '/db/execute?queue&noleader', {
        body: JSON.stringify([['INSERT INTO log VALUES (?)', `queued-${round}`]]),
      });
      assert.equal(queued.status, 200, queued.text);
      await eventually('another node is the leader', async () => {
        const leader = await cluster.leader(other);
        return leader !== undefined && leader !== at;
      });
      await eventually('the new leader accepts writes', async () => {
        const insert = JSON.stringify([['INSERT INTO log VALUES (?)', `z${round}`]]);
        const response = await cluster.request(other, '/db/execute', { body: insert });
        return response.status === 200 && !response.text.includes('"error"');
      });
      const weak = cluster.request(at, '/db/query?q=SELECT%20max(id)%20FROM%20log');
      const fresh = await cluster.request(at, '/db/query?level=none&freshness=100ms&q=SELECT%201');
      assert.match(fresh.text, /stale read|not_ready/);
      process.kill(pid, 'SIGCONT');

      // z... sorts last. A result without it is stale.
      const readResponse = await read;
      for (const { text } of [readResponse, await weak]) {
        const newest = new RegExp(`"values":\\[\\["z${round}"\\]\\]`);
        assert.match(text, text.includes('"values"') ? newest : unconfirmedReadErrors);
      }
      const flushed = await cluster.request(other, '/db/execute?queue&wait&noleader', {
        body: '[]',
      });
      assert.equal(flushed.status, 200, flushed.text);
      const count = `SELECT count(*) FROM log WHERE id = 'queued-${round}'`;
      assert.deepEqual(await cluster.query(other, count, 'linearizable'), [[1]]);

      const writeResponse = await write;
      const rows = await cluster.query(
        other,
        `SELECT count(*) FROM log WHERE id = 'to-the-old-leader-${round}'`,
        'linearizable',
      );
      const acknowledged = writeResponse.status === 200 && !writeResponse.text.includes('"error"');
      if (acknowledged) assert.deepEqual(rows, [[1]], writeResponse.text);
      else if (writeResponse.text.includes('"applied":"no"'))
        assert.deepEqual(rows, [[0]], writeResponse.text);
      t.diagnostic(`round ${round}: read ${readResponse.status}, write ${writeResponse.status}`);
    } finally {
      process.kill(pid, 'SIGCONT');
    }
    await cluster.waitForLeader(at, term);
    await waitUntilReady(cluster, at);
  }
});

/** The length of the pause: many election timeouts. */
const pauseMs = 5000;

/** Pauses these processes and resumes them afterwards, even on failure. */
const whileStopped = async (pids: readonly number[], action: () => Promise<void>) => {
  for (const pid of pids) sendSignal(pid, 'SIGSTOP');
  try {
    await action();
  } finally {
    for (const pid of pids) sendSignal(pid, 'SIGCONT');
  }
};

test('the history stays linearizable when the leader pauses for five seconds under load', async (t) => {
  const load = await RecordedLoad.start(cluster, 6);
  t.after(() => load.stop());
  // First pause only the node process, so that its API server accepts requests; then all.
  for (const pauseChildren of [false, true]) {
    await load.waitForProgress('all nodes run', 20);
    const { at, term } = await cluster.waitForLeader();
    const { pid } = cluster.file.nodes[at] ?? { pid: 0 };
    assert.notEqual(pid, 0);
    await whileStopped(pauseChildren ? processTreeOf(pid) : [pid], async () => {
      const pauseElapsed = pause(pauseChildren ? 0 : pauseMs);
      await cluster.waitForLeader((at + 1) % 3, term);
      await load.waitForProgress('the leader is paused', 20);
      await pauseElapsed;
    });
    // Wait until the old leader learns of the change.
    await cluster.waitForLeader(at, term);
  }
  await load.waitForProgress('all nodes run', 20);
  await load.verify();
  t.diagnostic(JSON.stringify(load.counts));
});
