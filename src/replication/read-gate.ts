// Delays an API server's reads while the database catches up after startup (see node-state.ts). A
// write is acknowledged once it is durable in the log, so after a crash the database may lack
// writes that clients have already seen.

import { pauseTolerantTimeout } from '#base/io/timers.ts';
import { visibleWaitMs } from '#base/limits.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';

const notCaughtUp = refused(
  'not_ready',
  'this node has not applied its latest writes yet; try again, or read at level none',
);

const noData = refused('not_ready', 'this node has no data yet; try again, or use another node');

export class ReadGate {
  isOpen = false;
  /**
   * No entry has been applied yet. The empty database must not be read, even as stale data: a
   * cluster that was created from a backup has never been empty.
   */
  #isEmpty = false;
  /**
   * Exists from when the first read waits until the gate opens. All reads share it, so once it has
   * timed out, later ones are decided at once instead of each waiting in vain.
   */
  #wait: { readonly ended: Promise<void>; readonly end: () => void } | undefined;

  update(isCatchingUp: boolean, isEmpty = false): void {
    this.#isEmpty = isEmpty;
    this.isOpen = !isCatchingUp;
    if (isCatchingUp) return;
    this.#wait?.end();
    this.#wait = undefined;
  }

  /**
   * Resolves with nothing when the read may begin, or with `not_ready` after `visibleWaitMs`.
   *
   * @param mayBeStale the client accepts old data, so it goes ahead if catching up takes too long
   */
  async pass(mayBeStale: boolean): Promise<BackendRefusal | undefined> {
    if (this.isOpen) return undefined;
    this.#wait ??= startWait();
    await this.#wait.ended;
    if (this.isOpen) return undefined;
    if (this.#isEmpty) return noData;
    return mayBeStale ? undefined : notCaughtUp;
  }
}

const startWait = () => {
  const { promise: ended, resolve } = Promise.withResolvers<void>();
  const cancelTimeout = pauseTolerantTimeout(visibleWaitMs, resolve);
  const end = (): void => {
    cancelTimeout();
    resolve();
  };
  return { ended, end };
};
