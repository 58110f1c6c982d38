// Encrypts private keys with scrypt and AES-256-GCM (docs/internals/formats.md#encrypted-ca-key).
// Encrypted PKCS#8 is not used because node:crypto derives its key with only 2,048 rounds.
import {
  createCipheriv,
  createDecipheriv,
  createPrivateKey,
  type KeyObject,
  randomBytes,
  scryptSync,
} from 'node:crypto';
import { CodedError } from '#base/errors.ts';
import { decodePem, encodePem, pemBlocksIn } from '#security/tls/pem.ts';

const label = 'STOCKADE SEALED KEY';
const version = 1;
const saltBytes = 16;
const nonceBytes = 12;
const tagBytes = 16;
/**
 * Takes 128 MiB and about half a second. The cost is fixed by the format version, so a file can
 * neither lower it nor exhaust memory.
 */
const scryptCost = { N: 2 ** 17, r: 8, p: 1, maxmem: 160 * 1024 * 1024 };

/** The minimum follows ASVS 5 6.2.1. The maximum catches the use of a wrong file. */
const passphraseCharactersMin = 15;
const passphraseCharactersMax = 1024;

const passphraseBytes = (passphrase: string): Buffer => {
  const text = passphrase.normalize('NFC');
  if (text.length >= passphraseCharactersMin && text.length <= passphraseCharactersMax) {
    return Buffer.from(text);
  }
  throw new CodedError(
    'config_invalid',
    `a passphrase must have ${passphraseCharactersMin} to ${passphraseCharactersMax} characters`,
    { hint: 'use several random words, for example six' },
  );
};

export const isSealedKey = (pem: string): boolean =>
  pemBlocksIn(pem).some((block) => block.label === label);

/**
 * Encrypts a PKCS#8 PEM key.
 *
 * @throws CodedError `config_invalid` if the passphrase is too short or too long
 */
export const sealKey = (key: string, passphrase: string): string => {
  const header = Buffer.concat([
    Uint8Array.of(version),
    randomBytes(saltBytes),
    randomBytes(nonceBytes),
  ]);
  const cipher = createCipheriv(
    'aes-256-gcm',
    scryptSync(passphraseBytes(passphrase), header.subarray(1, 1 + saltBytes), 32, scryptCost),
    header.subarray(1 + saltBytes),
  );
  cipher.setAAD(header);
  const plain = createPrivateKey(key).export({ type: 'pkcs8', format: 'der' });
  const body = Buffer.concat([cipher.update(plain), cipher.final()]);
  return encodePem(label, Buffer.concat([header, body, cipher.getAuthTag()]));
};

const decrypt = (bytes: Buffer, passphrase: string): KeyObject => {
  const header = bytes.subarray(0, 1 + saltBytes + nonceBytes);
  const decipher = createDecipheriv(
    'aes-256-gcm',
    scryptSync(passphraseBytes(passphrase), header.subarray(1, 1 + saltBytes), 32, scryptCost),
    header.subarray(1 + saltBytes),
    { authTagLength: tagBytes },
  );
  decipher.setAAD(header);
  decipher.setAuthTag(bytes.subarray(-tagBytes));
  const plain = Buffer.concat([
    decipher.update(bytes.subarray(header.length, -tagBytes)),
    decipher.final(),
  ]);
  return createPrivateKey({ key: plain, type: 'pkcs8', format: 'der' });
};

/**
 * Decrypts a sealed key to PKCS#8 PEM.
 *
 * @throws CodedError `certificate_invalid` if the passphrase is wrong or the key is corrupt
 */
export const unsealKey = (sealed: string, passphrase: string): string => {
  const bytes = decodePem(sealed);
  if (bytes.length <= 1 + saltBytes + nonceBytes + tagBytes) {
    throw new CodedError('certificate_invalid', 'the sealed key is truncated');
  }
  if (bytes[0] !== version) {
    throw new CodedError('certificate_invalid', `unsupported sealed key version ${bytes[0]}`, {
      hint: 'use the version of stockade-certs that created it',
    });
  }
  try {
    return decrypt(bytes, passphrase).export({ type: 'pkcs8', format: 'pem' }).toString();
  } catch (cause) {
    if (cause instanceof CodedError) throw cause;
    throw new CodedError('certificate_invalid', 'the passphrase is wrong or the key is corrupt', {
      cause,
      hint: 'check the passphrase; if it is correct, restore the key from a backup',
    });
  }
};
