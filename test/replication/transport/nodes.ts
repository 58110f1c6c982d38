// Transports for tests, with real certificates and TLS on loopback. Each records what it receives.

import { hash } from 'node:crypto';
import { clusterIdFrom, type NodeName, nodeNameFrom, storeIdFrom } from '#base/identity/names.ts';
import type { Append, Heartbeat, Message } from '#raft/message.ts';
import { logIndex, nodeId, term } from '#raft/types.ts';
import { PeerTransport } from '#replication/transport/peer-transport.ts';
import type {
  CallReply,
  PeerPolicy,
  Transport,
  TransportOptions,
} from '#replication/transport/transport.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import { createAuthority, issueNode } from '#test/security/tls/test-pki.ts';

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

/** A recording transport. It responds to a call with the reversed payload. */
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

/** A generous timeout for expected events. */
const waitTimeoutMs = 90_000;

/** A frozen clock prevents idle timeouts on a slow machine. */
export const frozenClock: Partial<TransportOptions> = { monotonicMs: () => 0 };

/** Waits until a condition holds; fails when it does not in time. */
export const until = async (what: string, condition: () => boolean): Promise<void> => {
  const endMs = performance.now() + waitTimeoutMs;
  while (!condition()) {
    if (performance.now() > endMs) throw new Error(`did not happen: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
};

/** Two connections that a node dials to another one, and two that the other one dials. */
const connectionsOfPair = 4;

/**
 * Connects all nodes and waits for every connection, since one that is closed during its handshake
 * would be reported as refused.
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
  deadlineMs = waitTimeoutMs,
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

export const openTransport = async (options: TransportOptions): Promise<Transport> => {
  const transport = new PeerTransport(options);
  await transport.listen();
  return transport;
};
