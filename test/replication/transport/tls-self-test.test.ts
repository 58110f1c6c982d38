// The startup self-test detects each way in which a peer port can be insecure.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import {
  type AddressInfo,
  connect,
  createServer as createPlainServer,
  type Server,
} from 'node:net';
import { test } from 'node:test';
import { createServer, type TlsOptions } from 'node:tls';
import { nodeNameFrom } from '#base/identity/names.ts';
import {
  type ProbeResult,
  ProbeTracker,
  probeChainLimit,
  runTlsSelfTest,
} from '#replication/transport/tls-self-test.ts';
import { peerServerOptions } from '#security/tls/tls-options.ts';
import { cluster, materialOf, openNode, storeIdOf, until } from './nodes.ts';

const material = materialOf('n1');

const optionsFor = (port: number, refusalTimeoutMs?: number, probes = new ProbeTracker()) => ({
  host: '127.0.0.1',
  port,
  cluster,
  self: nodeNameFrom('n1'),
  storeId: storeIdOf('n1'),
  material,
  nowMs: Date.now(),
  probes,
  ...(refusalTimeoutMs === undefined ? {} : { refusalTimeoutMs }),
});

const runProbes = (...values: Parameters<typeof optionsFor>): Promise<readonly ProbeResult[]> =>
  runTlsSelfTest(optionsFor(...values));

/** Long enough that no probe is repeated on a slow machine. */
const longTimeoutMs = 60_000;

const notRefused = (results: readonly ProbeResult[]): readonly string[] =>
  results.filter(({ outcome }) => outcome !== 'refused').map(({ probe }) => probe);

test('the real peer port rejects every probe', async () => {
  const node = await openNode('n1');
  try {
    const results = await runProbes(node.transport.port, longTimeoutMs);
    assert.deepEqual(results, [
      { probe: 'plain-tcp', outcome: 'refused' },
      { probe: 'no-certificate', outcome: 'refused' },
      { probe: 'foreign-certificate', outcome: 'refused' },
      { probe: 'tls-1.2', outcome: 'refused' },
    ]);
    // An overloaded machine may repeat probes.
    await until('every refusal is reported', () => node.refused.length >= 4);
  } finally {
    await node.transport.close();
  }
});

test('TLS-07 rejected probes are distinguished from a concurrent unauthenticated client', async () => {
  const probes = new ProbeTracker();
  const outsiders: string[] = [];
  const node = await openNode('n1', {
    onRefused: (from, reason) => {
      if (!probes.isRefusalOf(from)) outsiders.push(`${from} ${reason}`);
    },
  });
  try {
    const { port } = node.transport;
    const outsider = connect(port, '127.0.0.1');
    outsider.on('error', () => undefined);
    await once(outsider, 'connect');
    const from = `${outsider.localAddress}:${outsider.localPort}`;
    outsider.write('GET / HTTP/1.1\r\n\r\n');
    const results = await runProbes(port, longTimeoutMs, probes);
    await probes.drain();
    await until('the unauthenticated client is reported', () => outsiders.length > 0);
    assert.deepEqual(notRefused(results), []);
    assert.equal(outsiders.length, 1, outsiders.join());
    assert.ok(outsiders[0]?.startsWith(from), 'with its address');
    assert.equal(probes.isRefusalOf(from), false, 'later clients are not mistaken for probes');
  } finally {
    await node.transport.close();
  }
});

const withServer = async (server: Server, use: (port: number) => Promise<void>): Promise<void> => {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  try {
    await use((server.address() as AddressInfo).port);
  } finally {
    server.close();
  }
};

/** A peer port with weakened options that responds to every accepted client. */
const createWeakServer = (changes: TlsOptions): Server => {
  // A handshake timeout would look like a rejection.
  const options = { ...peerServerOptions(material), handshakeTimeout: 120_000 };
  const server = createServer({ ...options, ...changes }, (socket) => {
    socket.on('error', () => undefined);
    socket.on('data', (bytes) => socket.write(bytes));
  });
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  return server;
};

