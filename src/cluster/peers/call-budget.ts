// Bounds the memory of the calls that each peer has in progress at this node. The transport limits
// only their number, for each connection, and one call can have 16 MiB.
import type { NodeName } from '#base/identity/names.ts';
import { frameBytesMax } from '#base/limits.ts';

/** What a call takes besides its messages. */
const callOverheadBytes = 1024;
/** Larger calls leave a quarter of the budget to these, so that a COMMIT still gets through. */
const smallCallBytesMax = 16 * 1024;
const largeCallsShare = 3 / 4;
/** A peer with the same memory budget admits fewer requests than would fill this share. */
const memoryShare = 1 / 32;

export class CallBudget {
  readonly #peerBytesMax: number;
  /** Only members may call. */
  readonly #bytesByPeer = new Map<NodeName, number>();

  /** @param memoryBytes `node.memoryBytes`. The largest call fits whatever it is. */
  constructor(memoryBytes: number) {
    this.#peerBytesMax = Math.max(memoryBytes * memoryShare, 1.5 * frameBytesMax);
  }

  /** Counts a call whose messages have `bytes`. Returns false if it does not fit. */
  tryAdd(peer: NodeName, bytes: number): boolean {
    const total = (this.#bytesByPeer.get(peer) ?? 0) + bytes + callOverheadBytes;
    const share = bytes <= smallCallBytesMax ? 1 : largeCallsShare;
    if (total > share * this.#peerBytesMax) return false;
    this.#bytesByPeer.set(peer, total);
    return true;
  }

  /** Undoes `tryAdd`, when the call's work has ended. */
  remove(peer: NodeName, bytes: number): void {
    this.#bytesByPeer.set(peer, (this.#bytesByPeer.get(peer) ?? 0) - bytes - callOverheadBytes);
  }
}
