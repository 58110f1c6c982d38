// Changes of this node's peer key. The old key signs the new one before its use, which needs no
// quorum. The leader then records the new key, and from then on the old one opens no connection.
//
// A key that is replaced while the node is stopped cannot sign. Each peer key therefore signs a
// renewal key in advance, which stays in the data directory. Unlike a copy of the peer key, it has
// no certificate, so a copy of the disk alone opens no connection.

import { generateKeyPairSync, hash, X509Certificate } from 'node:crypto';
import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { writeFileAtomically } from '#base/io/write-file-atomically.ts';
import type { KeyRegistration } from '#cluster/membership/membership-changes.ts';
import { readPrivateText } from '#config/data-directory/node-files.ts';
import { keyPinOf } from '#security/tls/certificate.ts';
import { withKeyChange } from '#security/tls/key-history.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';

const formatVersion = 1;

/** The contents of `key-history.json`. Histories are encoded KeyHistory messages in base64. */
interface KeyFile {
  readonly version: number;
  /** The peer key that was last in use. */
  readonly keyPin: string;
  readonly history: string;
  /** PKCS#8 PEM. */
  readonly renewalKey: string;
  /** `history`, followed by the peer key's signature of the renewal key. */
  readonly renewalHistory: string;
}

/** The pin is polled five times a second, and parsing a certificate is slow. */
const pins = new WeakMap<PeerMaterial, string>();

export const pinOf = (material: PeerMaterial): string => {
  const pin = pins.get(material) ?? keyPinOf(new X509Certificate(material.certificate));
  pins.set(material, pin);
  return pin;
};

export class OwnKey {
  readonly #name: string;
  readonly #path: string;
  readonly #effects: NodeEffects;
  #history: Buffer = Buffer.alloc(0);

  /**
   * Durably signs the key of `current`, if it has changed since the last run.
   * @throws CodedError `storage_failed`, `data_directory_foreign`
   */
  constructor(name: string, dataDirectory: string, current: PeerMaterial, effects: NodeEffects) {
    this.#name = name;
    this.#path = join(dataDirectory, 'key-history.json');
    this.#effects = effects;
    const file = this.#read();
    if (file === undefined) this.#write(current, this.#history);
    else if (file.keyPin === pinOf(current)) this.#history = Buffer.from(file.history, 'base64');
    else {
      const history = Buffer.from(file.renewalHistory, 'base64');
      this.#write(current, withKeyChange(history, name, file.renewalKey, pinOf(current)));
    }
  }

  /** The encoded KeyHistory. It holds no secret. */
  get history(): Uint8Array {
    return this.#history;
  }

  /**
   * Durably signs the key of `next` with that of `current`, if they differ.
   * @throws CodedError `storage_failed`
   */
  replace(current: PeerMaterial, next: PeerMaterial): void {
    if (pinOf(current) === pinOf(next)) return;
    this.#write(next, withKeyChange(this.#history, this.#name, current.key, pinOf(next)));
  }

  /** The request to put the key in use on record, or undefined if there is no need. */
  registration(current: PeerMaterial, pinOnRecord: string): KeyRegistration | undefined {
    const keyPin = pinOf(current);
    if (keyPin === pinOnRecord) return undefined;
    const history = withKeyChange(this.#history, this.#name, current.key, keyPin);
    return { keyPin, history: history.toString('base64') };
  }

  #read(): KeyFile | undefined {
    const { files } = this.#effects;
    if (files.status(this.#path) === undefined) return undefined;
    const file = parseKeyFile(readPrivateText(this.#path, files));
    if (file !== undefined) return file;
    throw new CodedError('data_directory_foreign', `${this.#path} cannot be read`, {
      hint: 'Delete it, and start the node with the peer key that it last used.',
    });
  }

  /** Stores the history that leads to the key of `material`, with a new renewal key. */
  #write(material: PeerMaterial, history: Buffer): void {
    const { publicKey, privateKey } = generateKeyPairSync('ed25519', {
      publicKeyEncoding: { type: 'spki', format: 'der' },
      privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
    });
    const renewalHistory = withKeyChange(
      history,
      this.#name,
      material.key,
      hash('sha256', publicKey),
    );
    const file: KeyFile = {
      version: formatVersion,
      keyPin: pinOf(material),
      history: history.toString('base64'),
      renewalKey: privateKey,
      renewalHistory: renewalHistory.toString('base64'),
    };
    try {
      const content = Buffer.from(JSON.stringify(file));
      writeFileAtomically({ path: this.#path, content }, this.#effects);
    } catch (cause) {
      throw new CodedError('storage_failed', `cannot add the peer key to ${this.#path}`, {
        hint: 'Check the free space and the permissions of the data directory.',
        cause,
      });
    }
    this.#history = history;
  }
}

const parseKeyFile = (text: string): KeyFile | undefined => {
  try {
    const file = JSON.parse(text) as KeyFile;
    const texts = [file.keyPin, file.history, file.renewalKey, file.renewalHistory];
    const isValid =
      file.version === formatVersion && texts.every((field) => typeof field === 'string');
    return isValid ? file : undefined;
  } catch {
    return undefined;
  }
};
