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
import { nodeNameFrom } from '#base/identity/names.ts';
import { openPeerListener } from '#replication/transport/peer-listener.ts';
import { identifyUser } from '#security/tls/peer-identity.ts';
import { boundServer, trustIssuingCas } from '#security/tls/secure-context.ts';
import { httpsServerOptions } from '#security/tls/tls-options.ts';
import { cluster, materialOf, openNode, until } from '#test/replication/transport/nodes.ts';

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
const cases = testcases.filter((limboCase) => typeof limboCase.peer_certificate_key === 'string');

/** The check that rejects a case, or `name` if only the name check does. */
type RejectionStage = 'not presented' | 'chain' | 'certificate' | 'name' | 'accepted';

const nameReasons = new Set(['not_one_uri', 'uri_malformed', 'other_cluster', 'other_kind']);
const certificateReasons = new Set([
  'certificate_authority',
  'wrong_purpose',
  'wrong_key_usage',
  'bad_serial',
  'names_unreadable',
]);

const stageOf = (reason: string): RejectionStage => {
  if (nameReasons.has(reason)) return 'name';
  return certificateReasons.has(reason) ? 'certificate' : 'chain';
};

/** Disables local restrictions, so that weak keys are presented as an attacker would. */
const certificatesOf = (limboCase: LimboCase): ConnectionOptions => ({
  cert: [limboCase.peer_certificate, ...limboCase.untrusted_intermediates].join('\n'),
  key: limboCase.peer_certificate_key ?? '',
  ciphers: 'DEFAULT:@SECLEVEL=0',
  minVersion: 'TLSv1.3',
});

/** An empty string would select the system CAs. */
const trustOf = (limboCase: LimboCase): string =>
  limboCase.trusted_certs.length === 0 ? materialOf('n9').ca : limboCase.trusted_certs.join('\n');

const dial = (limboCase: LimboCase, port: number, alpn: string): TLSSocket | undefined => {
  try {
    const socket = connect({
      ...certificatesOf(limboCase),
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

const presentToPeerPort = async (limboCase: LimboCase): Promise<RejectionStage> => {
  const refused: string[] = [];
  let authenticated = false;
  const material = { ...materialOf('n1'), ca: trustOf(limboCase) };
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
  const socket = dial(limboCase, listener.port, 'stockade-peer/1');
  if (socket !== undefined) await until(limboCase.id, () => authenticated || refused.length > 0);
  socket?.destroy();
  await listener.close();
  if (socket === undefined) return 'not presented';
  return authenticated ? 'accepted' : stageOf(refused[0] ?? '');
};

const presentToApi = async (limboCase: LimboCase): Promise<RejectionStage> => {
  const { certificate, key } = materialOf('n1');
  const options = httpsServerOptions({ certificate, key, clientCa: trustOf(limboCase) });
  let stage: RejectionStage | undefined;
  const server = createHttps(options);
  trustIssuingCas(server);
  boundServer(server);
  server.on('secureConnection', (socket: TLSSocket) => {
    const identity = identifyUser(socket, cluster);
    if (identity.kind === 'user') stage = 'accepted';
    else if (identity.kind === 'unnamed') stage = 'name';
    else if (identity.kind === 'none') stage = 'not presented';
    else stage = identity.reason === 'not_authorized' ? 'chain' : stageOf(identity.reason);
  });
  server.on('tlsClientError', () => {
    stage = 'chain';
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const socket = dial(limboCase, (server.address() as AddressInfo).port, 'http/1.1');
  if (socket === undefined) stage = 'not presented';
  await until(limboCase.id, () => stage !== undefined);
  socket?.destroy();
  server.close();
  return stage ?? 'accepted';
};

const presentToDialer = async (limboCase: LimboCase): Promise<RejectionStage> => {
  const material = { ...materialOf('n1'), ca: trustOf(limboCase) };
  let received = 0;
  let server: ReturnType<typeof createTls>;
  try {
    const { cert, key, ciphers, minVersion } = certificatesOf(limboCase);
    const options = { cert, key, ciphers, minVersion, ALPNProtocols: ['stockade-peer/1'] };
    server = createTls(options, (socket) => {
      socket.on('error', () => undefined);
      socket.on('data', (bytes) => {
        received += bytes.length;
      });
    });
  } catch {
    return 'not presented';
  }
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const node = await openNode('n1', { material: () => material });
  const { port } = server.address() as AddressInfo;
  node.transport.setPeers(new Map([[nodeNameFrom('n2'), `127.0.0.1:${port}`]]));
  await until(limboCase.id, () => node.links.length > 0);
  await node.transport.close();
  server.close();
  assert.equal(received, 0, `${limboCase.id}: no data is sent`);
  const [output = ''] = node.links;
  return output.startsWith('n2 down: ') ? stageOf(output.slice('n2 down: '.length)) : 'accepted';
};

for (const [endpoint, present] of [
  ['the peer port', presentToPeerPort],
  ['the API', presentToApi],
  ['the peer dialer', presentToDialer],
] as const) {
  test(`TLS-16 TLS-20 TLS-21 TLS-24 x509-limbo at ${endpoint}: no case is accepted, and unlisted invalid paths fail before the name check`, async (t) => {
    const stageCounts = new Map<RejectionStage, number>();
    const rejectedByName: string[] = [];
    for (const limboCase of cases) {
      const stage = await present(limboCase);
      stageCounts.set(stage, (stageCounts.get(stage) ?? 0) + 1);
      assert.notEqual(stage, 'accepted', `${limboCase.id} is accepted`);
      if (stage === 'name' && limboCase.expected_result === 'FAILURE')
        rejectedByName.push(limboCase.id);
    }
    t.diagnostic(
      `${endpoint}: ${[...stageCounts].map(([stage, count]) => `${stage} ${count}`).join(', ')}`,
    );
    const listed = new Set(Object.keys(expected.refusedForNameOnly));
    assert.deepEqual(
      rejectedByName.filter((id) => !listed.has(id)),
      [],
    );
    for (const id of rejectedByName) allRejectedByName.add(id);
  });
}

const allRejectedByName = new Set<string>();

test('every listed case is still rejected only by name on some endpoint', () => {
  assert.deepEqual([...allRejectedByName].sort(), Object.keys(expected.refusedForNameOnly).sort());
});
