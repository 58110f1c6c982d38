// Limits concurrent backups and loads across all API servers of a node. Each needs a process, disk
// space for a copy of the database, and disk bandwidth.
import type { Channel } from '#base/ipc/channel.ts';

export type PermitKind = 'backup' | 'load';

/** Concurrent API requests of each kind. Scheduled backups need no permit. */
export const permitsMax: Readonly<Record<PermitKind, number>> = { backup: 2, load: 1 };

/** The permits of an API server are released when its channel closes. */
export class Permits {
  readonly #permits: { readonly channel: Channel; readonly kind: PermitKind }[] = [];

  get areInUse(): boolean {
    return this.#permits.some(({ channel }) => !channel.closed);
  }

  isHeld(kind: PermitKind): boolean {
    return this.#permits.some((permit) => permit.kind === kind && !permit.channel.closed);
  }

  /** Returns false if no permit is free. */
  acquire(channel: Channel, kind: PermitKind): boolean {
    const orphaned = this.#permits.filter((permit) => permit.channel.closed);
    for (const permit of orphaned) this.#permits.splice(this.#permits.indexOf(permit), 1);
    if (this.#permits.filter((permit) => permit.kind === kind).length >= permitsMax[kind])
      return false;
    this.#permits.push({ channel, kind });
    return true;
  }

  release(channel: Channel, kind: PermitKind): void {
    const index = this.#permits.findIndex(
      (permit) => permit.channel === channel && permit.kind === kind,
    );
    if (index >= 0) this.#permits.splice(index, 1);
  }
}
