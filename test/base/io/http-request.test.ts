// The one HTTP client, and the header that it and the JavaScript client send.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { clusterIdFrom } from '#base/identity/names.ts';
import { RequestTimeout, sendHttpRequest } from '#base/io/http-request.ts';
import { version } from '#base/version.ts';
import { ApiClient } from '#cli/client/api-client.ts';
import { resolveConnection } from '#cli/client/connection-options.ts';
import { requestStore } from '#cluster/discovery/json-request.ts';
import { createAuthority, issueHttps } from '#test/security/tls/test-pki.ts';
import { Endpoint } from '../../../clients/javascript/src/endpoint.ts';

const cluster = clusterIdFrom('0'.repeat(32));
const authority = createAuthority({ cluster, kind: 'client' });
const ca = authority.certificate;

/** It responds with the client's User-Agent, except on two paths. */
const startServer = async (t: TestContext): Promise<URL> => {
  const { certificate: cert, key } = issueHttps({ cluster, authority, hosts: ['127.0.0.1'] });
  const server = createServer({ cert, key }, ({ url, headers }, response) => {
    if (url === '/unfinished') response.write('a');
    else if (url !== '/silent') response.end(headers['user-agent']);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return new URL(`https://127.0.0.1:${(server.address() as AddressInfo).port}`);
};

test('the server, the commands and the JavaScript client name themselves', async (t) => {
  const url = await startServer(t);
  const get = { method: 'GET', path: '/', headers: {} } as const;
  const { text: ofServer } = await requestStore({ endpoints: [url.origin], ca }, get);
  assert.equal(ofServer, `stockade/${version}`);
  const client = new ApiClient({ ...(await resolveConnection({ server: url.origin })), ca });
  t.after(() => client.close());
  assert.equal(await client.request(get), `stockade/${version}`);
  const reply = await new Endpoint(url).send({ path: '/', tls: { ca } }).result;
  assert.equal(reply.kind === 'reply' && String(reply.body), `stockadedb-client/${version}`);
});

test('both kinds of timeout end the wait for a response, and for its body', async (t) => {
  const url = await startServer(t);
  const attempts = ['/silent', '/unfinished'].flatMap((path) =>
    [false, true].map((isIdleTimeout) =>
      sendHttpRequest(new URL(path, url), { ca, agent: false, timeoutMs: 300, isIdleTimeout }),
    ),
  );
  await Promise.all(attempts.map((attempt) => assert.rejects(attempt.then(text), RequestTimeout)));
});

test('a command refuses a URL with a part that it would drop, and does not quote it', async () => {
  for (const server of [
    'https://localhost/secret/',
    'https://localhost/?authToken=secret',
    'https://localhost#secret',
    'https://admin:secret@localhost',
    'https://localhost:secret',
  ]) {
    await assert.rejects(resolveConnection({ server }), (error: Error & { code: string }) => {
      assert.equal(error.code, 'usage');
      assert.doesNotMatch(error.message + JSON.stringify(error), /secret/);
      return true;
    });
  }
  for (const server of ['https://LocalHost:443/', 'https://[::1]:4001', 'http://127.0.0.1:4001'])
    assert.equal((await resolveConnection({ server })).url.origin, new URL(server).origin);
});
