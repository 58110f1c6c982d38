// The life of a cluster: episodes of a few faults and commands each, from before it has formed.
// After an episode, nothing happens until writes have resumed or should have.
import { canTrust, conditionOf, findQuorum, membersOf } from './conditions.ts';
import { resumeMsMax, sampleIntervalMs } from './invariants.ts';
import type { Machine } from './machine.ts';
import { Operator } from './operator.ts';
import { criticalBytes, lowBytes } from './volume.ts';
import { leadersOf, type World } from './world.ts';

const episodeCount = 6;
/** For the members to catch up after the last repair, even by snapshots. */
const catchUpMsMax = 40_000;

type Repair = () => void;

interface Scene {
  readonly world: World;
  readonly operator: Operator;
  /** Often the leader. */
  readonly target: Machine;
}

/** Gives the target that much space, and some or all of the others too. */
const fill =
  (bytesMin: number, bytesMax: number) =>
  ({ world: { random, machines }, target }: Scene): Repair => {
    const share = random.pick([0, 0, 0.5, 1]);
    const filled = [...machines.values()].filter((one) => one === target || random.chance(share));
    for (const { volume } of filled) volume.leave(bytesMin + random.below(bytesMax - bytesMin));
    return () => {
      for (const { volume } of filled) volume.otherBytes = Number.NEGATIVE_INFINITY;
    };
  };

const crash =
  (how: 'kill' | 'cutPower') =>
  ({ world, target }: Scene): Repair | undefined => {
    if (target.process === undefined) return undefined;
    world.counts.crashes += 1;
    target[how]();
    return () => target.start();
  };

/** Each returns its repair, if it has struck and does not end by itself. */
const faults: Readonly<Record<string, (scene: Scene) => Repair | undefined>> = {
  'a kill': crash('kill'),
  'a power failure': crash('cutPower'),
  'a pause': ({ world, target: { process } }) => {
    if (process !== undefined)
      process.pausedUntilMs = world.scheduler.nowMs + world.random.below(8000);
  },
  'a stop': ({ operator, target }) => {
    let isRepaired = false;
    operator.stop(target, () => isRepaired && target.start());
    return () => {
      isRepaired = true;
      if (target.node === undefined && target.hasStarted) target.start();
    };
  },
  isolation: ({ world, target }) => world.network.cut((a) => a === target),
  'a partition': ({ world: { machines, random, network } }) => {
    const side = new Set([...machines.values()].filter(() => random.chance(0.5)));
    return network.cut((a, b) => side.has(a) && !side.has(b));
  },
  'cut links': ({ world: { machines, random, network, trace }, target }) => {
    const others = [...machines.values()].filter(() => random.chance(0.4));
    trace?.(`${target.id} does not reach ${others.map(({ id }) => id).join(' ')}`);
    return network.cut((a, b) => a === target && others.includes(b));
  },
  'a disk that writes will fill': fill(lowBytes, 1.3 * lowBytes),
  'a low disk': fill(criticalBytes, lowBytes),
  'a full disk': fill(-criticalBytes, criticalBytes),
  'a hung disk': ({ target: { volume } }) => {
    volume.isHung = true;
    return () => Object.assign(volume, { isHung: false });
  },
  'a hung writer': ({ target }) => {
    target.hasHungWriter = true;
    return () => Object.assign(target, { hasHungWriter: false });
  },
  'a lost disk': ({ world, operator, target }) => {
    const { committed } = world;
    const spared = membersOf(world).filter(
      (one) => one !== target && !one.isLost && committed?.membership.voters.includes(one.id),
    );
    // Losing a quorum calls for `stockade recover`.
    if (committed === undefined || 2 * spared.length <= committed.membership.voters.length)
      return undefined;
    if (!membersOf(world).includes(target)) return undefined;
    if (world.random.chance(0.5) || target.node === undefined) target.cutPower();
    target.isLost = true;
    return () => operator.remove(target, true);
  },
};

const commands: Readonly<Record<string, (scene: Scene) => void>> = {
  'a compaction': ({ world: { machines, scheduler } }) => {
    for (const { node } of machines.values())
      if (node !== undefined) scheduler.after(node.process, 0, () => node.database.compact());
  },
  'a join': ({ operator }) => operator.join(),
  'a removal': ({ world, operator, target }) => {
    if (world.committed !== undefined && membersOf(world).includes(target))
      operator.remove(target, world.random.chance(0.5));
  },
  'a promotion': ({ operator }) => operator.promote(),
  'a transfer': ({ operator }) => operator.transfer(),
};

