// Runs the product's lease for default reads on every node, with a model of the pipe to its API
// server. Instead of sampling reads, it checks at every moment that none would be stale.
import type { Message } from '#raft/message.ts';
import type { Entry, NodeId } from '#raft/types.ts';
import { ReadLease } from '#replication/read-lease.ts';
import { createRandom, type Random } from '#test/raft/random.ts';
import { tickMs } from './fault-profile.ts';
import { type Incarnation, runOnNode, type SimNode } from './sim-node.ts';
import type { World } from './world.ts';

/** What a node tells its API server. */
interface View {
  readonly term: number;
  readonly leaseUntilMs: number;
  readonly arrivesAtMs: number;
}

interface Holder {
  readonly lease: ReadLease;
  /** The view that the API server has, and then those in its pipe. */
  readonly views: View[];
  /** The latest term in which the node has led. */
  ledTerm: number;
}

const usualElectionTicks = 6;
/** Half of it outlasts an election among the others, and the first commit after that. */
const longestElectionTicks = 48;
const apiPauseChance = 0.02;
const apiPauseMsMax = 100;

export class SimLeases {
  readonly #worldOf: () => World;
  /** Its own, so that the faults of a seed do not depend on the number of views. */
  readonly #random: Random;
  readonly #electionTicks = new Map<NodeId, number>();
  readonly #holders = new WeakMap<Incarnation, Holder>();
  /** The first entry that was applied of the latest term. */
  #acknowledged: Entry | undefined;
  #uncheckedUntilMs = 0;

  /** @param unequal the nodes that draw an election timeout of their own */
  constructor(worldOf: () => World, seed: number, unequal: readonly SimNode[]) {
    this.#worldOf = worldOf;
    this.#random = createRandom(seed ^ 0x1ea5e);
    for (const { id } of unequal)
      this.#electionTicks.set(id, this.#random.pick([usualElectionTicks, longestElectionTicks]));
  }

  electionTicksOf(node: NodeId): number {
    return this.#electionTicks.get(node) ?? usualElectionTicks;
  }

  /** Sends a message as the driver does: a TimeoutNow waits until the API server has no lease. */
  send(sim: SimNode, incarnation: Incarnation, message: Message): void {
    const world = this.#worldOf();
    const { lease } = this.#holderOf(incarnation);
    if (message.kind !== 'timeout-now') {
      world.send(lease.annotate(message));
      return;
    }
    const leftMs = lease.end(message.term);
    const waitMs = Math.min(leftMs, this.publish(incarnation) - world.queue.now);
    if (waitMs > 0) world.counts.transfersHeld += 1;
    world.queue.schedule(waitMs, () =>
      runOnNode(world, sim, () => world.send(message), incarnation),
    );
  }

  receive(incarnation: Incarnation, message: Message): void {
    this.#holderOf(incarnation).lease.receive([message]);
  }

  /** Sends the API server a view, and returns when that will have taken it. */
  publish(incarnation: Incarnation): number {
    const { queue, counts } = this.#worldOf();
    const { lease, views } = this.#holderOf(incarnation);
    const leaseMs = lease.grant(queue.now);
    if (leaseMs > 0) counts.leasesGranted += 1;
    const pauseMs = this.#random.chance(apiPauseChance) ? this.#random.below(apiPauseMsMax) : 0;
    const arrivesAtMs = Math.max(queue.now + pauseMs, views.at(-1)?.arrivesAtMs ?? 0);
    const { term } = incarnation.node.raft.softState;
    views.push({ term, leaseUntilMs: queue.now + leaseMs, arrivesAtMs });
    this.#check(incarnation);
    return arrivesAtMs;
  }

  onApplied(entry: Entry): void {
    if (entry.term <= (this.#acknowledged?.term ?? 0)) return;
    this.#acknowledged = entry;
    for (const { incarnation } of this.#worldOf().nodes) if (incarnation) this.#check(incarnation);
  }

  /** A lease assumes clocks that run at about the same rate, so those that exist now are void. */
  onClockJump(): void {
    const longestTicks = Math.max(usualElectionTicks, ...this.#electionTicks.values());
    this.#uncheckedUntilMs = this.#worldOf().queue.now + (longestTicks * tickMs) / 2;
  }

  #check(incarnation: Incarnation): void {
    const world = this.#worldOf();
    const { now } = world.queue;
    const holder = this.#holderOf(incarnation);
    const { views } = holder;
    const { id, raft } = incarnation.node;
    if (raft.softState.role === 'leader') holder.ledTerm = raft.softState.term;
    while (views[1] !== undefined && views[1].arrivesAtMs <= now) views.shift();
    const entry = this.#acknowledged;
    if (entry === undefined || now < this.#uncheckedUntilMs) return;
    // A single voter can succeed itself at once. It has applied whatever it acknowledges.
    if (entry.term === holder.ledTerm) return;
    for (const { term, leaseUntilMs, arrivesAtMs } of views) {
      if (term < entry.term && Math.max(now, arrivesAtMs) < leaseUntilMs)
        world.fail(`a default read at ${id} in term ${term} misses entry ${entry.index}`);
    }
  }

  #holderOf(incarnation: Incarnation): Holder {
    const known = this.#holders.get(incarnation);
    if (known !== undefined) return known;
    const { queue } = this.#worldOf();
    const { id: self, raft } = incarnation.node;
    const electionMs = this.electionTicksOf(self) * tickMs;
    const lease = new ReadLease({ self, raft, electionMs, nowMs: () => queue.now });
    const holder = { lease, views: [], ledTerm: 0 };
    this.#holders.set(incarnation, holder);
    return holder;
  }
}
