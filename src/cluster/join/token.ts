// Join tokens: `STK1-<name>-<base32>`. A token lets a joining node and a cluster authenticate each
// other. The fixed prefix helps secret scanners. Format: docs/internals/formats.md#join-token.

import { hash } from 'node:crypto';
import { CodedError } from '#base/errors.ts';
import {
  type ClusterId,
  clusterIdFromBytes,
  isNodeName,
  type NodeName,
} from '#base/identity/names.ts';
import { invariant } from '#base/invariant.ts';
import { clockSkewMsMax } from '#base/io/clock.ts';
import { parseHostPort } from '#base/io/host-port.ts';
import { tokenAddressesMax, tokenTextBytesMax, tokenTtlMsMax } from '#cluster/limits.ts';

export interface JoinToken {
  /** The only node name for which the token is valid. */
  readonly name: NodeName;
  readonly cluster: ClusterId;
  /** SHA-256 of the peer CA's public key (SPKI), lower-case hexadecimal. */
  readonly caPin: string;
  /** 32 bytes from which the grant's private key is derived. */
  readonly seed: Uint8Array;
  /** Milliseconds since 1970, whole seconds. */
  readonly expiresMs: number;
  /** host:port of join listeners. */
  readonly addresses: readonly string[];
}

const prefix = 'STK1-';
const version = 1;
const idBytes = 16;
const pinBytes = 32;
const seedBytes = 32;
const expiryBytes = 4;
const checksumBytes = 4;
const fixedBytes = 1 + idBytes + pinBytes + seedBytes + expiryBytes + 1;

/** The checksum also covers the name, to detect typing errors there. */
const checksumOf = (name: string, content: Uint8Array): Buffer =>
  hash('sha256', Buffer.concat([Buffer.from(`${name}\0`), content]), 'buffer').subarray(
    0,
    checksumBytes,
  );

export const formatJoinToken = (token: JoinToken): string => {
  invariant(token.seed.length === seedBytes, 'a seed has 32 bytes');
  invariant(
    token.addresses.length <= tokenAddressesMax,
    'the number of addresses is within the limit',
  );
  const expiry = Buffer.alloc(expiryBytes);
  expiry.writeUInt32BE(Math.floor(token.expiresMs / 1000));
  const content = Buffer.concat([
    Uint8Array.of(version),
    Buffer.from(token.cluster, 'hex'),
    Buffer.from(token.caPin, 'hex'),
    token.seed,
    expiry,
    Uint8Array.of(token.addresses.length),
    ...token.addresses.flatMap((address) => {
      const bytes = Buffer.from(address, 'latin1');
      invariant(bytes.length < 256, 'an address fits its length byte');
      return [Uint8Array.of(bytes.length), bytes];
    }),
  ]);
  const checksum = checksumOf(token.name, content);
  return `${prefix}${token.name}-${encodeBase32(Buffer.concat([content, checksum]))}`;
};

const invalidToken = (message: string, hint: string): CodedError =>
  new CodedError('bad_request', message, { hint });

const copyHint = 'Copy the whole line that `stockade admit` or `stockade init` printed.';

/**
 * Parses a token. Errors never quote it, because they may be logged.
 * @throws CodedError `bad_request` if it is malformed, truncated or of an unsupported version
 */
export const parseJoinToken = (text: string): JoinToken => {
  const line = text.trim();
  const [, name = '', encoded = ''] = /^STK1-(.+)-([A-Z2-7]+)$/.exec(line) ?? [];
  if (!line.startsWith(prefix) || line.length > tokenTextBytesMax) {
    throw invalidToken(`this is not a join token: it must begin with ${prefix}`, copyHint);
  }
  const bytes = decodeBase32(encoded);
  const isValid =
    bytes !== undefined &&
    isNodeName(name) &&
    bytes.length > fixedBytes + checksumBytes &&
    bytes.subarray(-checksumBytes).equals(checksumOf(name, bytes.subarray(0, -checksumBytes)));
  if (!isValid)
    throw invalidToken('the token is mistyped or truncated: its checksum is wrong', copyHint);
  if (bytes[0] !== version) {
    throw invalidToken(
      'the token was created by a later version of Stockade',
      'Install the version that the cluster runs.',
    );
  }
  return decodeContent(name, bytes.subarray(1, -checksumBytes));
};

const decodeContent = (name: NodeName, bytes: Buffer): JoinToken => {
  let offset = 0;
  const take = (count: number): Buffer => {
    offset += count;
    return bytes.subarray(offset - count, offset);
  };
  const cluster = clusterIdFromBytes(take(idBytes));
  const caPin = take(pinBytes).toString('hex');
  const seed = Uint8Array.from(take(seedBytes));
  const expiresMs = take(expiryBytes).readUInt32BE() * 1000;
  const count = take(1)[0] ?? 0;
  const addresses = Array.from({ length: count }, () =>
    take(bytes[offset] === undefined ? 0 : (take(1)[0] ?? 0)).toString('latin1'),
  );
  const isComplete = offset === bytes.length && count >= 1 && count <= tokenAddressesMax;
  if (!isComplete || addresses.some((address) => parseHostPort(address) === undefined)) {
    throw invalidToken('the token contains no valid addresses', copyHint);
  }
  return { name, cluster, caPin, seed, expiresMs, addresses };
};

/**
 * Checks expiry. Tokens last at most an hour, so a later expiry means that the local clock is
 * behind.
 * @throws CodedError `permission_denied` if expired, `config_invalid` if the clock is behind
 */
export const requireUnexpired = (token: JoinToken, nowMs: number): void => {
  const remainingMs = token.expiresMs - nowMs;
  const localTime = new Date(nowMs).toISOString();
  if (remainingMs <= 0) {
    throw new CodedError(
      'permission_denied',
      `the token for ${token.name} expired at ${new Date(token.expiresMs).toISOString()}, and the time on this machine is ${localTime}`,
      {
        hint: `If this clock is correct, create a new token on the machine with the CA key: stockade admit ${token.name}`,
      },
    );
  }
  if (remainingMs > tokenTtlMsMax + clockSkewMsMax) {
    throw new CodedError(
      'config_invalid',
      `the clock of this machine is behind: it shows ${localTime}, more than an hour before the token expires`,
      { hint: 'Set the clock (for example with NTP), then try again.' },
    );
  }
};

// Base32 without padding (RFC 4648, 6) is easy to type and to select with a double click.
const alphabet = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567';

export const encodeBase32 = (bytes: Uint8Array): string => {
  let text = '';
  let bits = 0;
  let value = 0;
  for (const byte of bytes) {
    value = ((value << 8) | byte) & 0xfff;
    bits += 8;
    while (bits >= 5) {
      bits -= 5;
      text += alphabet.charAt((value >> bits) & 31);
    }
  }
  return bits === 0 ? text : text + alphabet.charAt((value << (5 - bits)) & 31);
};

/** Returns undefined unless the text is canonical base32. */
export const decodeBase32 = (text: string): Buffer | undefined => {
  const bytes = Buffer.alloc(Math.floor((text.length * 5) / 8));
  let offset = 0;
  let bits = 0;
  let value = 0;
  for (const character of text) {
    const digit = alphabet.indexOf(character);
    if (digit < 0) return undefined;
    value = ((value << 5) | digit) & 0xfff;
    bits += 5;
    if (bits < 8) continue;
    bits -= 8;
    bytes[offset++] = (value >> bits) & 0xff;
  }
  return encodeBase32(bytes) === text ? bytes : undefined;
};