/** Call it in an event of the scheduler's `outside`. Resolves when the life is over. */
export const live = async (world: World): Promise<void> => {
  const { random, scheduler, invariants, machines } = world;
  const operator = new Operator(world);
  for (let count = 0; count < world.initialCount; count += 1) {
    const machine = operator.addMachine();
    scheduler.after(scheduler.outside, random.below(1000), () => machine.start());
  }
  // Each seed leaves out some kinds, so that the others meet more often.
  const share = random.pick([0.25, 0.5, 1]);
  const kinds = Object.keys({ ...faults, ...commands }).filter(() => random.chance(share));
  const repairs = new Set<Repair>();
  const repair = (undo: Repair): void => {
    if (repairs.delete(undo)) undo();
  };
  const act = (): void => {
    const kind = random.pick(kinds);
    const leader = leadersOf(world)[0]?.machine;
    const target =
      leader !== undefined && random.chance(0.5) ? leader : random.pick([...machines.values()]);
    world.trace?.(`--- ${kind} (${target.id})`);
    commands[kind]?.({ world, operator, target });
    const undo = faults[kind]?.({ world, operator, target });
    invariants.onAction();
    if (!undo) return;
    const traced = (): void => {
      world.trace?.(`--- the end of ${kind} (${target.id})`);
      undo();
      invariants.onAction();
    };
    repairs.add(traced);
    if (random.chance(0.3))
      scheduler.after(scheduler.outside, random.below(5000), () => repair(traced));
  };

  for (let episode = 0; episode < episodeCount && kinds.length > 0; episode += 1) {
    // A node's first moments are short, and the first episode often strikes in them.
    if (episode === 0 && random.chance(0.7))
      await waitUntil(world, () => world.committed !== undefined, 20);
    else await scheduler.sleep(random.below(2000));
    for (let count = 1 + random.below(3); count > 0; count -= 1) {
      await scheduler.sleep(random.below(random.pick([100, 1500])));
      act();
    }
    await waitForWrites(world, random.pick([1000, 5000, 9000]));
    for (const undo of repairs) if (random.chance(0.7)) repair(undo);
  }
  for (const undo of repairs) repair(undo);
  await waitForWrites(world, 0);
  await requireCatchUp(world);
};

const waitUntil = async (
  { scheduler }: World,
  isDone: () => boolean,
  intervalMs = sampleIntervalMs,
): Promise<void> => {
  // Faults that go on, such as a disk that keeps filling, must not keep a run from ending.
  const deadlineMs = scheduler.nowMs + 4 * resumeMsMax;
  do await scheduler.sleep(intervalMs);
  while (!isDone() && scheduler.nowMs < deadlineMs);
};

/** Until a write has succeeded after `calmMs` without a disturbance, or the promise is overdue. */
const waitForWrites = (world: World, calmMs: number): Promise<void> => {
  const { invariants } = world;
  const isOverdue = (): boolean =>
    invariants.calmMs > resumeMsMax + sampleIntervalMs &&
    world.scheduler.nowMs - invariants.acknowledgedMs.insert > resumeMsMax + sampleIntervalMs;
  return waitUntil(
    world,
    () => invariants.acknowledgedMs.insert > invariants.disturbedMs + calmMs || isOverdue(),
  );
};

/** Without faults, each member must get all entries, and each that is meant to vote must do so. */
const requireCatchUp = async (world: World): Promise<void> => {
  const { invariants, checks } = world;
  const { commitIndex } = checks;
  const findProblem = (): string | undefined => {
    const voters = world.committed?.membership.voters ?? [];
    const running = membersOf(world).filter(({ isLost }) => !isLost);
    const runningVoters = running.filter(({ id }) => voters.includes(id));
    // The operator has to step in: see docs/guides/recovery.md.
    if (!runningVoters.every((a) => runningVoters.every((b) => canTrust(a, b, runningVoters))))
      return undefined;
    if (findQuorum(world, running) === undefined) return undefined;
    for (const machine of running) {
      const { id, volume, node } = machine;
      if (!runningVoters.every((voter) => canTrust(machine, voter, runningVoters))) continue;
      if (volume.database.appliedIndex < commitIndex)
        return `${id} does not catch up (${conditionOf(world, machine)})`;
      const isReadReplica = node?.members.record(id)?.readReplica === true;
      if (!isReadReplica && !voters.includes(id) && runningVoters.length === voters.length)
        return `${id} is not promoted`;
    }
    return undefined;
  };
  await waitUntil(world, () => findProblem() === undefined || invariants.calmMs > catchUpMsMax);
  const problem = findProblem();
  if (problem !== undefined) world.fail(problem);
};
