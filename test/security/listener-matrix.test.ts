// LST-01: all listeners make the same checks. Every hostile certificate, protocol and TLS version
// is tried against the peer port, the API and the join listener.
import assert from 'node:assert/strict';
import { createServer as createHttps, request } from 'node:https';
import { type AddressInfo, connect as connectPlain } from 'node:net';
import { after, test } from 'node:test';
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls';
import { openJoinListener } from '#cluster/join/join-listener.ts';
import { joinFrame } from '#cluster/join/join-messages.ts';
import { parseConfig } from '#config/config.ts';
import { settings } from '#config/settings.ts';
import { identifyUser } from '#security/tls/peer-identity.ts';
import { httpsServerOptions } from '#security/tls/tls-options.ts';
import { timeoutMs } from '#test/harness/wait.ts';
import { dialAs } from '#test/replication/transport/fake-peer.ts';
import { openNode, peerCa, until } from '#test/replication/transport/nodes.ts';
import { issueHttps } from '#test/security/tls/test-pki.ts';
import {
  clientCa,
  hostileLeaves,
  issue,
  type LeafTemplate,
  nodeBase,
  userBase,
} from './hostile-leaves.ts';
import { cluster, type Leaf, namesOf, uriOf } from './tls/hostile-certificates.ts';

/** Disables local restrictions, as an attacker would. */
const tlsOptionsFor = ({ certificate, key }: Leaf): ConnectionOptions => ({
  cert: certificate,
  key,
  ciphers: 'DEFAULT:@SECLEVEL=0',
  rejectUnauthorized: false,
  host: '127.0.0.1',
});

/** A listener under test. */
interface Endpoint {
  readonly name: string;
  readonly base: LeafTemplate;
  readonly alpn: string;
  readonly port: number;
  /** Whether the client was treated as authenticated. */
  accepts(client: ConnectionOptions): Promise<boolean>;
  close(): Promise<void> | void;
}

const node = await openNode('n1');
const applications: unknown[] = [];
const joinListener = await openJoinListener({
  host: '127.0.0.1',
  port: 0,
  material: () => ({ ...issue(nodeBase, { names: namesOf(uriOf('n1')) }), ca: peerCa.certificate }),
  admit: (application) => {
    applications.push(application);
    return Promise.reject(new Error('this test issues no tokens'));
  },
  onRefused: () => undefined,
});
const apiPair = issueHttps({ authority: clientCa, cluster, hosts: ['127.0.0.1', 'localhost'] });
const api = createHttps(
  {
    ...httpsServerOptions({
      certificate: apiPair.certificate,
      key: apiPair.key,
      clientCa: clientCa.certificate,
    }),
    // A timeout on a slow machine must not count as a refusal.
    handshakeTimeout: timeoutMs,
  },
  (outgoing, response) => {
    const identity = identifyUser(outgoing.socket as TLSSocket, cluster);
    response.end(identity.kind);
  },
);
await new Promise<void>((resolve) => api.listen(0, '127.0.0.1', resolve));

/** Sends bytes and returns everything received until the connection closes. */
const exchange = (client: ConnectionOptions, bytes: Uint8Array): Promise<Buffer> =>
  new Promise((resolve) => {
    const received: Buffer[] = [];
    let socket: TLSSocket;
    try {
      socket = connect(client);
    } catch {
      resolve(Buffer.alloc(0));
      return;
    }
    socket.on('data', (chunk: Buffer) => received.push(chunk));
    socket.on('error', () => undefined);
    socket.on('close', () => resolve(Buffer.concat(received)));
    socket.once('secureConnect', () => socket.end(bytes));
  });

const peerEndpoint: Endpoint = {
  name: 'the peer port',
  base: nodeBase,
  alpn: 'stockade-peer/1',
  port: node.transport.port,
  accepts: async (client) => {
    const peer = await dialAs('n2', node, client);
    peer.sendHello();
    const open = (): boolean => peer.frames.length > 0;
    await until('the connection closes or a greeting arrives', () => peer.closed || open());
    peer.socket.destroy();
    return open();
  },
  close: () => node.transport.close(),
};

const apiEndpoint: Endpoint = {
  name: 'the API',
  base: userBase,
  alpn: 'http/1.1',
  port: (api.address() as AddressInfo).port,
  accepts: (client) =>
    new Promise((resolve) => {
      const { host: _host, ...rest } = client;
      const outgoing = request(
        { ...rest, host: '127.0.0.1', port: apiEndpoint.port, agent: false, path: '/' },
        (response) => {
          let text = '';
          response.on('data', (chunk: Buffer) => {
            text += chunk.toString();
          });
          response.on('end', () => resolve(text === 'user'));
        },
      );
      outgoing.on('error', () => resolve(false));
      outgoing.end();
    }),
  close: () => {
    api.close();
  },
};

/** The join listener ignores certificates and requires a token. */
const joinEndpoint: Endpoint = {
  name: 'the join listener',
  base: nodeBase,
  alpn: 'stockade-join/1',
  port: joinListener.port,
  accepts: async (client) => {
    const before = applications.length;
    const bytes = await exchange({ ...client, port: joinListener.port }, Buffer.from('let me in'));
    return bytes[4] === joinFrame.response || applications.length > before;
  },
  close: () => joinListener.close(),
};

