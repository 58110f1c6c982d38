// How much costly work (backups, loads) a node does at once, whichever of its API servers was
// asked: each takes a process, a copy of the database on the disk and a share of its speed.
import type { Channel } from '#ipc/channel.ts';
import type { WorkKind } from './node-rpc.ts';

/** At once, by kind. Two backups: one by the clock and one by hand. */
export const permitsMax: Readonly<Record<WorkKind, number>> = { backup: 2, load: 1 };

/** Counts what is under way; work of an API server that is gone is over. */
export class Permits {
  readonly #held: { readonly channel: Channel; readonly kind: WorkKind }[] = [];

  /** Whether one more may begin; `giveBack` ends it. */
  take(channel: Channel, kind: WorkKind): boolean {
    const gone = this.#held.filter((held) => held.channel.closed);
    for (const held of gone) this.#held.splice(this.#held.indexOf(held), 1);
    if (this.#held.filter((held) => held.kind === kind).length >= permitsMax[kind]) return false;
    this.#held.push({ channel, kind });
    return true;
  }

  /** One of this API server's is over. */
  giveBack(channel: Channel, kind: WorkKind): void {
    const at = this.#held.findIndex((held) => held.channel === channel && held.kind === kind);
    if (at >= 0) this.#held.splice(at, 1);
  }
}
