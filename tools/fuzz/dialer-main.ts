// Dials an address in each way that a node does, once for each message of its parent: as a member,
// to renew an expired member, and to join. A whole node would wait seconds between two attempts.
import { X509Certificate } from 'node:crypto';
import { CodedError, messageOf } from '#base/errors.ts';
import { nodeNameFrom } from '#base/identity/names.ts';
import { fetchAuthority } from '#cluster/join/join-client.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { callsToExpired } from '#cluster/renewal/expired-node.ts';
import { keyPinOf } from '#security/tls/certificate.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { openNode } from '#test/replication/transport/nodes.ts';

const port = Number(process.argv[2]);
const material: PeerMaterial = JSON.parse(process.env['MATERIAL'] ?? '');
const host = '127.0.0.1';
const address = `${host}:${port}`;
const name = nodeNameFrom('impostor');

let onLink = (_reason: string): void => undefined;
const { transport } = await openNode('dialer', {
  material: () => material,
  onLink: (_peer, _isUp, reason) => onLink(reason),
  onRefused: () => undefined,
});

let attempts = 0;

const dialAsMember = async (): Promise<string> => {
  const reason = await new Promise<string>((resolve) => {
    onLink = resolve;
    // Under a new name, because the transport reports each reason only once for a member.
    transport.setPeers(new Map([[nodeNameFrom(`n${++attempts}`), address]]));
  });
  transport.setPeers(new Map());
  return reason;
};

const members = {
  addresses: () => new Map([[name, address]]),
  record: () => undefined,
  denial: () => undefined,
};
const calls = callsToExpired(members, () => material);
const dialExpired = (): Promise<string> =>
  calls.call(name, peerCalls.certificates, {}, 60_000).then(JSON.stringify, messageOf);

const token = { caPin: keyPinOf(new X509Certificate(material.ca)), seed: Buffer.alloc(32, 1) };
const dialToJoin = async (): Promise<string> => {
  try {
    return JSON.stringify(await fetchAuthority({ host, port }, token, address));
  } catch (error) {
    if (error instanceof CodedError) return error.message;
    throw error;
  }
};

const dialAll = async (): Promise<void> => {
  process.send?.(await Promise.all([dialAsMember(), dialExpired(), dialToJoin()]));
};
process.on('message', () => void dialAll());
process.on('disconnect', () => process.exit());
