// Whole-disk faults: loss, replacement by an empty disk, and rollback. The operator repairs a node
// by removing it and, once all members know, adding it again with an empty disk.
//
// A replaced disk has forgotten its votes, and is rejected because its store ID differs. A
// rolled-back disk keeps its ID, and is detected only when it lacks a commit that it acknowledged.
// Rollback is inherently unsafe, so it is injected only if the other nodes hold everything that the
// disk loses.
import { membersOf } from '#raft/configuration.ts';
import type { Membership } from '#raft/membership.ts';
import { lastIndexOf, termOn } from '#test/raft/memory-disk.ts';
import { type Database, emptyDatabase } from '#test/raft/test-node.ts';
import { SimulatedDisk } from '#test/replication/raft-log/simulated-disk.ts';
import { SimDisk } from './sim-disk.ts';
import { crash, diskOf, type Incarnation, isIntact, runOnNode, type SimNode } from './sim-node.ts';
import type { World } from './world.ts';

/** The running leaders, including deposed ones that do not know it yet. */
export const leadersOf = (world: World): SimNode[] =>
  world.nodes.filter(({ incarnation }) => incarnation?.node.raft.softState.role === 'leader');

/** Whether voters with intact disks are a majority of each half. */
export const hasIntactQuorum = (world: World, membership: Membership): boolean =>
  [membership.voters, membership.votersOutgoing].every((voters) => {
    const intact = voters.filter((id) => {
      const sim = world.nodeOf(id);
      return sim !== undefined && isIntact(sim);
    });
    return voters.length === 0 || intact.length > Math.floor(voters.length / 2);
  });

const incarnationsOf = (world: World): readonly Incarnation[] =>
  world.nodes.flatMap(({ incarnation }) => (incarnation === undefined ? [] : [incarnation]));

/** Whether a quorum would remain in every configuration that a node may still use. */
const wouldStayAvailable = (world: World, sim: SimNode): boolean => {
  const { diskState } = sim;
  sim.diskState = 'lost';
  const isAvailable = incarnationsOf(world).every(({ node }) => {
    const { membership } = node.raft;
    const { voters } = membership;
    return hasIntactQuorum(world, membership) && (voters.length === 0 || voters.length > 3);
  });
  sim.diskState = diskState;
  return isAvailable && world.nodes.every((one) => one.incarnation !== undefined || !isIntact(one));
};

/** Picks a node whose disk may fail. Until entry 2 commits, only one disk has the cluster. */
const pickVictim = (world: World): SimNode | undefined => {
  const sim = world.random.pick(world.nodes);
  const mayFail = world.checks.commitIndex > 1 && isIntact(sim);
  return mayFail && wouldStayAvailable(world, sim) ? sim : undefined;
};

/** Loses a disk permanently. */
export const loseDisk = (world: World): void => {
  const sim = pickVictim(world);
  if (sim === undefined) return;
  world.counts.disksLost += 1;
  crash(world, sim, 'its disk is lost');
  sim.diskState = 'lost';
};

const installEmptyDisk = (world: World, sim: SimNode): void => {
  sim.disk = new SimDisk(new SimulatedDisk(), world.diskOptions);
  sim.checkpoint = emptyDatabase;
  sim.snapshots.clear();
  sim.backup = undefined;
  world.formats?.onEmptyDisk(sim);
  sim.storeId += 1;
};

/** Restarts a node with an empty disk under its old name. */
export const replaceDisk = (world: World): void => {
  const sim = pickVictim(world);
  if (sim === undefined) return;
  world.counts.disksReplaced += 1;
  crash(world, sim, 'its disk is replaced');
  sim.acknowledged = sim.disk.durable;
  installEmptyDisk(world, sim);
  if (world.acceptsAnyStoreId) sim.storeOnRecord = sim.storeId;
  sim.diskState = 'replaced';
};

/** Copies a disk, like a machine backup. */
export const backUp = (world: World): void => {
  const sim = world.random.pick(world.nodes);
  if (sim.incarnation === undefined || !isIntact(sim)) return;
  const { checkpoint, disk } = sim;
  // Such a backup would have to include the configuration file.
  if (world.formats !== undefined) return;
  sim.backup = { files: disk.files.copy(), checkpoint, snapshots: new Map(sim.snapshots) };
};

