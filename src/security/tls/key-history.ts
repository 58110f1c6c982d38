// Proves that a node's key succeeds its earlier keys: each key signs the pin of the next. A member
// that missed a renewal can thus recognize the new key, and a CA key alone cannot forge one.

import { createPrivateKey, createPublicKey, hash, type KeyObject, sign, verify } from 'node:crypto';
import { helloBytesMax } from '#base/limits.ts';
import { KeyHistorySchema } from '#protocol/generated/peer_pb.js';
import { decodeProto, encodeProto } from '#protocol/protobuf.ts';

/** Fits in a hello, and holds about 85 changes of P-256 keys or 25 of RSA-2048 keys. */
const historyBytesMax = helloBytesMax - 2048;

const signedMessage = (name: string, nextPin: string): Buffer =>
  Buffer.from(`stockade-key-change/1 ${name} ${nextPin}`);

/** EdDSA has its digest built in, and `sign` and `verify` throw if they are given another. */
const digestFor = (key: KeyObject): string | null =>
  key.asymmetricKeyType?.startsWith('ed') === true ? null : 'sha256';

/**
 * Appends the signature of `keyPem` for the key `nextPin` to an encoded KeyHistory. Drops the
 * oldest changes if it grows too large.
 */
export const withKeyChange = (
  history: Uint8Array,
  name: string,
  keyPem: string,
  nextPin: string,
): Buffer => {
  const key = createPrivateKey(keyPem);
  const change = {
    publicKey: createPublicKey(key).export({ type: 'spki', format: 'der' }),
    signature: sign(digestFor(key), signedMessage(name, nextPin), key),
  };
  const changes = [...decodeProto(KeyHistorySchema, history).changes, change];
  for (;;) {
    const encoded = encodeProto(KeyHistorySchema, { changes });
    if (encoded.length <= historyBytesMax) return Buffer.from(encoded);
    changes.shift();
  }
};

/**
 * The pins of the keys that provably led to `keyPin`, newest first.
 * @param history an encoded KeyHistory from the node `name`. It is untrusted: if it is malformed or
 *   too large, the result is empty.
 */
export const formerKeyPins = (
  history: Uint8Array,
  name: string,
  keyPin: string,
): readonly string[] => {
  if (history.length > historyBytesMax) return [];
  const pins: string[] = [];
  try {
    const { changes } = decodeProto(KeyHistorySchema, history);
    for (const { publicKey, signature } of changes.toReversed()) {
      const key = createPublicKey({ key: Buffer.from(publicKey), type: 'spki', format: 'der' });
      const nextPin = pins.at(-1) ?? keyPin;
      // A change that does not verify is skipped: it may lead to a key that the operator has since
      // withdrawn. Stopping there would lose the valid changes before it.
      if (verify(digestFor(key), signedMessage(name, nextPin), key, signature)) {
        pins.push(hash('sha256', publicKey, 'hex'));
      }
    }
  } catch {
    return [];
  }
  return pins;
};
