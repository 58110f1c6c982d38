// Connection lifecycle: restarts, address changes, sweeps, reloads and backpressure.
import assert from 'node:assert/strict';
import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { nodeNameFrom } from '#base/identity/names.ts';
import { parseHostPort } from '#base/io/host-port.ts';
import { resolveHost } from '#replication/transport/peer-address.ts';
import type { Admission, PeerIdentity } from '#replication/transport/transport.ts';
import { introductionAlpn, type PeerMaterial } from '#security/tls/tls-options.ts';
import { createAuthority, issueNode } from '#test/security/tls/test-pki.ts';
import { dialAs } from './fake-peer.ts';
import {
  append,
  callTo,
  closeAll,
  cluster,
  connectAll,
  frozenClock,
  heartbeat,
  materialOf,
  openNode,
  peerCa,
  type TestNode,
  until,
} from './nodes.ts';

const n2 = nodeNameFrom('n2');
const n3 = nodeNameFrom('n3');

/** A frozen clock prevents idle timeouts on a slow machine. */
const openWithFrozenClock: typeof openNode = (name, overrides) =>
  openNode(name, { ...frozenClock, ...overrides });

/** A TCP relay that gives a node a stable address across restarts. */
interface Relay {
  readonly server: Server;
  readonly address: string;
  /** Where connections go; those that arrive while it is undefined are closed. */
  target: number | undefined;
  connectionCount: number;
  /** Stops forwarding data to the node. */
  stop(): void;
}

/** ArrayBuffer memory in use after garbage collection. */
const arrayBuffersHeld = (): number => {
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
  return process.memoryUsage().arrayBuffers;
};

