// Faults during which heartbeats go on, so that only the ranking can replace a leader that has one.
import type { Message } from '#raft/message.ts';
import type { NodeId } from '#raft/types.ts';
import { leadersOf } from './disk-faults.ts';
import { noFaults, secondMs } from './fault-profile.ts';
import { runOnNode } from './sim-node.ts';
import type { World } from './world.ts';

/** How a fault shows in the ranks: on any node, only while its node leads, or not at all. */
export const faultKinds = {
  'a hung log': 'always',
  'a full disk': 'always',
  'syncs of 2 s': 'always',
  'syncs of 250 ms': 'always',
  'a hung API server': 'always',
  'a failing API': 'always',
  'unusable data': 'always',
  'a wish not to lead': 'always',
  'a fast clock': 'always',
  'a slow clock': 'always',
  'hung links': 'always',
  'a hung writer': 'while leading',
  'a slow writer': 'while leading',
  'an API that its clients crash': 'while leading',
  'links that drop large packets': 'while leading',
  'a stop ahead': 'never',
  'slow links': 'never',
} as const;

export type FaultKind = keyof typeof faultKinds;

export const allFaultKinds = Object.keys(faultKinds) as readonly FaultKind[];

export interface SlowFault {
  readonly node: NodeId;
  readonly kind: FaultKind;
}

/** What a fault adds to each operation of the log or the writer. Infinity if none completes. */
const delaysMs: Readonly<Record<'log' | 'writer', Partial<Record<FaultKind, number>>>> = {
  log: {
    'a hung log': Infinity,
    'a full disk': Infinity,
    'syncs of 2 s': 2 * secondMs,
    'syncs of 250 ms': secondMs / 4,
  },
  writer: { 'a hung writer': Infinity, 'a slow writer': secondMs },
};
const hungPollMs = 20;
const clockErrorMs = 15_000;

export class SlowFaults {
  /** Clients pause longer, so that minutes can be simulated. */
  isQuiet = false;
  readonly #worldOf: () => World;
  readonly #active = new Set<SlowFault>();

  constructor(worldOf: () => World) {
    this.#worldOf = worldOf;
  }

  has(node: NodeId, kind: FaultKind): boolean {
    return this.#kindsOf(node).includes(kind);
  }

  isApiFailing(node: NodeId): boolean {
    const isLeader = leadersOf(this.#worldOf()).some(({ id }) => id === node);
    if (isLeader && this.has(node, 'an API that its clients crash')) return true;
    return this.has(node, 'a failing API');
  }

  servesReads(node: NodeId): boolean {
    const kinds: readonly FaultKind[] = ['a hung API server', 'unusable data'];
    return !this.isApiFailing(node) && !kinds.some((kind) => this.has(node, kind));
  }

  acceptsWrites(node: NodeId): boolean {
    return this.#active.size === 0 || (this.servesReads(node) && !this.has(node, 'a full disk'));
  }

  /** In real milliseconds. */
  clockErrorMsOf(node: NodeId): number {
    if (this.has(node, 'a fast clock')) return clockErrorMs;
    return this.has(node, 'a slow clock') ? -clockErrorMs : 0;
  }

  /** Whether the keepalives of the connection for entries arrive. */
  isBulkLinkUp(node: NodeId, peer: NodeId): boolean {
    const world = this.#worldOf();
    if (world.nodeOf(peer)?.incarnation === undefined) return false;
    return world.isConnected(peer, node) && !this.#isOnLink(node, peer, 'hung links');
  }

  /** Runs `operation` when that part of the node would complete it. */
  pass(node: NodeId, part: 'log' | 'writer', operation: () => void): void {
    const { queue } = this.#worldOf();
    const delayMs = Math.max(0, ...this.#kindsOf(node).map((kind) => delaysMs[part][kind] ?? 0));
    if (delayMs === Infinity) queue.schedule(hungPollMs, () => this.pass(node, part, operation));
    else if (delayMs > 0) queue.schedule(delayMs, operation);
    else operation();
  }

  /** The delay that faulty links add to a message. Infinity if it never arrives. */
  delayMsOf(message: Message): number {
    const { kind, from, to } = message;
    if (this.#active.size === 0 || (kind !== 'append' && kind !== 'append-reply')) return 0;
    const isLarge = kind === 'append' && message.entries.some((entry) => entry.kind === 'command');
    if (isLarge && this.#isOnLink(from, to, 'links that drop large packets')) return Infinity;
    if (this.#isOnLink(from, to, 'hung links')) return Infinity;
    return this.#isOnLink(from, to, 'slow links') ? secondMs : 0;
  }

  begin(fault: SlowFault): void {
    const world = this.#worldOf();
    world.counts.slowFaults += 1;
    world.trace(() => `${fault.node} has ${fault.kind}`);
    this.#active.add(fault);
  }

  /** Adds faults, and leaders that step down at any moment, until fault injection stops. */
  start(): void {
    const world = this.#worldOf();
    const { queue, random } = world;
    queue.schedule(random.below(6 * secondMs), () => {
      if (world.profile === noFaults) return;
      const target = random.pick([...leadersOf(world), random.pick(world.nodes)]);
      if (random.chance(0.3)) runOnNode(world, target, ({ node }) => node.raft.stepDown());
      else {
        const fault = { node: target.id, kind: random.pick(allFaultKinds) };
        this.begin(fault);
        queue.schedule(random.below(12 * secondMs), () => this.#active.delete(fault));
      }
      this.start();
    });
  }

  heal(): void {
    this.#active.clear();
  }

  #isOnLink(from: NodeId, to: NodeId, kind: FaultKind): boolean {
    return this.has(from, kind) || this.has(to, kind);
  }

  #kindsOf(node: NodeId): readonly FaultKind[] {
    return [...this.#active].filter((fault) => fault.node === node).map(({ kind }) => kind);
  }
}
