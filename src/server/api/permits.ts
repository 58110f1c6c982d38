// Limits concurrent backups and loads across all API servers of a node. Each needs a process, disk
// space for a copy of the database, and disk bandwidth.
import type { Channel } from '#ipc/channel.ts';
import type { WorkKind } from './node-rpc.ts';

/** Allows one scheduled and one manual backup at a time. */
export const permitsMax: Readonly<Record<WorkKind, number>> = { backup: 2, load: 1 };

/** The permits of an API server are released when its channel closes. */
export class Permits {
  readonly #held: { readonly channel: Channel; readonly kind: WorkKind }[] = [];

  /** Returns false if no permit is free. */
  take(channel: Channel, kind: WorkKind): boolean {
    const gone = this.#held.filter((held) => held.channel.closed);
    for (const held of gone) this.#held.splice(this.#held.indexOf(held), 1);
    if (this.#held.filter((held) => held.kind === kind).length >= permitsMax[kind]) return false;
    this.#held.push({ channel, kind });
    return true;
  }

  release(channel: Channel, kind: WorkKind): void {
    const at = this.#held.findIndex((held) => held.channel === channel && held.kind === kind);
    if (at >= 0) this.#held.splice(at, 1);
  }
}