const openRelay = async (target: number | undefined): Promise<Relay> => {
  const stops: (() => void)[] = [];
  const server = createServer((client) => {
    relay.connectionCount += 1;
    client.on('error', () => undefined);
    if (relay.target === undefined) {
      client.destroy();
      return;
    }
    const upstream = connect(relay.target, '127.0.0.1');
    upstream.on('error', () => undefined);
    client.pipe(upstream);
    upstream.pipe(client);
    client.on('close', () => upstream.destroy());
    upstream.on('close', () => client.destroy());
    stops.push(() => {
      client.unpipe(upstream);
      client.pause();
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const relay: Relay = {
    server,
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    target,
    connectionCount: 0,
    stop: () => {
      for (const one of stops) one();
    },
  };
  return relay;
};

test('a restarted peer reconnects and both sides report it', async () => {
  const nodes = [await openWithFrozenClock('n1'), await openWithFrozenClock('n2')];
  const [n1, before] = nodes as [TestNode, TestNode];
  const relay = await openRelay(before.transport.port);
  try {
    n1.transport.setPeers(new Map([[n2, relay.address]]));
    await until('both are up', () => n1.transport.isUp(n2) && before.transport.isUp(n1.name));
    assert.deepEqual(n1.links, ['n2 up: connected']);
    await before.transport.close();
    await until('it is down', () => !n1.transport.isUp(n2));
    assert.match(n1.links[1] ?? '', /^n2 down: /);
    assert.ok(n1.transport.silentMs(n2) < 60_000, 'the contact was recorded');
    const after = await openWithFrozenClock('n2');
    nodes.push(after);
    relay.target = after.transport.port;
    await until('both are up', () => n1.transport.isUp(n2) && after.transport.isUp(n1.name));
    n1.transport.send([heartbeat('n1', 'n2')]);
    await until('the data arrives', () => after.messages.length === 1);
    assert.equal(n1.links.at(-1), 'n2 up: connected');
  } finally {
    await closeAll(nodes);
    relay.server.close();
  }
});

test('an unreachable peer is retried and the reason is reported once', async () => {
  const nodes = [await openWithFrozenClock('n1'), await openWithFrozenClock('n2')] as const;
  const [n1, other] = nodes;
  const relay = await openRelay(undefined);
  try {
    n1.transport.setPeers(new Map([[n2, relay.address]]));
    await until('the peer is dialed repeatedly', () => relay.connectionCount >= 8);
    assert.ok(n1.links.length > 0, 'a reason is reported');
    assert.equal(new Set(n1.links).size, n1.links.length, 'each reason once');
    relay.target = other.transport.port;
    await until('it is up', () => n1.transport.isUp(n2));
  } finally {
    await closeAll(nodes);
    relay.server.close();
  }
});

test('a peer with no known address gets responses on its incoming connection', async () => {
  const nodes = [await openWithFrozenClock('n1'), await openWithFrozenClock('n2')] as const;
  const [n1, other] = nodes;
  try {
    n1.transport.setPeers(new Map([[n2, other.address]]));
    await until('both are up', () => n1.transport.isUp(n2) && other.transport.isUp(n1.name));
    other.transport.send([heartbeat('n2', 'n1')]);
    await until('the response', () => n1.messages.length === 1);
    const reply = await callTo(other, n1.name, Buffer.from('ab'));
    assert.deepEqual(reply, { kind: 'reply', payload: Buffer.from('ba') });
  } finally {
    await closeAll(nodes);
  }
});

test('setPeers stops dialing removed peers and follows address changes', async () => {
  const nodes = await Promise.all([
    openWithFrozenClock('n1'),
    openWithFrozenClock('n2'),
    openWithFrozenClock('n2'),
  ]);
  const [n1, before, after] = nodes;
  try {
    n1.transport.setPeers(new Map([[n2, before.address]]));
    await until('the first', () => before.transport.isUp(n1.name));
    n1.transport.setPeers(new Map([[n2, after.address]]));
    await until('the second', () => after.transport.isUp(n1.name));
    await until('the first is disconnected', () => !before.transport.isUp(n1.name));
    n1.transport.setPeers(new Map());
    await until('the second is disconnected', () => !after.transport.isUp(n1.name));
    assert.equal(n1.transport.isUp(n2), false);
    assert.equal(n1.transport.silentMs(n2), Number.POSITIVE_INFINITY);
  } finally {
    await closeAll(nodes);
  }
});

test('REV-02 a sweep disconnects a peer that is no longer admitted, and it cannot reconnect', async () => {
  const denied = new Set<string>();
  const admit = ({ name }: PeerIdentity): Admission =>
    denied.has(name) ? { kind: 'refused', reason: 'denied' } : { kind: 'admitted' };
  const nodes = await Promise.all([
    openWithFrozenClock('n1', { admit }),
    openWithFrozenClock('n2'),
    openWithFrozenClock('n3'),
  ]);
  const [n1, other, third] = nodes;
  try {
    await connectAll(nodes);
    denied.add('n2');
    n1.transport.sweep();
    assert.equal(n1.transport.isUp(n2), false);
    assert.equal(n1.transport.isUp(n3), true);
    await until('n2 receives the refusal', () =>
      other.links.some((line) => line.includes('denied')),
    );
    const reported = n1.refused.length;
    await until('n2 is refused again', () => n1.refused.length > reported);
    other.transport.send([heartbeat('n2', 'n1')]);
    third.transport.send([heartbeat('n3', 'n1')]);
    await until('the message of n3 arrives', () => n1.messages.length > 0);
    assert.deepEqual(n1.messages, [heartbeat('n3', 'n1')]);
  } finally {
    await closeAll(nodes);
  }
});

test('EXP-01 a connection outlives its certificate only by the grace period', async () => {
  let aheadMs = 0;
  const wallMs = (): number => Date.now() + aheadMs;
  const nodes = [
    await openWithFrozenClock('n1', { wallMs }),
    await openWithFrozenClock('n2'),
  ] as const;
  const [n1] = nodes;
  try {
    await connectAll(nodes);
    const lifetimeMs = 366 * 1.1 * 86_400_000;
    aheadMs = lifetimeMs / 2;
    n1.transport.sweep();
    assert.equal(n1.transport.isUp(n2), true);
    aheadMs = lifetimeMs + 25 * 3_600_000;
    n1.transport.sweep();
    assert.equal(n1.transport.isUp(n2), false);
    assert.ok(n1.refused.includes('certificate_expired'));
  } finally {
    await closeAll(nodes);
  }
});

test('ROLL-01 a rolling CA rotation loses no connection', async () => {
  const next = createAuthority({ kind: 'peer', cluster, generation: 2 });
  const both = peerCa.certificate + next.certificate;
  const materials = new Map(['n1', 'n2'].map((name) => [name, materialOf(name)]));
  const openWith = (name: string): Promise<TestNode> =>
    openWithFrozenClock(name, { material: () => materials.get(name) ?? assert.fail(name) });
  const nodes = [await openWith('n1'), await openWith('n2')] as const;
  const issued = (name: string): PeerMaterial => ({
    ...issueNode({ authority: next, cluster, name: nodeNameFrom(name), hosts: ['127.0.0.1'] }),
    ca: both,
  });
  const trust = (ca: string) => (name: string) => {
    const { certificate, key } = materials.get(name) ?? assert.fail(name);
    return { certificate, key, ca };
  };
  try {
    await connectAll(nodes);
    for (const step of [trust(both), issued, trust(next.certificate)]) {
      for (const name of ['n1', 'n2']) {
        materials.set(name, step(name));
        const [n1, other] = nodes;
        assert.ok(n1.transport.isUp(n2) && other.transport.isUp(n1.name), 'links stay');
        // New connections use the current material.
        for (const node of nodes) node.transport.setPeers(new Map());
        const openConnections = () => [
          ...n1.transport.certificatesOf(n2),
          ...other.transport.certificatesOf(n1.name),
        ];
        await until('all are down', () => openConnections().length === 0);
        await connectAll(nodes);
      }
    }
    const [n1] = nodes;
    const old = await dialAs('n3', n1, {}, { ...materialOf('n3'), ca: both });
    await until('a certificate of the old CA is rejected', () => old.closed);
    assert.deepEqual(n1.refused, ['SELF_SIGNED_CERT_IN_CHAIN']);
  } finally {
    await closeAll(nodes);
  }
});

test('ROLL-01 a sweep closes only the connections whose CA is no longer trusted', async () => {
  const next = createAuthority({ kind: 'peer', cluster, generation: 2 });
  let own = materialOf('n1');
  const nodes = [
    await openWithFrozenClock('n1', { material: () => own }),
    await openWithFrozenClock('n2'),
  ] as const;
  const [n1] = nodes;
  try {
    await connectAll(nodes);
    const reported = [...n1.links];
    own = { ...own, ca: peerCa.certificate + next.certificate };
    n1.transport.sweep();
    assert.deepEqual([n1.refused, n1.links], [[], reported], 'neither end of the link was cut');
    assert.equal(n1.transport.isUp(n2), true);
    own = { ...own, ca: next.certificate };
    n1.transport.sweep();
    assert.equal(n1.transport.isUp(n2), false);
    assert.ok(n1.refused.includes('the CA of this certificate is no longer trusted'));
  } finally {
    await closeAll(nodes);
  }
});

test('ROLL-07 a peer whose CA was dropped after its handshake cannot send a hello', async (t) => {
  let own = materialOf('n1');
  let hasHandshake = false;
  const n1 = await openWithFrozenClock('n1', {
    material: () => own,
    denied: () => {
      hasHandshake = true;
      return undefined;
    },
  });
  t.after(() => n1.transport.close());
  const peer = await dialAs('n2', n1);
  await until('the handshake is complete', () => hasHandshake);
  own = { ...own, ca: createAuthority({ kind: 'peer', cluster, generation: 2 }).certificate };
  n1.transport.sweep();
  peer.sendHello();
  await until('a response', () => peer.frames.length > 0);
  assert.deepEqual(n1.refused, ['the CA of this certificate is no longer trusted']);
  assert.equal(await peer.reason(), n1.refused[0]);
});

test('ROLL-07 REV-02 an introduction ends when its node is denied or its CA is dropped', async (t) => {
  let own = materialOf('n1');
  let deniedName = '';
  const sockets = new Map<string, { readonly destroyed: boolean }>();
  const n1 = await openWithFrozenClock('n1', {
    material: () => own,
    denied: ({ name }) => (name === deniedName ? 'denied' : undefined),
    onIntroduction: (socket, { name }) => sockets.set(name, socket),
  });
  t.after(() => n1.transport.close());
  for (const name of ['n2', 'n3']) await dialAs(name, n1, { ALPNProtocols: [introductionAlpn] });
  await until('both are accepted', () => sockets.size === 2);
  const openAfterSweep = (): readonly string[] => {
    n1.transport.sweep();
    return [...sockets].filter(([, socket]) => !socket.destroyed).map(([name]) => name);
  };
  deniedName = 'n2';
  assert.deepEqual(openAfterSweep(), ['n3']);
  own = { ...own, ca: createAuthority({ kind: 'peer', cluster, generation: 2 }).certificate };
  assert.deepEqual(openAfterSweep(), []);
});

test('messages to a disconnected peer or to the node itself are dropped', async () => {
  const n1 = await openWithFrozenClock('n1');
  try {
    n1.transport.send([heartbeat('n1', 'n2'), heartbeat('n1', 'n1')]);
    assert.equal(n1.transport.silentMs(n2), Number.POSITIVE_INFINITY);
    assert.deepEqual(n1.messages, []);
  } finally {
    await n1.transport.close();
  }
});

test('a heartbeat overtakes a frame of maximum size', async () => {
  const nodes = [await openWithFrozenClock('n1'), await openWithFrozenClock('n2')] as const;
  const [n1, other] = nodes;
  try {
    await connectAll(nodes);
    const large = append('n1', 'n2', Buffer.alloc(15 * 1024 * 1024, 7));
    n1.transport.send([large, heartbeat('n1', 'n2')]);
    await until('both', () => other.messages.length === 2);
    assert.deepEqual(
      other.messages.map(({ kind }) => kind),
      ['heartbeat', 'append'],
    );
    assert.deepEqual(other.messages[1], large);
  } finally {
    await closeAll(nodes);
  }
});

test('messages of one kind stay in order with connections in both directions', async () => {
  const nodes = [await openWithFrozenClock('n1'), await openWithFrozenClock('n2')] as const;
  const [n1, other] = nodes;
  try {
    // A node keeps sending on its outgoing connection when an incoming one appears.
    n1.transport.setPeers(new Map([[n2, other.address]]));
    await until('it is up', () => n1.transport.isUp(n2));
    other.transport.setPeers(new Map([[n1.name, n1.address]]));
    const sizes: number[] = [];
    for (let round = 1; round <= 10; round++) {
      for (const size of [4 * 1024 * 1024, round]) {
        sizes.push(size);
        n1.transport.send([append('n1', 'n2', Buffer.alloc(size))]);
        await new Promise((resolve) => setImmediate(resolve));
      }
      await until('both', () => other.messages.length === sizes.length);
    }
    assert.deepEqual(
      other.messages.map((message) => message.kind === 'append' && message.entries[0]?.data.length),
      sizes,
    );
  } finally {
    await closeAll(nodes);
  }
});

test('a peer that does not read uses bounded memory and is eventually disconnected', async () => {
  const nodes = [await openWithFrozenClock('n1'), await openWithFrozenClock('n2')] as const;
  const [n1, other] = nodes;
  const relay = await openRelay(other.transport.port);
  try {
    n1.transport.setPeers(new Map([[n2, relay.address]]));
    await until('it is up', () => n1.transport.isUp(n2));
    relay.stop();
    const data = Buffer.alloc(8 * 1024 * 1024);
    const before = arrayBuffersHeld();
    for (let count = 0; count < 20; count++) {
      n1.transport.send([append('n1', 'n2', data)]);
      await new Promise((resolve) => setImmediate(resolve));
    }
    // Collected memory is released by another thread.
    await until('of 160 MiB that were sent less than 100 are held', () => {
      return arrayBuffersHeld() - before < 100 * 1024 * 1024;
    });
    const refusal = await callTo(n1, n2, Buffer.from('x'));
    assert.deepEqual(refusal, {
      kind: 'failed',
      reason: 'the send buffer is full',
      sent: false,
    });
  } finally {
    await closeAll(nodes);
    relay.server.close();
  }
});

test('only host names, IPv4 and bracketed IPv6 are valid addresses', async () => {
  assert.deepEqual(parseHostPort('n1.lan:4002'), { host: 'n1.lan', port: 4002 });
  assert.deepEqual(parseHostPort('127.0.0.1:1'), { host: '127.0.0.1', port: 1 });
  assert.deepEqual(parseHostPort('[::1]:65535'), { host: '::1', port: 65_535 });
  for (const text of ['', 'n1', 'n1:', 'n1:0', 'n1:65536', '::1:4002', '[n1]:4002', 'a b:1']) {
    assert.equal(parseHostPort(text), undefined, text);
  }
  assert.deepEqual(await resolveHost('127.0.0.1'), ['127.0.0.1']);
  // These come from the hosts file.
  for (const host of ['localhost', 'LOCALHOST']) {
    assert.ok((await resolveHost(host)).includes('127.0.0.1'));
  }
});

test('a port in use is reported as address_in_use', async () => {
  const n1 = await openWithFrozenClock('n1');
  try {
    await assert.rejects(openWithFrozenClock('n2', { listenPort: n1.transport.port }), {
      code: 'address_in_use',
    });
  } finally {
    await n1.transport.close();
  }
});
