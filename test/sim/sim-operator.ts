// Schedules random operator actions and faults: membership changes, transfers, crashes, pauses,
// partitions, clock jumps and disk failures.
import { membersOf } from '#raft/configuration.ts';
import type { Membership, MembershipChange } from '#raft/membership.ts';
import {
  backUp,
  hasIntactQuorum,
  leadersOf,
  loseDisk,
  repairDisks,
  replaceDisk,
  rollBackDisk,
} from './disk-faults.ts';
import type { FaultProfile } from './fault-profile.ts';
import type { SimNetwork } from './sim-network.ts';
import { compact, crash, runOnNode, type SimNode, start } from './sim-node.ts';
import type { World } from './world.ts';

const drawChanges = (world: World): MembershipChange[] => {
  const { random, nodes } = world;
  const count = random.chance(0.5) ? 1 : 2 + random.below(3);
  return Array.from({ length: count }, () => ({
    kind: random.pick(['add-voter', 'add-voter', 'add-learner', 'remove'] as const),
    node: random.pick(nodes).id,
  }));
};

/** Whether a change leaves enough voters, with a quorum of intact disks. */
const isSafeChange = (
  world: World,
  changes: readonly MembershipChange[],
  current: Membership,
): boolean => {
  const voters = new Set(current.voters);
  for (const { kind, node } of changes) {
    if (kind === 'add-voter') voters.add(node);
    else voters.delete(node);
  }
  const isIntact = changes.every(
    ({ kind, node }) => kind === 'remove' || world.nodeOf(node)?.diskState === 'intact',
  );
  const after = { ...current, voters: [...voters], votersOutgoing: current.voters };
  return voters.size > 0 && isIntact && hasIntactQuorum(world, after);
};

const changeConfiguration = (world: World): void => {
  for (const sim of leadersOf(world)) {
    runOnNode(world, sim, ({ node }) => {
      const changes = drawChanges(world);
      if (!isSafeChange(world, changes, node.raft.membership)) return;
      const proposed = node.raft.proposeConfiguration(changes, new Uint8Array(0));
      if (proposed.kind === 'refused') return;
      world.counts.configurations += 1;
      if (node.raft.membership.votersOutgoing.length > 0) world.counts.jointConfigurations += 1;
      world.trace(() => `${sim.id} proposes ${JSON.stringify(changes)} at ${proposed.index}`);
    });
  }
};

const transfer = (world: World): void => {
  for (const sim of leadersOf(world)) {
    runOnNode(world, sim, ({ node }) => {
      const members = membersOf(node.raft.membership);
      // A paused leader runs this later, when it may have lost its disk.
      if (members.length === 0) return;
      const to = world.random.pick(members);
      if (node.raft.transferLeadership(to) === undefined) world.counts.transfers += 1;
    });
  }
};

/**
 * Suspends and isolates a leader long enough for the others to elect a new one and commit. It then
 * resumes, still isolated and unaware, while clients send it reads.
 */
const suspendLeader = (world: World, network: SimNetwork): void => {
  const [sim] = leadersOf(world);
  if (sim === undefined) return;
  world.counts.leadersSuspended += 1;
  const sleepMs = 120 + world.random.below(200);
  network.isolate(world, sim);
  sim.pausedUntil = world.queue.now + sleepMs;
  sim.suspendedUntil = sim.pausedUntil;
  world.trace(() => `${sim.id} is suspended for ${sleepMs} ms`);
  world.queue.schedule(sleepMs + 10 + world.random.below(100), () => network.heal());
};

/** Schedules each kind of fault, for as long as the profile enables it. */
export const startFaults = (world: World, network: SimNetwork): void => {
  const repeat = (meanMs: (profile: FaultProfile) => number, action: () => void): void => {
    const mean = meanMs(world.profile);
    if (!Number.isFinite(mean)) return;
    world.queue.schedule(world.random.below(mean * 2), () => {
      if (!Number.isFinite(meanMs(world.profile))) return;
      action();
      repeat(meanMs, action);
    });
  };
  const anyNode = (): SimNode => world.random.pick(world.nodes);

  repeat(
    (profile) => profile.crashEveryMs,
    () => crash(world, anyNode(), 'killed'),
  );
  repeat(
    (profile) => profile.configurationEveryMs,
    () => changeConfiguration(world),
  );
  repeat(
    (profile) => profile.transferEveryMs,
    () => transfer(world),
  );
  repeat(
    (profile) => profile.compactEveryMs,
    () => compact(world, anyNode()),
  );
  repeat(
    (profile) => profile.diskLossEveryMs,
    () => loseDisk(world),
  );
  repeat(
    (profile) => profile.diskReplacementEveryMs,
    () => replaceDisk(world),
  );
  repeat(
    (profile) => profile.rollBackEveryMs,
    () => rollBackDisk(world),
  );
  repeat(
    (profile) => profile.backUpEveryMs,
    () => backUp(world),
  );
  repeat(
    (profile) => profile.repairDisksEveryMs,
    () => repairDisks(world),
  );
  repeat(
    (profile) => profile.partitionEveryMs,
    () => {
      network.injectFault(world);
      world.queue.schedule(50 + world.random.below(400), () => network.heal());
    },
  );
  repeat(
    (profile) => profile.pauseEveryMs,
    () => {
      world.counts.pauses += 1;
      anyNode().pausedUntil = world.queue.now + 20 + world.random.below(300);
    },
  );
  repeat(
    (profile) => profile.suspendLeaderEveryMs,
    () => suspendLeader(world, network),
  );
  repeat(
    (profile) => profile.clockJumpEveryMs,
    () => {
      world.counts.clockJumps += 1;
      const ticks = 1 + world.random.below(30);
      const sim = anyNode();
      // Its timers fire in a burst, and its wall clock is set up to 15 s ahead or behind.
      sim.clockErrorMs = (ticks - 15) * 1000;
      runOnNode(world, sim, ({ node }) => {
        world.leases.onClockJump();
        for (let count = 0; count < ticks; count += 1) node.raft.tick();
      });
    },
  );
};

/** Restart crashed nodes after a delay, as a supervisor would. */
export const restartLater = (world: World, sim: SimNode): void => {
  world.queue.schedule(10 + world.random.below(200), () => start(world, sim));
};
