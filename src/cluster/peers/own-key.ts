// Changes of this node's peer key. The old key signs the new one before its use, which needs no
// quorum. The leader then records the new key, and from then on the old one opens no connection.

import { X509Certificate } from 'node:crypto';
import { join } from 'node:path';
import type { KeyRegistration } from '#cluster/membership/membership-changes.ts';
import { CodedError } from '#errors.ts';
import type { NodeEffects } from '#io/effects.ts';
import { readPrivateFile } from '#io/private-path.ts';
import { writeFileAtomically } from '#io/write-file-atomically.ts';
import { helloBytesMax } from '#limits.ts';
import { keyPinOf } from '#tls/certificate.ts';
import { withKeyChange } from '#tls/key-history.ts';
import type { PeerMaterial } from '#tls/tls-options.ts';

const pinOf = ({ certificate }: PeerMaterial): string => keyPinOf(new X509Certificate(certificate));

export class OwnKey {
  readonly #name: string;
  readonly #path: string;
  readonly #effects: NodeEffects;
  #history: Uint8Array;

  constructor(name: string, dataDirectory: string, effects: NodeEffects) {
    this.#name = name;
    this.#path = join(dataDirectory, 'key-history');
    this.#effects = effects;
    this.#history =
      effects.files.status(this.#path) === undefined
        ? Buffer.alloc(0)
        : readPrivateFile(this.#path, helloBytesMax, effects.files);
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
    try {
      const content = withKeyChange(this.#history, this.#name, current.key, pinOf(next));
      writeFileAtomically({ path: this.#path, content }, this.#effects);
      this.#history = content;
    } catch (cause) {
      throw new CodedError('storage_failed', `cannot add the new key to ${this.#path}`, {
        hint: 'Do not restart the node until this succeeds. If the file is damaged, restore the previous key and delete the file.',
        cause,
      });
    }
  }

  /** The request to put the key in use on record, or undefined if there is no need. */
  registration(current: PeerMaterial, pinOnRecord: string): KeyRegistration | undefined {
    const keyPin = pinOf(current);
    if (keyPin === pinOnRecord) return undefined;
    const history = withKeyChange(this.#history, this.#name, current.key, keyPin);
    return { keyPin, history: history.toString('base64') };
  }
}