/** Whether a majority without this follower has everything that it acknowledged. */
const isHeldByOthers = (world: World, sim: SimNode): boolean => {
  const index = lastIndexOf(sim.disk.durable);
  const term = termOn(sim.disk.durable, index);
  const hasEntry = (id: string): boolean => {
    const other = world.nodes.find((one) => one.id === id);
    if (other === undefined || other === sim) return false;
    const contents = diskOf(other);
    return contents.compactedIndex >= index || termOn(contents, index) === term;
  };
  return incarnationsOf(world).every(({ node }) =>
    [node.raft.membership.voters, node.raft.membership.votersOutgoing].every(
      (voters) => voters.length === 0 || voters.filter(hasEntry).length > voters.length / 2,
    ),
  );
};

/** Restores a follower's disk from a backup with the same term and vote. */
export const rollBackDisk = (world: World): void => {
  const sim = pickVictim(world);
  const { backup, incarnation } = sim ?? {};
  if (sim === undefined || backup === undefined || incarnation === undefined) return;
  const isLeader = incarnation.node.raft.softState.role === 'leader';
  if (isLeader || incarnation.node.disk.unsynced.length > 0 || !isHeldByOthers(world, sim)) return;
  const before = sim.disk.durable;
  const disk = new SimDisk(backup.files.copy(), world.diskOptions);
  const { term, votedFor } = disk.durable.hardState;
  // Otherwise it could vote twice, which Raft cannot tolerate.
  if (term !== before.hardState.term || votedFor !== before.hardState.votedFor) return;
  if (lastIndexOf(disk.durable) >= lastIndexOf(before)) return;
  world.counts.disksRolledBack += 1;
  crash(world, sim, `its disk is rolled back to ${lastIndexOf(disk.durable)}`);
  sim.disk = disk;
  sim.checkpoint = backup.checkpoint;
  sim.snapshots.clear();
  for (const [index, snapshot] of backup.snapshots) sim.snapshots.set(index, snapshot);
  sim.diskState = 'rolled-back';
};

/** Removes nodes with replaced or rolled-back disks, and readmits them once all members know. */
export const repairDisks = (world: World): void => {
  for (const sim of world.nodes) {
    if (sim.diskState !== 'replaced' && sim.diskState !== 'rolled-back') continue;
    const [leader, ...others] = leadersOf(world);
    if (leader?.incarnation === undefined || others.length > 0 || leader === sim) continue;
    const { raft, database } = leader.incarnation.node;
    const isCommitted = !membersOf(database.membership).includes(sim.id);
    const members = membersOf(raft.membership);
    if (members.includes(sim.id)) remove(world, leader, sim);
    else if (isCommitted && members.every((id) => knowsOfRemoval(world, id, sim)))
      admit(world, sim, database);
  }
};

const knowsOfRemoval = (world: World, id: SimNode['id'], sim: SimNode): boolean => {
  const membership = world.nodeOf(id)?.incarnation?.node.raft.membership;
  if (membership === undefined || membership.voters.length === 0) return false;
  return !membersOf(membership).includes(sim.id);
};

const remove = (world: World, leader: SimNode, sim: SimNode): void => {
  runOnNode(world, leader, ({ node }) => {
    const { membership } = node.raft;
    const voters = membership.voters.filter((id) => id !== sim.id);
    if (voters.length === 0 || !hasIntactQuorum(world, { ...membership, voters })) return;
    const change = { kind: 'remove', node: sim.id } as const;
    const proposed = node.raft.proposeConfiguration([change], new Uint8Array(0));
    if (proposed.kind === 'accepted') world.counts.configurations += 1;
  });
};

const admit = (world: World, sim: SimNode, leaderDatabase: Database): void => {
  world.counts.disksAdmitted += 1;
  if (sim.diskState === 'rolled-back') {
    crash(world, sim, 'it joins again');
    installEmptyDisk(world, sim);
  }
  world.trace(() => `${sim.id} is readmitted with an empty disk`);
  sim.storeOnRecord = sim.storeId;
  sim.readmittedAfter = leaderDatabase.applied.at(-1);
  sim.acknowledged = undefined;
  sim.diskState = 'intact';
};
