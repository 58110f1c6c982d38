// Mutated ClientHellos and misordered TLS records. OpenSSL does the parsing, so these tests show
// that each costs one connection, none is accepted and the port keeps working.
import assert from 'node:assert/strict';
import { type AddressInfo, connect, createServer } from 'node:net';
import { test } from 'node:test';
import { connect as connectSecure } from 'node:tls';
import type { Random } from '#base/io/random.ts';
import { peerDialOptions } from '#security/tls/tls-options.ts';
import { seededRandom } from '#test/base/io/seeded-random.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';
import {
  closeAll,
  connectAll,
  frozenClock,
  materialOf,
  openNode,
  until,
} from '#test/replication/transport/nodes.ts';

const seed = 20_261_125;
const mutantCount = 300;

/** Records a real ClientHello. */
const recordClientHello = (): Promise<Buffer> =>
  new Promise((resolve) => {
    const server = createServer((socket) => {
      socket.once('data', (bytes: Buffer) => {
        socket.destroy();
        server.close();
        resolve(bytes);
      });
    });
    server.listen(0, '127.0.0.1', () => {
      const { port } = server.address() as AddressInfo;
      const options = { ...peerDialOptions(materialOf('n2')), host: '127.0.0.1', port };
      connectSecure(options).on('error', () => undefined);
    });
  });

const record = (type: number, body: Buffer, length = body.length): Buffer =>
  Buffer.concat([Buffer.from([type, 3, 3, (length >> 8) & 255, length & 255]), body]);

/** A handshake message whose declared length may be wrong. */
const message = (type: number, body: Buffer, length = body.length): Buffer =>
  Buffer.concat([Buffer.from([type, length >> 16, (length >> 8) & 255, length & 255]), body]);

/** RFC 8446, 4 and 5.1. */
const handshake = 22;
const changeCipherSpec = 20;
const alert = 21;
const applicationData = 23;

/** Hand-written cases with wrong order, lengths or types. */
const handWrittenCases = (hello: Buffer): readonly Buffer[] => {
  const body = hello.subarray(5);
  const typesOfMessages = [0, 1, 2, 4, 5, 8, 11, 13, 15, 20, 24, 254, 255];
  return [
    ...typesOfMessages.map((type) => record(handshake, message(type, Buffer.alloc(32, 7)))),
    ...[0, changeCipherSpec, alert, applicationData, 24, 255].map((type) => record(type, body)),
    Buffer.concat([hello, hello]),
    Buffer.concat([record(changeCipherSpec, Buffer.from([1])), hello]),
    Buffer.concat([hello, record(applicationData, Buffer.alloc(64, 1))]),
    Buffer.concat([hello, record(handshake, message(20, Buffer.alloc(48)))]),
    Buffer.concat([hello, record(handshake, message(11, Buffer.alloc(4)))]),
    record(handshake, Buffer.alloc(0)),
    Buffer.concat(Array.from({ length: 200 }, () => record(handshake, Buffer.alloc(0)))),
    Buffer.concat(Array.from({ length: 200 }, () => record(alert, Buffer.from([1, 90])))),
    Buffer.concat([...body].map((byte) => record(handshake, Buffer.from([byte])))),
    record(handshake, Buffer.alloc(16_385, 1)),
    record(handshake, message(1, Buffer.alloc(16_000), 0xffffff)),
    Buffer.concat(
      Array.from({ length: 30 }, (_none, at) =>
        record(
          handshake,
          at === 0 ? message(1, Buffer.alloc(16_000), 480_000) : Buffer.alloc(16_000),
        ),
      ),
    ),
    record(handshake, body, 65_535),
    record(handshake, body, body.length - 1),
    record(handshake, body, 1),
    hello.subarray(0, 4),
    hello.subarray(0, 9),
  ];
};

/** Changes a byte or length, truncates, or duplicates or removes a range. */
const mutantOf = (hello: Buffer, random: Random): Buffer => {
  let bytes = Buffer.from(hello);
  for (let changes = 1 + random.below(4); changes > 0; changes--) {
    const at = random.below(bytes.length);
    const fragment = bytes.subarray(at, at + 1 + random.below(40));
    switch (random.below(5)) {
      case 0:
        bytes[at] = random.below(256);
        break;
      case 1:
        bytes[at] = random.below(2) === 0 ? 0 : 255;
        break;
      case 2:
        bytes = bytes.subarray(0, Math.max(1, at));
        break;
      case 3:
        bytes = Buffer.concat([bytes.subarray(0, at), fragment, bytes.subarray(at)]);
        break;
      default:
        bytes = Buffer.concat([bytes.subarray(0, at), bytes.subarray(at + fragment.length)]);
        if (bytes.length === 0) bytes = Buffer.from([handshake]);
    }
  }
  return bytes;
};

