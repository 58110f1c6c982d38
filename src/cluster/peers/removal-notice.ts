// Decides from the refusals of voters whether this node has been removed. A removal needs a
// majority of the other voters. One voter is enough to report a recovery that excluded this node,
// because it may be the only survivor, and the excluded nodes must not form a second cluster.

import type { NodeName } from '#base/identity/names.ts';
import type { RefusalCode } from '#protocol/peer-refusal.ts';

export class RemovalNotices {
  readonly #otherVoterCount: () => number;
  readonly #removedBy = new Set<NodeName>();
  readonly #recoveredBy = new Set<NodeName>();

  /** @param otherVoterCount how many voters this node knows besides itself */
  constructor(otherVoterCount: () => number) {
    this.#otherVoterCount = otherVoterCount;
  }

  /** Whether this node must stop serving and campaigning. */
  get removed(): boolean {
    const { size } = this.#removedBy;
    return this.excludedByRecovery || (size > 0 && size * 2 > this.#otherVoterCount());
  }

  /** Whether a recovery excluded this node. It must then ignore the other excluded nodes too. */
  get excludedByRecovery(): boolean {
    return this.#recoveredBy.size > 0;
  }

  /** The text of the alarm. A peer can lie, so it advises nothing that destroys data. */
  get advice(): string {
    const names = [...new Set([...this.#recoveredBy, ...this.#removedBy])].sort().join(', ');
    return `the other members removed this node from the cluster, according to ${names}. It has stopped serving and campaigning. Keep its data until "stockade nodes" on the other nodes confirms the removal.`;
  }

  /** Whether Raft gets ticks. A removed leader needs them to notice that it has no quorum. */
  shouldTick(isLeader: boolean): boolean {
    return isLeader || !this.removed;
  }

  /** A voter refused a connection from this node. */
  refused(voter: NodeName, code: RefusalCode): void {
    (code === 'recovered_without' ? this.#recoveredBy : this.#removedBy).add(voter);
  }

  accepted(voter: NodeName): void {
    this.#removedBy.delete(voter);
    this.#recoveredBy.delete(voter);
  }
}
