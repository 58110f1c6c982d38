// Encrypts and decrypts backups in the age format (https://age-encryption.org/v1). The library is
// loaded on first use, so processes that handle no encrypted backup do not pay for it.
import { CodedError } from '#base/errors.ts';

/**
 * Encrypts a stream so that any one of the recipients (`age1...`) can decrypt it.
 *
 * @throws CodedError `config_invalid` if a recipient is not a valid public key
 */
export async function* encrypt(
  chunks: AsyncIterable<Uint8Array>,
  recipients: readonly string[],
): AsyncGenerator<Uint8Array> {
  const { Encrypter } = await import('age-encryption');
  const encrypter = new Encrypter();
  for (const recipient of recipients) {
    try {
      encrypter.addRecipient(recipient);
    } catch (cause) {
      throw new CodedError('config_invalid', `${recipient} is not a valid age recipient`, {
        hint: 'Copy the public key from the output of: age-keygen -y KEYFILE',
        cause,
      });
    }
  }
  yield* await encrypter.encrypt(ReadableStream.from(chunks));
}

/**
 * Decrypts a stream with the first matching identity (`AGE-SECRET-KEY-...`).
 *
 * @throws CodedError `backup_invalid` if no identity matches or the data is damaged or truncated;
 *   `config_invalid` if an identity is malformed; any CodedError of `chunks`
 */
export async function* decrypt(
  chunks: AsyncIterable<Buffer>,
  identities: readonly string[],
): AsyncGenerator<Buffer> {
  const hint =
    'Nothing was changed. Pass the private key of one of its recipients with --identity FILE, or set "identityFile" in the store file.';
  if (identities.length === 0)
    throw new CodedError('backup_invalid', 'the backup is encrypted', { hint });
  const { Decrypter } = await import('age-encryption');
  const decrypter = new Decrypter();
  try {
    for (const identity of identities) decrypter.addIdentity(identity);
  } catch {
    // The library's message may quote the key.
    throw new CodedError('config_invalid', 'the identity file has an invalid key', { hint });
  }
  try {
    for await (const chunk of await decrypter.decrypt(ReadableStream.from(chunks))) {
      yield Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    }
  } catch (cause) {
    if (cause instanceof CodedError || !(cause instanceof Error)) throw cause;
    if (cause.message.includes('no identity matched')) {
      throw new CodedError('backup_invalid', 'the backup was encrypted for another key', { hint });
    }
    throw new CodedError('backup_invalid', `the backup cannot be decrypted: ${cause.message}`, {
      hint: 'Nothing was changed. The file is damaged, truncated or not an age file.',
      cause,
    });
  }
}
