// An attacker without credentials: certificate chains that are costly to parse or verify, and ways
// to deliver a handshake. The tests and the fuzzer share them.
import {
  checkPrimeSync,
  createCipheriv,
  createPrivateKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
} from 'node:crypto';
import { once } from 'node:events';
import { connect as connectTcp, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { type ConnectionOptions, connect, createSecureContext, type TLSSocket } from 'node:tls';
import { ecdsaWithSha256 } from '#security/tls/build-certificate.ts';
import { encodePem } from '#security/tls/pem.ts';
import {
  bitString,
  booleanTrue,
  type DerValue,
  extension,
  leafName,
  objectIdentifier,
  octetString,
  oidSubjectAltName,
  publicKeyInfo,
  sequence,
  setOf,
  signDer,
  smallInteger,
  tagged,
  taggedBytes,
  time,
  unsignedInteger,
  utf8String,
} from './der.ts';
import { expand } from './raw-tls.ts';

/** A chain, leaf first, and the key of its leaf, as PEM. */
export interface Identity {
  readonly cert: string;
  readonly key: string;
}

const ecKey = (namedCurve: string): KeyObject =>
  generateKeyPairSync('ec', { namedCurve }).privateKey;
const signer = ecKey('P-256');

const times = <Item>(count: number, make: (index: number) => Item): Item[] =>
  Array.from({ length: Math.max(1, Math.floor(count)) }, (_, index) => make(index));

interface Link {
  readonly extensions?: readonly DerValue[];
  readonly keyInfo?: DerValue;
  readonly issuer?: DerValue;
}

/** Each link is issued by the next, and the last by itself. */
const chainOf = (links: readonly Link[], key = signer): Identity => {
  const isAuthority = extension('2.5.29.19', true, sequence(booleanTrue()));
  const certificates = links.map(({ extensions = [], keyInfo, issuer }, depth) => {
    const toBeSigned = sequence(
      tagged(0, smallInteger(2)),
      smallInteger(depth + 1),
      ecdsaWithSha256,
      issuer ?? leafName(`${Math.min(depth + 1, links.length - 1)}`),
      sequence(time(new Date(0)), time(new Date('2049-01-01'))),
      leafName(`${depth}`),
      keyInfo ?? publicKeyInfo(depth === 0 ? key : signer),
      tagged(3, sequence(isAuthority, ...extensions)),
    );
    return encodePem('CERTIFICATE', signDer(toBeSigned, signer));
  });
  return { cert: certificates.join(''), key: String(key.export({ type: 'pkcs8', format: 'pem' })) };
};

const uri = (text: string): DerValue => taggedBytes(6, Buffer.from(text));
const names = (list: readonly DerValue[]): DerValue =>
  extension(oidSubjectAltName, false, sequence(...list));
const policy = (index: number): DerValue => objectIdentifier(`1.2.${index}`);

/** With its exponents swapped, so that verifying is as slow as signing without CRT. */
const slowRsaKey = (): KeyObject => {
  const jwk = generateKeyPairSync('rsa', { modulusLength: 3072 }).privateKey.export({
    format: 'jwk',
  });
  const { e = '', d = '' } = jwk;
  return createPrivateKey({ format: 'jwk', key: { ...jwk, e: d, d: e, dp: e, dq: e } });
};

/** Compressed points, over a prime for which Tonelli-Shanks takes the most steps. */
const explicitCurveKey = (): DerValue => {
  let prime = 2n ** 640n + 1n;
  while (!checkPrimeSync(prime)) prime += 2n ** 641n;
  const bytesOf = (value: bigint) => Buffer.from(value.toString(16).padStart(168, '0'), 'hex');
  const y = BigInt(`0x${randomBytes(80).toString('hex')}`);
  const fieldBytes = Math.ceil(prime.toString(2).length / 8);
  const point = Buffer.concat([Buffer.of(2), Buffer.alloc(fieldBytes)]);
  const parameters = sequence(
    smallInteger(1),
    sequence(objectIdentifier('1.2.840.10045.1.1'), unsignedInteger(bytesOf(prime))),
    sequence(octetString(Buffer.of(1)), octetString(bytesOf((y * y) % prime))),
    octetString(point),
    unsignedInteger(bytesOf(prime)),
    smallInteger(1),
  );
  return sequence(sequence(objectIdentifier('1.2.840.10045.2.1'), parameters), bitString(point));
};

/** The named curve whose square roots are slowest. */
const compressedP224Key = (): DerValue => {
  const x = ecKey('secp224r1').export({ type: 'sec1', format: 'der' }).subarray(-56, -28);
  const algorithm = sequence(
    objectIdentifier('1.2.840.10045.2.1'),
    objectIdentifier('1.3.132.0.33'),
  );
  return sequence(algorithm, bitString(Buffer.concat([Buffer.of(2), x])));
};

/** Each makes a chain of at most about `bytes`. */
export const chainShapes = {
  'names and constraints': (bytes) => {
    const length = bytes > 50_000 ? 12 : 4;
    const count = (bytes / length - 300) / 14;
    const uris = names(times(count * 0.8, () => uri('a://b')));
    const excluded = tagged(1, ...times(count * 1.5, () => sequence(uri('c'))));
    const constraints = extension('2.5.29.30', true, sequence(excluded));
    return chainOf(
      times(length, (depth) => ({ extensions: depth ? [uris, constraints] : [uris] })),
    );
  },
  'empty names': (bytes) =>
    chainOf([{ extensions: [names(times(bytes / 2 - 200, () => taggedBytes(2, Buffer.of())))] }]),
  policies: (bytes) => {
    const count = Math.sqrt(Math.max(0, bytes / 6 - 400) / 11);
    const policies = sequence(...times(count, (at) => sequence(policy(at))));
    const pairs = times(count, (from) => times(count, (to) => sequence(policy(from), policy(to))));
    const extensions = [
      extension('2.5.29.32', true, policies),
      extension('2.5.29.33', true, sequence(...pairs.flat())),
    ];
    return chainOf(times(6, () => ({ extensions })));
  },
  extensions: (bytes) =>
    chainOf([
      { extensions: times(bytes / 11 - 40, (at) => extension(`1.2.${at}`, false, sequence())) },
    ]),
  'relative distribution points': (bytes) => {
    const part = sequence(objectIdentifier('2.5.4.3'), utf8String('a'));
    const issuer = sequence(...times(bytes / 25 - 20, () => setOf(part)));
    const points = times(bytes / 33, () => sequence(tagged(0, tagged(1, part))));
    return chainOf([{ issuer, extensions: [extension('2.5.29.31', false, sequence(...points))] }]);
  },
  'many certificates': (bytes) => {
    const keyInfo = compressedP224Key();
    return chainOf(times(bytes / 300, (depth) => (depth ? { keyInfo } : {})));
  },
  'slow named curves': () => {
    const keyInfo = compressedP224Key();
    return chainOf(
      times(8, (depth) => (depth ? { keyInfo } : {})),
      ecKey('P-521'),
    );
  },
  'explicit curves': () => chainOf([{}, { keyInfo: explicitCurveKey() }]),
  'a large exponent': () => chainOf([{}], slowRsaKey()),
} satisfies Record<string, (bytes: number) => Identity>;

/** Options of a client that presents `identity` and trusts every server. */
export const presenting = (identity: Identity | undefined): ConnectionOptions => ({
  host: '127.0.0.1',
  rejectUnauthorized: false,
  ALPNProtocols: ['http/1.1', 'stockade-peer/1', 'stockade-join/1'],
  secureContext: createSecureContext({ ...identity, ciphers: 'DEFAULT:@SECLEVEL=0' }),
});

export interface HeldHandshake {
  readonly tcp: Socket;
  readonly tls: TLSSocket;
  /** Lines in the format of SSLKEYLOGFILE. */
  readonly secrets: readonly string[];
  /** Sends the second flight, except for its last `withheldBytes`. Later output is not held. */
  readonly deliver: (withheldBytes?: number) => void;
}

/** Sends a ClientHello, and resolves when the second flight is ready or the server has closed. */
export const holdHandshake = async (options: ConnectionOptions): Promise<HeldHandshake> => {
  const tcp = connectTcp(options.port ?? 0, '127.0.0.1').on('error', () => undefined);
  const ready = Promise.withResolvers<void>();
  const held: Buffer[] = [];
  let isHolding = false;
  const wire = new Duplex({
    read: () => undefined,
    write: (chunk: Buffer, _encoding, done) => {
      if (isHolding) held.push(chunk);
      else tcp.write(chunk);
      done();
      if (isHolding) setImmediate(ready.resolve);
    },
  });
  tcp.once('data', () => {
    isHolding = true;
  });
  tcp.on('data', (chunk) => wire.push(chunk));
  const tls = connect({ ...options, socket: wire }).on('error', () => undefined);
  const secrets: string[] = [];
  tls.on('keylog', (line) => secrets.push(line.toString()));
  tcp.once('close', () => {
    wire.push(null);
    ready.resolve();
  });
  await ready.promise;
  const deliver = (withheldBytes = 0): void => {
    isHolding = withheldBytes > 0;
    const flight = Buffer.concat(held);
    tcp.write(flight.subarray(0, flight.length - withheldBytes));
  };
  return { tcp, tls: tls.resume(), secrets, deliver };
};

/** A ClientHello that announces `bytes`, in records of the largest size. Its end is missing. */
const unfinishedHello = (bytes: number): Buffer => {
  const message = Buffer.alloc(Math.min(bytes, 131_000));
  message.writeUInt32BE(2 ** 24 + message.length);
  const records = times(Math.ceil(message.length / 16_384), (index) => {
    const fragment = message.subarray(index * 16_384, (index + 1) * 16_384);
    return Buffer.concat([Buffer.of(22, 3, 1, fragment.length >> 8, fragment.length), fragment]);
  });
  return Buffer.concat(records);
};

/** Completes a handshake, and then sends `count` KeyUpdate messages. */
export const updateKeys = async (options: ConnectionOptions, count: number): Promise<Socket> => {
  const { tcp, deliver, secrets } = await holdHandshake(options);
  deliver();
  let secret: Buffer = Buffer.from(
    /CLIENT_TRAFFIC_SECRET_0 \w+ (\w+)/.exec(secrets.join())?.[1] ?? '',
    'hex',
  );
  const header = Buffer.of(23, 3, 3, 0, 22);
  const records = times(count, () => {
    const cipher = createCipheriv(
      'aes-256-gcm',
      expand(secret, 'key', 32),
      expand(secret, 'iv', 12),
    );
    secret = expand(secret, 'traffic upd', 48);
    const body = cipher.setAAD(header).update(Buffer.of(24, 0, 0, 1, 0, 22));
    return [header, body, cipher.final(), cipher.getAuthTag()];
  });
  tcp.write(Buffer.concat(records.flat()));
  return tcp;
};

/** Makes `count` connections, and resolves when it has sent all that it will on them. */
type Way = (options: ConnectionOptions, count: number, bytes: number) => Promise<Socket[]>;

const allAtOnce =
  (overrides: ConnectionOptions, withheldBytes = 0): Way =>
  async (options, count) => {
    const held = await Promise.all(times(count, () => holdHandshake({ ...options, ...overrides })));
    for (const { deliver } of held) deliver(withheldBytes);
    return held.map(({ tcp }) => tcp);
  };

export const handshakeWays = {
  'all at once': allAtOnce({}),
  'TLS 1.2': allAtOnce({ maxVersion: 'TLSv1.2' }),
  'without Finished': allAtOnce({}, 1),
  'only a ClientHello': allAtOnce({}, Infinity),
  'key updates': (options, count, bytes) =>
    Promise.all(times(count, () => updateKeys(options, bytes / 27 / count))),
  'a long list of protocols': (options, count, bytes) =>
    allAtOnce({ ALPNProtocols: times(Math.min(bytes, 60_000) / 2, () => 'a') })(options, count, 0),
  'an unfinished ClientHello': ({ port = 0 }, count, bytes) =>
    Promise.all(
      times(count, async () => {
        const tcp = connectTcp(port, '127.0.0.1').on('error', () => undefined);
        await once(tcp, 'connect').catch(() => undefined);
        tcp.resume().write(unfinishedHello(bytes));
        return tcp;
      }),
    ),
} satisfies Record<string, Way>;
