// A read releases its reader process when the client disconnects.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { Cluster, eventually } from '#test/e2e/support/cluster.ts';

const endless =
  'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c) SELECT max(x) FROM c';

test('an endless read is cancelled when its client disconnects, before its deadline', async (t) => {
  const cluster = await Cluster.startSteady([]);
  t.after(() => cluster.remove());
  const leader = (await cluster.waitForLeader()).at;
  const ca = readFileSync(cluster.file.ca);
  const login = Buffer.from(`admin:${cluster.password}`).toString('base64');
  const line = `GET /db/query?db_timeout=10m&timeout=10m&q=${encodeURIComponent(endless)} HTTP/1.1`;
  // Sent to the leader, and forwarded to it.
  for (const [before, at] of [leader, (leader + 1) % 3].entries()) {
    const port = Number(new URL(cluster.file.nodes[at]?.url ?? '').port);
    const socket = connect({ host: '127.0.0.1', port, ca });
    socket.write(`${line}\r\nHost: 127.0.0.1\r\nAuthorization: Basic ${login}\r\n\r\n`);
    await eventually('the read is running', async () =>
      (await cluster.request(leader, '/queries')).text.includes('"reading"'),
    );
    assert.match(await text(socket.end()), /connection was closed.*"code":"killed"/);
    const killed = `\nstockade_readers_killed_total ${before + 1}\n`;
    await eventually('its reader is killed', async () =>
      (await cluster.request(leader, '/metrics')).text.includes(killed),
    );
    assert.deepEqual(await cluster.query(at, 'SELECT 1'), [[1]]);
  }
});