test('a port that requests no certificate is detected', () =>
  withServer(createWeakServer({ requestCert: false }), async (port) => {
    assert.deepEqual(notRefused(await runProbes(port)), ['no-certificate', 'foreign-certificate']);
  }));

test('a port that accepts any certificate is detected', () =>
  withServer(createWeakServer({ rejectUnauthorized: false }), async (port) => {
    assert.deepEqual(notRefused(await runProbes(port)), ['no-certificate', 'foreign-certificate']);
  }));

test('a context reloaded without a minimum TLS version is detected', () =>
  withServer(createWeakServer({ minVersion: 'TLSv1.2', ciphers: undefined }), async (port) => {
    assert.deepEqual(notRefused(await runProbes(port)), ['tls-1.2']);
  }));

test('a port without TLS is detected, even if it never responds', async () => {
  const echo = createPlainServer((socket) => {
    socket.on('error', () => undefined);
    socket.on('data', (bytes) => socket.write(bytes));
  });
  await withServer(echo, async (port) => {
    assert.deepEqual(notRefused(await runProbes(port)), ['plain-tcp']);
  });
  const silent = createPlainServer((socket) => socket.on('error', () => undefined));
  await withServer(silent, async (port) => {
    const outcomes = (await runProbes(port, 20)).map(({ outcome }) => outcome);
    assert.deepEqual(outcomes, ['unanswered', 'unanswered', 'unanswered', 'unanswered']);
  });
});

test('a port that is slow to reject is probed again and passes', async () => {
  // Seven attempts for each of the four probes.
  let stallsLeft = 28;
  const slow = createPlainServer((socket) => {
    socket.on('error', () => undefined);
    // Simulates overload: the first attempts are rejected only after they have timed out.
    if (stallsLeft > 0) stallsLeft -= 1;
    else socket.destroy();
  });
  await withServer(slow, async (port) => {
    assert.deepEqual(notRefused(await runProbes(port, 1000)), []);
  });
  assert.equal(stallsLeft, 0);
});

test('a closed port is reported as unreachable, not as refused', async () => {
  const node = await openNode('n1');
  const { port } = node.transport;
  await node.transport.close();
  const outcomes = (await runProbes(port)).map(({ outcome }) => outcome);
  assert.deepEqual(outcomes, ['unreachable', 'unreachable', 'unreachable', 'unreachable']);
});

test('DOS-16 no probe waits behind the stalled handshakes of 315 addresses', async (t) => {
  // A slow machine causes no timeouts.
  t.mock.timers.enable({ apis: ['setInterval'] });
  const probes = new ProbeTracker();
  let evictions = 0;
  const node = await openNode('n1', {
    onRefused: (from, _reason, _cause, code) => {
      if (!probes.isRefusalOf(from, code)) evictions += 1;
    },
  });
  t.after(() => node.transport.close());
  const { port } = node.transport;
  let isFlooding = true;
  t.after(() => {
    isFlooding = false;
  });
  const stall = (localAddress: string): void => {
    const socket = connect({ host: '127.0.0.1', port, localAddress }).on('error', String);
    socket.resume().write('\x16');
    socket.once('close', () => isFlooding && stall(localAddress));
  };
  for (let count = 0; count < 315; count++) stall(`127.1.${count >> 7}.${1 + (count % 128)}`);
  await until('the lane is full', () => evictions > 0);
  // Evictions follow the clock, so a slow machine must not see more of them.
  const realNow = performance.now.bind(performance);
  const sinceMs = realNow();
  t.mock.method(performance, 'now', () => sinceMs + (realNow() - sinceMs) / 10);
  const options = optionsFor(port, longTimeoutMs, probes);
  const [results] = await Promise.all([runTlsSelfTest(options), probeChainLimit(options, 16_384)]);
  await probes.drain();
  assert.deepEqual([notRefused(results), probes.hasSeenChainLimit], [[], true]);
  // In the ordinary lane, a probe's turn would come after more than 200 evictions.
  assert.ok(evictions < 200, `${evictions} stalled handshakes came first`);
});
