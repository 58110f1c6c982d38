// Transports of one test cluster: real certificates, real TLS on loopback, ports chosen by the
// kernel. Records what each node hears; tests wait for conditions, never for time to pass.

import { hash } from 'node:crypto';
import { createAuthority, issueNode } from '#certs-tool/pki/authority.ts';
import { clusterIdFrom, type NodeName, nodeNameFrom, storeIdFrom } from '#identity/names.ts';
import type { Append, Heartbeat, Message } from '#raft/message.ts';
import { logIndex, nodeId, term } from '#raft/types.ts';
import type { PeerMaterial } from '#tls/tls-options.ts';
import { openTransport } from '#transport/peer-transport.ts';
import type { CallReply, PeerPolicy, Transport, TransportOptions } from '#transport/transport.ts';

export const cluster = clusterIdFrom('0123456789abcdef0123456789abcdef');
export const peerCa = createAuthority({ kind: 'peer', cluster });

export const materialOf = (name: string, authority = peerCa): PeerMaterial => {
  const issued = issueNode({
    authority,
    cluster,
    name: nodeNameFrom(name),
    hosts: ['127.0.0.1'],
  });
  return { ...issued, ca: authority.certificate };
};

export const storeIdOf = (name: string) => storeIdFrom(hash('sha256', name, 'hex').slice(0, 32));

export interface TestNode {
  readonly name: NodeName;
  readonly transport: Transport;
  readonly messages: Message[];
  readonly links: string[];
  readonly refused: string[];
  readonly address: string;
}

export const allowEverything: PeerPolicy = {
  allowsFrame: () => true,
  allowsCall: () => true,
  allowsMessage: () => true,
  isMember: () => true,
  storeIdOf,
  onDialRefused: () => undefined,
};

/** A transport that records; a call is answered with its payload, reversed. */
export const openNode = async (
  name: string,
  overrides: Partial<TransportOptions> = {},
): Promise<TestNode> => {
  const material = materialOf(name);
  const messages: Message[] = [];
  const links: string[] = [];
  const refused: string[] = [];
  const transport = await openTransport({
    cluster,
    self: nodeNameFrom(name),
    storeId: storeIdOf(name),
    advertise: '',
    engine: 'test',
    listenHost: '127.0.0.1',
    listenPort: 0,
    material: () => material,
    denied: () => undefined,
    admit: () => ({ kind: 'admitted' }),
    policy: allowEverything,
    onMessages: (_from, arrived) => messages.push(...arrived),
    onCall: (_from, _method, payload, reply) => reply(Buffer.from(payload).reverse()),
    onSnapshot: (_from, _snapshot, incoming) => incoming.refuse('not wanted'),
    onLink: (peer, up, reason) => links.push(`${peer} ${up ? 'up' : 'down'}: ${reason}`),
    onRefused: (_address, reason) => refused.push(reason),
    monotonicMs: () => performance.now(),
    wallMs: () => Date.now(),
    random: () => Math.random(),
    ...overrides,
  });
  const address = `127.0.0.1:${transport.port}`;
  return { name: nodeNameFrom(name), transport, messages, links, refused, address };
};

/** Patience for anything that must happen; far above what it takes on an idle machine. */
const patienceMs = 90_000;

/** Time stands still for a node: it takes nobody for dead because the machine is slow. */
export const still: Partial<TransportOptions> = { monotonicMs: () => 0 };

/** Waits until a condition holds; fails when it does not in time. */
export const until = async (what: string, condition: () => boolean): Promise<void> => {
  const endMs = performance.now() + patienceMs;
  while (!condition()) {
    if (performance.now() > endMs) throw new Error(`did not happen: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
};

/** Two connections that a node dials to another one, and two that the other one dials. */
const connectionsOfPair = 4;

/**
 * Tells every node of all others and waits until each has all its connections to each: one that is
 * still in its handshake would count as refused when it is given up.
 */
export const connectAll = async (nodes: readonly TestNode[]): Promise<void> => {
  const addresses = new Map(nodes.map(({ name, address }) => [name, address]));
  for (const { transport } of nodes) transport.setPeers(addresses);
  await until('all links up', () =>
    nodes.every(({ transport, name }) =>
      nodes.every(
        (other) =>
          other.name === name || transport.certificatesOf(other.name).length === connectionsOfPair,
      ),
    ),
  );
};

export const closeAll = async (nodes: readonly TestNode[]): Promise<void> => {
  await Promise.all(nodes.map(({ transport }) => transport.close()));
};

export const callTo = (
  from: TestNode,
  to: NodeName,
  payload: Uint8Array,
  deadlineMs = patienceMs,
): Promise<CallReply> =>
  new Promise((resolve) => from.transport.call(to, 7, payload, deadlineMs, resolve));

export const heartbeat = (from: string, to: string, readContext = 0): Heartbeat => ({
  kind: 'heartbeat',
  from: nodeId(from),
  to: nodeId(to),
  term: term(3),
  commitIndex: logIndex(1),
  readContext,
});

export const append = (from: string, to: string, data: Uint8Array, prevIndex = 0): Append => ({
  kind: 'append',
  from: nodeId(from),
  to: nodeId(to),
  term: term(3),
  prevIndex: logIndex(prevIndex),
  prevTerm: term(prevIndex === 0 ? 0 : 2),
  commitIndex: logIndex(prevIndex),
  entries: [{ index: logIndex(prevIndex + 1), term: term(3), kind: 'command', data }],
});