/**
 * Sends bytes, and returns everything received. It half-closes once the server has responded or
 * seems to wait for more: OpenSSL never sees the bytes of a client that leaves before its turn.
 */
const exchange = (port: number, bytes: Buffer, from: string): Promise<Buffer> =>
  new Promise((resolve) => {
    const socket = connect({ port, host: '127.0.0.1', localAddress: from });
    const received: Buffer[] = [];
    socket.on('data', (chunk: Buffer) => received.push(chunk));
    socket.on('error', () => undefined);
    socket.on('close', () => resolve(Buffer.concat(received)));
    socket.once('data', () => socket.end()).setTimeout(250, () => socket.end());
    socket.write(bytes);
  });

/** The types of the complete records in a response. */
const recordTypesIn = (bytes: Buffer): readonly number[] => {
  const kinds: number[] = [];
  for (let at = 0; at + 5 <= bytes.length; at += 5 + bytes.readUInt16BE(at + 3)) {
    kinds.push(bytes[at] ?? 0);
  }
  return kinds;
};

/** Before authentication a port may send only handshake records and alerts. */
const allowedTypes = [changeCipherSpec, alert, handshake, applicationData];

const attack = async (port: number): Promise<number> => {
  const hello = await recordClientHello();
  const random = seededRandom(seed);
  const cases = [
    ...handWrittenCases(hello),
    ...Array.from({ length: mutantCount }, () => mutantOf(hello, random)),
  ];
  const concurrency = 20;
  for (let at = 0; at < cases.length; at += concurrency) {
    const batch = cases.slice(at, at + concurrency).map(async (bytes, count) => {
      const response = await exchange(port, bytes, `127.8.0.${count + 1}`);
      const kinds = recordTypesIn(response);
      const unexpected = kinds.filter((kind) => !allowedTypes.includes(kind));
      assert.deepEqual(
        unexpected,
        [],
        `case ${at + count} of seed ${seed}: ${bytes.toString('hex')}`,
      );
      assert.ok(response.length < 8192, `case ${at + count}: only handshake records and alerts`);
    });
    await Promise.all(batch);
  }
  return cases.length;
};

test('TLS-30 the peer port refuses hundreds of malformed handshakes and keeps working', async (t) => {
  // Each clock reading advances a second, so that TLS and not the rate limit refuses these.
  // Afterwards the clock is frozen, so that no link times out.
  let [nowMs, isAttacked] = [0, true];
  const monotonicMs = (): number => {
    if (isAttacked) nowMs += 1000;
    return nowMs;
  };
  const nodes = [await openNode('n1', { monotonicMs }), await openNode('n2', frozenClock)] as const;
  const [n1] = nodes;
  try {
    const before = process.memoryUsage().rss;
    const cases = await attack(n1.transport.port);
    const growthBytes = process.memoryUsage().rss - before;
    isAttacked = false;
    await until('every refusal is reported', () => n1.refused.length >= cases);
    t.diagnostic(`${cases} cases, ${Math.round(growthBytes / 1024)} KiB more resident`);
    assert.deepEqual(n1.links, []);
    assert.deepEqual(n1.messages, []);
    assert.equal(n1.refused.length, cases, 'every refusal was reported');
    assert.deepEqual(
      n1.refused.filter((reason) => reason.startsWith('too many')),
      [],
    );
    assert.ok(growthBytes < 64 * 1024 * 1024, `${growthBytes} bytes for ${cases} refusals`);
    await connectAll(nodes);
  } finally {
    await closeAll(nodes);
  }
});

test('TLS-30 the API refuses hundreds of malformed handshakes and keeps working', async (t) => {
  const apiServer = await openTestApiServer(t);
  await attack(apiServer.port);
  assert.equal((await apiServer.send('GET', '/whoami', { user: 'admin' })).status, 200);
  assert.deepEqual(apiServer.faults, []);
});
