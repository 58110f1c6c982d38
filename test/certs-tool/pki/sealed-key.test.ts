// Passphrase encryption of private keys.
import assert from 'node:assert/strict';
import { createPrivateKey } from 'node:crypto';
import { test } from 'node:test';
import { isSealedKey, sealKey, unsealKey } from '#certs-tool/pki/sealed-key.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { encodePem } from '#security/tls/pem.ts';

const passphrase = 'six random words are enough';
const key = newPrivateKey();
const sealed = sealKey(key, passphrase);
const label = 'STOCKADE SEALED KEY';
const bytes = Buffer.from(sealed.split('\n').slice(1, -2).join(''), 'base64');

test('a sealed key decrypts with any Unicode normalization of its passphrase', () => {
  assert.equal(unsealKey(sealed, passphrase), key);
  const accented = sealKey(key, 'caf\u00e9 caf\u00e9 caf\u00e9 caf\u00e9');
  assert.equal(unsealKey(accented, 'cafe\u0301 cafe\u0301 cafe\u0301 cafe\u0301'), key);
});

test('T45 a sealed key contains no plaintext and differs each time', () => {
  const plain = createPrivateKey(key).export({ type: 'pkcs8', format: 'der' });
  const secret = plain.subarray(36, 68);
  assert.ok(plain.includes(secret) && !bytes.includes(secret));
  assert.notEqual(sealKey(key, passphrase), sealed);
  assert.ok(isSealedKey(sealed) && !isSealedKey(key));
});

test('a wrong passphrase and a change in any part of the file are refused', () => {
  const expectedError = { code: 'certificate_invalid' };
  assert.throws(() => unsealKey(sealed, `${passphrase}!`), expectedError);
  // Salt, nonce, first and last byte of the content, tag.
  for (const at of [1, 17, 29, bytes.length - 17, bytes.length - 1]) {
    const changed = Buffer.from(bytes);
    changed[at] = (changed[at] ?? 0) ^ 1;
    assert.throws(
      () => unsealKey(encodePem(label, changed), passphrase),
      expectedError,
      `byte ${at}`,
    );
  }
  assert.throws(
    () => unsealKey(encodePem(label, bytes.subarray(0, 40)), passphrase),
    expectedError,
  );
});

test('an unknown version is rejected before decryption', () => {
  const next = Buffer.from(bytes);
  next[0] = 2;
  assert.throws(() => unsealKey(encodePem(label, next), passphrase), { message: /version 2/ });
});

test('a passphrase requires at least 15 characters', () => {
  assert.throws(() => sealKey(key, 'a'.repeat(14)), { code: 'config_invalid' });
  assert.throws(() => sealKey(key, 'a'.repeat(1025)), { code: 'config_invalid' });
  assert.ok(isSealedKey(sealKey(key, 'a'.repeat(15))));
});
