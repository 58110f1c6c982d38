// A simulated network with delays, reordering, loss, duplication and asymmetric partitions.
import type { Message } from '#raft/message.ts';
import type { NodeId } from '#raft/types.ts';
import { describeMessage } from '#test/raft/describe-ready.ts';
import { hasRecordedStoreId, type Incarnation, runOnNode, type SimNode } from './sim-node.ts';
import type { World } from './world.ts';

/** A connection between two store IDs. It ends when either is no longer accepted. */
interface Link {
  isOpen(): boolean;
}

const linkBetween = (world: World, { from, to }: Message): Link => {
  const endpoints = [from, to].flatMap((id) => {
    const sim = world.nodeOf(id);
    return sim === undefined
      ? []
      : [{ sim, storeId: sim.storeId, wasOpen: hasRecordedStoreId(sim) }];
  });
  return {
    isOpen: () =>
      endpoints.every(
        ({ sim, storeId, wasOpen }) =>
          wasOpen && hasRecordedStoreId(sim) && sim.storeId === storeId,
      ),
  };
};

/**
 * Whether a candidate asks for the vote of a disk that has since been replaced, as a node does that
 * missed its own removal. A log that ends before the readmission has the former store ID on record,
 * so the real candidate refuses the connection (`Members.admit`).
 */
const asksFormerDisk = (message: Message, { readmittedAfter }: SimNode): boolean => {
  if (message.kind !== 'vote-request' || readmittedAfter === undefined) return false;
  const { term, index } = readmittedAfter;
  return message.lastTerm === term ? message.lastIndex < index : message.lastTerm < term;
};

/** The links between the nodes. */
export interface SimNetwork {
  send(world: World, message: Message): void;
  isConnected(from: NodeId, to: NodeId): boolean;
  /** Randomly isolates a node, splits the cluster or cuts some links one way. */
  injectFault(world: World): void;
  /** Cuts a node off from all others. */
  isolate(world: World, isolated: SimNode): void;
  heal(): void;
}

/** A network with all links up. */
export const createSimNetwork = (): SimNetwork => {
  const cutLinks = new Set<string>();
  const isConnected = (from: NodeId, to: NodeId): boolean => !cutLinks.has(`${from}>${to}`);

  const deliver = (world: World, message: Message, link: Link): void => {
    const target = world.nodeOf(message.to);
    if (target?.incarnation === undefined || !isConnected(message.from, message.to)) return;
    if (!link.isOpen() || asksFormerDisk(message, target)) {
      world.counts.messagesRefused += 1;
      return;
    }
    world.trace(() => describeMessage(message));
    const receive = (incarnation: Incarnation): void => {
      incarnation.node.raft.step(message);
      incarnation.rankWatch?.receive([message]);
      world.leases.receive(incarnation, message);
    };
    runOnNode(world, target, receive, target.incarnation);
  };

  const drop = (world: World, message: Message): void => {
    world.counts.messagesLost += 1;
    world.trace(() => `lost: ${describeMessage(message)}`);
    const sender = world.nodeOf(message.from);
    const { incarnation } = sender ?? {};
    if (sender === undefined || incarnation === undefined || !world.random.chance(0.3)) return;
    world.queue.schedule(10, () =>
      runOnNode(world, sender, ({ node }) => node.raft.reportUnreachable(message.to), incarnation),
    );
  };

  return {
    isConnected,
    send(world, message) {
      const { random, profile, queue, counts } = world;
      counts.messages += 1;
      if (!isConnected(message.from, message.to) || random.chance(profile.lossChance)) {
        drop(world, message);
        return;
      }
      const slowMs = world.slow.delayMsOf(message);
      if (!Number.isFinite(slowMs)) return;
      const link = linkBetween(world, message);
      const copies = random.chance(profile.duplicateChance) ? 2 : 1;
      if (copies > 1) counts.messagesDuplicated += 1;
      for (let copy = 0; copy < copies; copy += 1) {
        const isLong = random.chance(profile.longDelayChance);
        const delayMs = isLong ? random.below(500) : random.below(profile.delayMsMax * 10) / 10;
        queue.schedule(0.2 + delayMs + slowMs, () => deliver(world, message, link));
      }
    },
    injectFault(world) {
      const { random, nodes } = world;
      world.counts.partitions += 1;
      const isolated = random.pick(nodes);
      const kind = random.below(3);
      const side = new Set(nodes.filter(() => random.chance(0.5)));
      const isCut = (from: SimNode, to: SimNode): boolean => {
        if (kind === 0) return from === isolated || to === isolated;
        if (kind === 1) return side.has(from) !== side.has(to);
        return random.chance(0.3);
      };
      for (const from of nodes) {
        for (const to of nodes) {
          if (from !== to && isCut(from, to)) cutLinks.add(`${from.id}>${to.id}`);
        }
      }
      world.trace(() => `links cut: ${[...cutLinks].join(' ')}`);
    },
    isolate(world, isolated) {
      for (const { id } of world.nodes) {
        if (id === isolated.id) continue;
        cutLinks.add(`${isolated.id}>${id}`).add(`${id}>${isolated.id}`);
      }
    },
    heal() {
      cutLinks.clear();
    },
  };
};