const endpoints = [peerEndpoint, apiEndpoint, joinEndpoint];
after(async () => {
  for (const endpoint of endpoints) await endpoint.close();
});

const clientOf = (endpoint: Endpoint, leaf: Leaf): ConnectionOptions => ({
  ...tlsOptionsFor(leaf),
  ALPNProtocols: [endpoint.alpn],
});

for (const endpoint of [peerEndpoint, apiEndpoint]) {
  test(`LST-01 ${endpoint.name} accepts a valid client, so the refusals below are meaningful`, async () => {
    assert.equal(await endpoint.accepts(clientOf(endpoint, issue(endpoint.base))), true);
  });
}

for (const endpoint of endpoints) {
  for (const [label, createLeaf] of hostileLeaves) {
    test(`LST-01 ${label}: ${endpoint.name} rejects this client certificate`, async () => {
      assert.equal(await endpoint.accepts(clientOf(endpoint, createLeaf(endpoint.base))), false);
    });
  }

  test(`LST-01 TLS-01 ${endpoint.name} closes a non-TLS connection with at most an alert`, async () => {
    for (const noise of [
      Buffer.from('GET / HTTP/1.1\r\nHost: x\r\n\r\n'),
      Buffer.alloc(500, 0x41),
    ]) {
      const received = await new Promise<Buffer>((resolve) => {
        const chunks: Buffer[] = [];
        const socket = connectPlain(endpoint.port, '127.0.0.1');
        socket.on('data', (chunk: Buffer) => chunks.push(chunk));
        socket.on('error', () => undefined);
        socket.on('close', () => resolve(Buffer.concat(chunks)));
        socket.write(noise);
      });
      const isHttp = received.toString('latin1').startsWith('HTTP/1.1 400');
      assert.ok(
        received.length === 0 || received[0] === 21 || (endpoint === apiEndpoint && isHttp),
      );
    }
  });

  test(`LST-01 TLS-03 old versions of TLS are refused at ${endpoint.name}`, async () => {
    const versions =
      endpoint === apiEndpoint
        ? (['TLSv1', 'TLSv1.1'] as const)
        : (['TLSv1.1', 'TLSv1.2'] as const);
    for (const version of versions) {
      const old = { minVersion: version, maxVersion: version, port: endpoint.port };
      const client = { ...clientOf(endpoint, issue(endpoint.base)), ...old };
      assert.deepEqual(await exchange(client, Buffer.from('x')), Buffer.alloc(0), version);
    }
  });

  test(`LST-01 TLS-10 another protocol is refused at ${endpoint.name}`, async () => {
    const client = {
      ...clientOf(endpoint, issue(endpoint.base)),
      ALPNProtocols: ['h2'],
      port: endpoint.port,
    };
    assert.deepEqual(await exchange(client, Buffer.from('x')), Buffer.alloc(0));
  });

  test(`LST-01 TLS-11 TLS-13 TLS-28 ${endpoint.name} resumes no session and renegotiates nothing`, async () => {
    for (const maxVersion of endpoint === apiEndpoint
      ? (['TLSv1.2', 'TLSv1.3'] as const)
      : (['TLSv1.3'] as const)) {
      const base = { ...clientOf(endpoint, issue(endpoint.base)), maxVersion, port: endpoint.port };
      const dial = (
        session?: Buffer,
      ): Promise<{
        reused: boolean;
        last: Buffer | undefined;
        renegotiates: boolean;
      }> =>
        new Promise((resolve) => {
          const socket = connect({ ...base, ...(session === undefined ? {} : { session }) });
          socket.on('error', () => undefined);
          // Reconnect if a stall during the handshake made the server close the connection.
          const redial = (): void => resolve(dial(session));
          socket.once('close', redial);
          socket.once('secureConnect', () => {
            socket.off('close', redial);
            const reused = socket.isSessionReused();
            const early = socket.getSession();
            const done = (renegotiates: boolean): void => {
              resolve({
                reused,
                last: socket.getSession() ?? early,
                renegotiates,
              });
              socket.destroy();
            };
            if (maxVersion === 'TLSv1.3') setTimeout(() => done(false), 50);
            else {
              socket.renegotiate({}, (error) => done(error === null));
              setTimeout(() => done(false), 500);
              socket.once('close', () => done(false));
            }
          });
        });
      const first = await dial();
      assert.equal(first.renegotiates, false, 'renegotiation');
      assert.equal((await dial(first.last)).reused, false, 'resumption');
    }
  });
}

test('TLS-02 no setting enables plaintext, and unknown settings are refused', () => {
  const suspect = /^(?:peer|http|join)\..*(?:tls|plain|insecure|verify)/i;
  const matchingKeys = [...settings.keys()].filter((key) => suspect.test(key));
  // This one only adds a requirement: a client certificate.
  assert.deepEqual(matchingKeys, ['http.verifyClient']);
  for (const flag of ['peer.tls', 'peer.insecure', 'http.tls', 'insecure.peer']) {
    assert.throws(
      () => parseConfig({ flags: new Map([[flag, 'false']]), environment: {}, file: undefined }),
      { code: 'config_invalid' },
      flag,
    );
  }
});
