// Things that are slow or never answer, while heartbeats go on: a node's log, its writer, and the
// links that carry its entries.
import type { Message } from '#raft/message.ts';
import type { NodeId } from '#raft/types.ts';
import { leadersOf } from './disk-faults.ts';
import { noFaults } from './fault-profile.ts';
import type { Workload } from './sim-clients.ts';
import { runOnNode } from './sim-node.ts';
import type { World } from './world.ts';

/** The simulated election timeout is a tenth of the real one, and so are all other times. */
export const timeScale = 10;
const secondMs = 1000 / timeScale;

const parts = ['log', 'writer', 'links'] as const;
type Part = (typeof parts)[number];

/** What a slow part adds to each operation. */
const delaysMs: Readonly<Record<Part, number>> = {
  log: 2 * secondMs,
  writer: secondMs,
  links: secondMs,
};
const hungPollMs = 20;

const pauseMsMax = 15 * secondMs;
const observedMs = 25 * secondMs;

interface SlowFault {
  readonly node: NodeId;
  readonly part: Part;
  readonly kind: 'slow' | 'hung';
}

export class SlowFaults {
  readonly #worldOf: () => World;
  readonly #active = new Set<SlowFault>();

  constructor(worldOf: () => World) {
    this.#worldOf = worldOf;
  }

  /** Runs `operation` when that part of the node would complete it. */
  pass(node: NodeId, part: Part, operation: () => void): void {
    const { queue } = this.#worldOf();
    const kind = this.#kindOf(node, part);
    if (kind === 'hung') queue.schedule(hungPollMs, () => this.pass(node, part, operation));
    else if (kind === 'slow') queue.schedule(delaysMs[part], operation);
    else operation();
  }

  /** The delay that faulty links add to a message. Infinity if it never arrives. */
  delayMsOf({ kind, from, to }: Message): number {
    if (kind !== 'append' && kind !== 'append-reply') return 0;
    const fault = this.#kindOf(from, 'links') ?? this.#kindOf(to, 'links');
    if (fault === undefined) return 0;
    return fault === 'slow' ? delaysMs.links : Number.POSITIVE_INFINITY;
  }

  /**
   * Gives one voter of a healthy cluster a lasting fault. If the others are a quorum, writes must
   * resume within 15 s, after at most one change of leader. Otherwise a leader must remain.
   */
  checkAvailability(clients: Workload): void {
    const world: World = this.#worldOf();
    const { queue, random, checks } = world;
    while (clients.completed === 0) queue.runNext();
    const leader = leadersOf(world)[0]?.incarnation?.node ?? world.fail('there is no leader');
    const { voters } = leader.raft.membership;
    const fault = this.#begin(random.chance(0.8) ? leader.id : random.pick(voters));
    const description = `with ${fault.kind} ${fault.part} on ${fault.node}`;
    const electionsBefore = checks.leaders.size;
    const endMs = queue.now + observedMs;
    let last = { completed: clients.completed, atMs: queue.now };
    while (queue.now < endMs && queue.runNext()) {
      if (clients.completed > last.completed)
        last = { completed: clients.completed, atMs: queue.now };
      if (voters.length >= 3 && queue.now - last.atMs > pauseMsMax)
        world.fail(`writes stop ${description}`);
    }
    const changes = checks.leaders.size - electionsBefore;
    if (changes > (fault.node === leader.id ? 1 : 0))
      world.fail(`the leader changes needlessly ${description}`);
    if (leadersOf(world).length === 0) world.fail(`there is no leader ${description}`);
    if (voters.length >= 3 && fault.part === 'log' && leadersOf(world)[0]?.id === fault.node) {
      world.fail(`the leader stays ${description}`);
    }
    this.#active.clear();
  }

  /** Adds slow faults, and leaders that step down at any moment, until fault injection stops. */
  start(): void {
    const world = this.#worldOf();
    const { queue, random } = world;
    queue.schedule(random.below(6 * secondMs), () => {
      if (world.profile === noFaults) return;
      const target = random.pick([...leadersOf(world), random.pick(world.nodes)]);
      if (random.chance(0.3)) runOnNode(world, target, ({ node }) => node.raft.stepDown());
      else {
        const fault = this.#begin(target.id);
        queue.schedule(random.below(12 * secondMs), () => this.#active.delete(fault));
      }
      this.start();
    });
  }

  heal(): void {
    this.#active.clear();
  }

  #begin(node: NodeId): SlowFault {
    const world = this.#worldOf();
    const { random, counts } = world;
    const fault = { node, part: random.pick(parts), kind: random.pick(['slow', 'hung'] as const) };
    counts.slowFaults += 1;
    world.trace(() => `${node} has ${fault.kind} ${fault.part}`);
    this.#active.add(fault);
    return fault;
  }

  #kindOf(node: NodeId, part: Part): SlowFault['kind'] | undefined {
    return [...this.#active].find((fault) => fault.node === node && fault.part === part)?.kind;
  }
}
