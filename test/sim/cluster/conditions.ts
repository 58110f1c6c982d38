// The true condition of the machines, and whether it amounts to a fit and connected quorum. The
// nodes know none of this directly.
import { quorumVote } from '#raft/quorum.ts';
import { lastIndexOf } from '#test/raft/memory-disk.ts';
import type { Machine } from './machine.ts';
import type { Statement } from './model-database.ts';
import { criticalBytes, lowBytes } from './volume.ts';
import type { World } from './world.ts';

export type Condition =
  'fit' | 'low' | 'full' | 'behind' | 'resigned' | 'broken' | 'stopping' | 'paused' | 'down';

/** A disk that has been below a level counts as such until it is this far above. */
const hysteresis = 1.05;

export const conditionOf = ({ scheduler, machines }: World, machine: Machine): Condition => {
  const { process, node, volume } = machine;
  if (process === undefined) return 'down';
  if (process.pausedUntilMs > scheduler.nowMs) return 'paused';
  if (volume.isHung || machine.hasHungWriter || machine.isLost) return 'broken';
  if (volume.freeBytes < criticalBytes * hysteresis) return 'full';
  if (node !== undefined && node.phase !== 'running') return 'stopping';
  // It cannot know yet that its fault is over: see the limits in docs/guides/operations.md.
  if (node?.rankWatch.ranking.hasGivenUpWriting === true) return 'resigned';
  // A snapshot takes as long as the database is large.
  const lastIndex = lastIndexOf(volume.log.durable);
  for (const other of machines.values()) {
    if (other.volume.log.durable.compactedIndex > lastIndex) return 'behind';
  }
  return volume.freeBytes < lowBytes * hysteresis ? 'low' : 'fit';
};

/** The machines that the newest committed configuration lists, or before that, all. */
export const membersOf = ({ committed, machines }: World): readonly Machine[] =>
  [...machines.values()].filter(
    ({ member }) =>
      committed?.record.members.some(({ storeId }) => storeId === member.storeId) ?? true,
  );

/** The newest configuration that the node has heard of, in its log or when it was admitted. */
export const knownIndexOf = ({ admittedIndex, node }: Machine): number =>
  Math.max(admittedIndex, node?.members.latest.index ?? 0);

/**
 * A certificate does not prove that a peer is a voter. So a node that was down is connected to a
 * new voter only if one that it knows can confirm that. See cluster/peers/introductions.ts.
 */
export const canTrust = (
  machine: Machine,
  voter: Machine,
  witnesses: readonly Machine[],
): boolean => {
  const knows = (one: Machine, other: Machine): boolean => other.voterIndex <= knownIndexOf(one);
  return knows(machine, voter) || witnesses.some((one) => knows(machine, one) && knows(one, voter));
};

/** Some voters with whom, by the manual, `statement` must succeed. */
export const findFitQuorum = (world: World, statement: Statement): readonly Machine[] | undefined =>
  findQuorum(
    world,
    membersOf(world).filter((machine) => {
      const condition = conditionOf(world, machine);
      return condition === 'fit' || (condition === 'low' && statement === 'delete');
    }),
  );

/** Some of `fit` that are connected, and a quorum in each configuration that may be in effect. */
export const findQuorum = (
  world: World,
  fit: readonly Machine[],
): readonly Machine[] | undefined => {
  const { committed, network, initialCount } = world;
  const isConnected = (group: readonly Machine[]): boolean =>
    group.every((a) =>
      group.every((b) => network.isOpen(a, b) && (!committed || canTrust(a, b, group))),
    );
  // The bootstrap needs every node.
  if (committed === undefined)
    return fit.length === initialCount && isConnected(fit) ? fit : undefined;
  const isQuorum = (group: readonly Machine[]): boolean => {
    const uncommitted = group.flatMap(({ node }) =>
      node !== undefined && node.members.latest.index > committed.index
        ? [node.raft.membership]
        : [],
    );
    return [committed.membership, ...uncommitted].every(
      (membership) =>
        quorumVote(membership, (name) => group.some(({ id }) => id === name)) === 'won',
    );
  };
  const voters = fit.filter(({ voterIndex }) => voterIndex < Infinity);
  return subsetsOf(voters).find((group) => isQuorum(group) && isConnected(group));
};

const subsetsOf = <Item>(items: readonly Item[]): readonly (readonly Item[])[] =>
  Array.from({ length: 2 ** items.length }, (_, bits) => items.filter((_, at) => (bits >> at) & 1));

/** Whether every member is fit, and reaches every other. */
export const isFlawless = (world: World): boolean => {
  const members = membersOf(world);
  return (
    members.length === world.committed?.record.members.length &&
    members.every(
      (a) =>
        conditionOf(world, a) === 'fit' &&
        members.every(
          (b) =>
            world.network.isOpen(a, b) && (b.voterIndex === Infinity || canTrust(a, b, members)),
        ),
    )
  );
};
