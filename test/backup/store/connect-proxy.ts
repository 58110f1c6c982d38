// An HTTP proxy that tunnels CONNECT requests, for the user in its URL.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { pipeline } from 'node:stream';
import type { TestContext } from 'node:test';

/** `targets` has the host and port of each tunnel. Every host is taken to be this machine. */
export const startProxy = async (t: TestContext) => {
  const targets: string[] = [];
  const server = createServer().on('connect', ({ url = '', headers }, client) => {
    client.on('error', () => undefined);
    t.after(() => client.destroy());
    if (headers['proxy-authorization'] !== `Basic ${btoa('user:open')}`) {
      client.end('HTTP/1.1 407 Proxy Authentication Required\r\n\r\n');
      return;
    }
    targets.push(url);
    client.write('HTTP/1.1 200 OK\r\n\r\n');
    pipeline(client, connect(Number(url.split(':')[1]), '127.0.0.1'), client, () => undefined);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => void server.close());
  const { port } = server.address() as AddressInfo;
  return { url: `http://user:open@127.0.0.1:${port}`, targets };
};
