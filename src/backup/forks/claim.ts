// Tells a leader that another process has begun to archive under its cluster's ID, before it adds
// to a timeline that the other may have continued. This is no lock: archiving goes on if the claim
// cannot be read or written, and the watch then finds the other history.
import { type BackupStore, readObject, writeObject } from '#backup/store/backup-store.ts';
import { markerNameOf } from '#backup/store/markers.ts';
import type { NodeEffects } from '#base/io/effects.ts';

const tokenBytes = 16;

export class Claim {
  readonly #store: BackupStore;
  readonly #name: string;
  readonly #token: Buffer;

  /** @param cluster its short ID */
  constructor(store: BackupStore, cluster: string, random: NodeEffects['random']) {
    this.#store = store;
    this.#name = markerNameOf({ kind: 'claim', cluster });
    this.#token = Buffer.from(`${Buffer.from(random.bytes(tokenBytes)).toString('hex')}\n`);
  }

  /** If the store refuses uploads, the next segment raises the alarm. */
  async take(): Promise<void> {
    await writeObject(this.#store, this.#name, this.#token).catch(() => undefined);
  }

  /** If the store refuses downloads, the watch raises the alarm. */
  async isLost(): Promise<boolean> {
    try {
      return !this.#token.equals(await readObject(this.#store, this.#name, this.#token.length));
    } catch {
      return false;
    }
  }
}
