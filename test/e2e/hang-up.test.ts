// A read whose client has gone does not keep its reader.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { Cluster, eventually } from './cluster.ts';

const endless =
  'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c) SELECT max(x) FROM c';

test('an endless read ends when its client closes the connection, not by its deadline', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  const ca = readFileSync(cluster.file.ca);
  const socket = connect({ host: '127.0.0.1', port: cluster.portBase, ca });
  const login = Buffer.from(`admin:${cluster.password}`).toString('base64');
  const line = `GET /db/query?q=${encodeURIComponent(endless)} HTTP/1.1`;
  socket.write(`${line}\r\nHost: 127.0.0.1\r\nAuthorization: Basic ${login}\r\n\r\n`);
  await eventually('it is read', async () =>
    (await cluster.ask(0, '/queries')).text.includes('"reading"'),
  );
  assert.match(await text(socket.end()), /connection was closed.*"code":"killed"/);
  assert.match((await cluster.ask(0, '/metrics')).text, /^stockade_readers_killed_total 1$/m);
  assert.deepEqual(await cluster.query(0, 'SELECT 1'), [[1]]);
});
