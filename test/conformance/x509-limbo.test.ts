// Presents the certificate paths of x509-limbo in real handshakes to the peer port, the API and the
// dialer. None names a node or user, so none may be accepted. expected.json lists the invalid
// paths that only the name check rejects.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createServer as createHttps } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import {
  type ConnectionOptions,
  connect,
  createServer as createTls,
  type TLSSocket,
} from 'node:tls';
import { gunzipSync } from 'node:zlib';
import { nodeNameFrom } from '#identity/names.ts';
import { identifyUser } from '#tls/peer-identity.ts';
import { httpsServerOptions } from '#tls/tls-options.ts';
import { openPeerListener } from '#transport/peer-listener.ts';
import { cluster, materialOf, openNode, until } from '../transport/nodes.ts';

interface LimboCase {
  readonly id: string;
  readonly trusted_certs: readonly string[];
  readonly untrusted_intermediates: readonly string[];
  readonly peer_certificate: string;
  readonly peer_certificate_key: string | null;
  readonly expected_result: 'SUCCESS' | 'FAILURE';
}

const directory = join(import.meta.dirname, 'x509-limbo');
const { testcases } = JSON.parse(
  gunzipSync(readFileSync(join(directory, 'limbo.json.gz'))).toString(),
) as { testcases: readonly LimboCase[] };
const expected = JSON.parse(readFileSync(join(directory, 'expected.json'), 'utf8')) as {
  readonly refusedForNameOnly: Readonly<Record<string, string>>;
};
const cases = testcases.filter((one) => typeof one.peer_certificate_key === 'string');

/** The check that rejects a case, or `name` if only the name check does. */
type Stop = 'not shown' | 'chain' | 'certificate' | 'name' | 'nothing';

const nameReasons = new Set(['not_one_uri', 'uri_malformed', 'other_cluster', 'other_kind']);
const certificateReasons = new Set([
  'certificate_authority',
  'wrong_purpose',
  'wrong_key_usage',
  'bad_serial',
  'names_unreadable',
]);

const stopOf = (reason: string): Stop => {
  if (nameReasons.has(reason)) return 'name';
  return certificateReasons.has(reason) ? 'certificate' : 'chain';
};

/** Disables local restrictions, so that weak keys are presented as an attacker would. */
const certificatesOf = (one: LimboCase): ConnectionOptions => ({
  cert: [one.peer_certificate, ...one.untrusted_intermediates].join('\n'),
  key: one.peer_certificate_key ?? '',
  ciphers: 'DEFAULT:@SECLEVEL=0',
  minVersion: 'TLSv1.3',
});

/** An empty string would select the system CAs. */
const trustOf = (one: LimboCase): string =>
  one.trusted_certs.length === 0 ? materialOf('n9').ca : one.trusted_certs.join('\n');

const dial = (one: LimboCase, port: number, alpn: string): TLSSocket | undefined => {
  try {
    const socket = connect({
      ...certificatesOf(one),
      host: '127.0.0.1',
      port,
      rejectUnauthorized: false,
      ALPNProtocols: [alpn],
    });
    socket.on('error', () => undefined);
    return socket;
  } catch {
    // This TLS library cannot even load it.
    return undefined;
  }
};

const atPeerPort = async (one: LimboCase): Promise<Stop> => {
  const refused: string[] = [];
  let authenticated = false;
  const material = { ...materialOf('n1'), ca: trustOf(one) };
  const listener = await openPeerListener({
    host: '127.0.0.1',
    port: 0,
    cluster,
    material: () => material,
    onAuthenticated: () => {
      authenticated = true;
    },
    onIntroduction: (socket) => socket.destroy(),
    onRefused: (_address, reason) => refused.push(reason),
    storeId: '',
  });
  const socket = dial(one, listener.port, 'stockade-peer/1');
  if (socket !== undefined) await until(one.id, () => authenticated || refused.length > 0);
  socket?.destroy();
  await listener.close();
  if (socket === undefined) return 'not shown';
  return authenticated ? 'nothing' : stopOf(refused[0] ?? '');
};

const atApi = async (one: LimboCase): Promise<Stop> => {
  const { certificate, key } = materialOf('n1');
  const options = httpsServerOptions({ certificate, key, clientCa: trustOf(one) });
  let stop: Stop | undefined;
  const server = createHttps(options);
  server.on('secureConnection', (socket: TLSSocket) => {
    const identity = identifyUser(socket, cluster);
    if (identity.kind === 'user') stop = 'nothing';
    else if (identity.kind === 'unnamed') stop = 'name';
    else if (identity.kind === 'none') stop = 'not shown';
    else stop = identity.reason === 'not_authorized' ? 'chain' : stopOf(identity.reason);
  });
  server.on('tlsClientError', () => {
    stop = 'chain';
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const socket = dial(one, (server.address() as AddressInfo).port, 'http/1.1');
  if (socket === undefined) stop = 'not shown';
  await until(one.id, () => stop !== undefined);
  socket?.destroy();
  server.close();
  return stop ?? 'nothing';
};

const atDialer = async (one: LimboCase): Promise<Stop> => {
  const material = { ...materialOf('n1'), ca: trustOf(one) };
  let received = 0;
  let server: ReturnType<typeof createTls>;
  try {
    const { cert, key, ciphers, minVersion } = certificatesOf(one);
    const options = { cert, key, ciphers, minVersion, ALPNProtocols: ['stockade-peer/1'] };
    server = createTls(options, (socket) => {
      socket.on('error', () => undefined);
      socket.on('data', (bytes) => {
        received += bytes.length;
      });
    });
  } catch {
    return 'not shown';
  }
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const node = await openNode('n1', { material: () => material });
  const { port } = server.address() as AddressInfo;
  node.transport.setPeers(new Map([[nodeNameFrom('n2'), `127.0.0.1:${port}`]]));
  await until(one.id, () => node.links.length > 0);
  await node.transport.close();
  server.close();
  assert.equal(received, 0, `${one.id}: no data is sent`);
  const [output = ''] = node.links;
  return output.startsWith('n2 down: ') ? stopOf(output.slice('n2 down: '.length)) : 'nothing';
};

for (const [where, show] of [
  ['the peer port', atPeerPort],
  ['the API', atApi],
  ['the peer dialer', atDialer],
] as const) {
  test(`TLS-16 TLS-20 TLS-21 TLS-24 x509-limbo at ${where}: no case is accepted, and unlisted invalid paths fail before the name check`, async (t) => {
    const stops = new Map<Stop, number>();
    const forName: string[] = [];
    for (const one of cases) {
      const stop = await show(one);
      stops.set(stop, (stops.get(stop) ?? 0) + 1);
      assert.notEqual(stop, 'nothing', `${one.id} is accepted`);
      if (stop === 'name' && one.expected_result === 'FAILURE') forName.push(one.id);
    }
    t.diagnostic(`${where}: ${[...stops].map(([stop, count]) => `${stop} ${count}`).join(', ')}`);
    const listed = new Set(Object.keys(expected.refusedForNameOnly));
    assert.deepEqual(
      forName.filter((id) => !listed.has(id)),
      [],
    );
    for (const id of forName) seen.add(id);
  });
}

const seen = new Set<string>();

test('every listed case is still rejected only by name on some endpoint', () => {
  assert.deepEqual([...seen].sort(), Object.keys(expected.refusedForNameOnly).sort());
});
