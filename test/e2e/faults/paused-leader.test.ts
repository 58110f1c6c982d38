// Pauses the leader with SIGSTOP, as swapping or a VM migration would. After resuming, it must not
// acknowledge writes in its old term or serve stale linearizable reads.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster, eventually, unconfirmedReadErrors } from '#test/e2e/support/cluster.ts';

const rounds = 3;

test('a leader deposed while paused serves no stale read, acknowledges nothing falsely and loses no queued write', async (t) => {
  const cluster = await Cluster.start(3);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE log (id TEXT)', 'INSERT INTO log VALUES (0)']);
  for (let round = 1; round <= rounds; round++) {
    const { at } = await cluster.waitForLeader(round % 3);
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
    await eventually('the old leader follows', async () => {
      const response = await cluster.request(at, '/readyz').catch(() => undefined);
      return response?.status === 200;
    });
  }
});
