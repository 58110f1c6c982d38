// Large unread responses of ordinary routes count against their user's memory budget.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { basic, openTestApiServer, testPassword } from '#test/http/test-api-server.ts';

test('DOS-09 the API document is refused only to a user whose memory budget is used up', async (t) => {
  // The clock is frozen, so slow clients are not disconnected.
  const { port, certificate, send } = await openTestApiServer(t, { apiServer: { nowMs: () => 0 } });
  const user = 'only-query';
  const head = `Host: a\r\nAuthorization: ${basic(user, testPassword)}\r\n\r\n`;
  // Two of these use seven eighths of the budget, less half the document.
  for (let count = 0; count < 2; count++) {
    const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca });
    t.after(() => socket.destroy());
    socket.on('error', () => undefined);
    socket.write(`GET /db/query?q=SELECT+hex(zeroblob(7300000))+AS+a HTTP/1.1\r\n${head}`);
    await once(socket, 'readable');
  }
  const refused = await send('GET', '/openapi.json?pretty', { user });
  assert.deepEqual([refused.status, refused.headers['retry-after']], [429, '1']);
  assert.equal((await send('GET', '/openapi.json?pretty', { user: 'nothing' })).status, 200);
});
