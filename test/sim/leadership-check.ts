// Gives any set of voters of a healthy cluster lasting faults, and checks who leads afterwards.
import type { NodeId } from '#raft/types.ts';
import { leadersOf } from './disk-faults.ts';
import { secondMs } from './fault-profile.ts';
import type { Workload } from './sim-clients.ts';
import { allFaultKinds, faultKinds, type SlowFault } from './slow-faults.ts';
import type { World } from './world.ts';

/** Beyond the minute for which a node keeps its rank; longer if a fault follows the leader. */
const [observedSeconds, observedSecondsIfHidden] = [80, 165];
/** A leader that has stayed for this long has had every reason to go. */
const unchangedSeconds = 25;
/** By then each of five voters has had time to find that it cannot lead. */
const settleSeconds = 45;
/** The pause of writes, for a faulty leader and for each successor whose fault shows only then. */
const writePauseSecondsMax = 15;
/** A few rounds of an election. */
const readPauseSecondsMax = 8;
/** An election that needs slow disks, whose rounds become longer until the votes arrive in time. */
const electionSecondsMax = 20;

/** What happened after the faults began. Times are in seconds. */
interface Observation {
  readonly changesAt: readonly number[];
  readonly writePause: number;
  /** The longest time without a leader whose database has all acknowledged writes. */
  readonly readPause: number;
  readonly leader: NodeId | undefined;
}

export type ChooseFaults = (voters: readonly NodeId[], leader: NodeId) => readonly SlowFault[];

export const checkLeadership = (
  world: World,
  clients: Workload,
  chooseFaults: ChooseFaults = (voters, leader) => drawFaults(world, voters, leader),
): void => {
  const { queue, random, slow } = world;
  slow.isQuiet = true;
  while (clients.completed === 0 || queue.now < 3 * secondMs) queue.runNext();
  const leader = leadersOf(world)[0]?.incarnation?.node ?? world.fail('there is no leader');
  const { voters } = leader.raft.membership;
  const faults = chooseFaults(voters, leader.id);
  for (const fault of faults) queue.schedule(random.below(secondMs / 2), () => slow.begin(fault));
  const observation = observe(world, clients, secondsToObserve(faults));
  const problem = problemOf(observation, faults, voters, leader.id);
  const description = faults.map(({ node, kind }) => `${kind} on ${node}`).join(', ');
  if (problem !== undefined) world.fail(`${problem}, with ${description} of ${voters.length}`);
  world.counts.leaderChanges += observation.changesAt.length;
  slow.heal();
  slow.isQuiet = false;
};

const drawFaults = ({ random }: World, voters: readonly NodeId[], leader: NodeId): SlowFault[] => {
  const shared = random.pick(allFaultKinds);
  const some = voters.filter((node) => random.chance(node === leader ? 0.85 : 0.4));
  switch (random.pick(['one', 'all', 'same', 'clocks', 'mixed', 'mixed'] as const)) {
    case 'one':
      return [{ node: random.chance(0.8) ? leader : random.pick(voters), kind: shared }];
    case 'all':
      return voters.map((node) => ({ node, kind: shared }));
    case 'same':
      return some.map((node) => ({ node, kind: shared }));
    case 'clocks':
      return some.map((node) => ({ node, kind: random.pick(['a fast clock', 'a slow clock']) }));
    case 'mixed':
      return [...some, ...some.filter(() => random.chance(0.3))].map((node) => ({
        node,
        kind: random.pick(allFaultKinds),
      }));
  }
};

const observe = (world: World, clients: Workload, seconds: number): Observation => {
  const { queue, checks } = world;
  const startMs = queue.now;
  const changesAt: number[] = [];
  const pause = { write: 0, read: 0 };
  const last = { write: 0, read: 0, completed: clients.completed, elections: checks.leaders.size };
  let ledAt = 0;
  // An election that is under way at the end gets its time too.
  const isOver = (at: number): boolean =>
    at >= seconds && (ledAt === at || at - ledAt > electionSecondsMax);
  for (let at = 0; !isOver(at) && queue.runNext();) {
    at = (queue.now - startMs) / secondMs;
    if (leadersOf(world).length > 0) ledAt = at;
    if (checks.leaders.size > last.elections) changesAt.push(at);
    if (changesAt.length === 0 && at > unchangedSeconds && at - last.read < 1) break;
    if (clients.completed > last.completed) last.write = at;
    if (leadersOf(world).some(({ incarnation }) => incarnation?.hasInheritedWrites?.()))
      last.read = at;
    last.completed = clients.completed;
    last.elections = checks.leaders.size;
    pause.write = Math.max(pause.write, at - last.write);
    pause.read = Math.max(pause.read, at - last.read);
  }
  const leader = leadersOf(world)[0]?.id;
  return { changesAt, writePause: pause.write, readPause: pause.read, leader };
};

const problemOf = (
  observation: Observation,
  faults: readonly SlowFault[],
  voters: readonly NodeId[],
  firstLeader: NodeId,
): string | undefined => {
  const { changesAt, writePause, readPause, leader } = observation;
  const faulty = new Set(faults.map(({ node }) => node));
  const shown = faults.filter(({ kind }) => faultKinds[kind] !== 'never');
  const hidden = faults.filter(isHidden);
  const isQuorumFit = 2 * faulty.size < voters.length;
  const isSameOnAll = faulty.size === voters.length && faults.every(isLike(faults[0]));
  const changes = `the leader changes at ${changesAt.map(Math.round).join(', ')} s`;

  if (isSameOnAll && readPause > readPauseSecondsMax)
    return `reads have no leader for ${Math.round(readPause)} s`;
  if (isSameOnAll && hidden.length === 0 && changesAt.length > 0) return `needlessly, ${changes}`;
  if (faults.every(({ kind }) => kind.endsWith('clock')) && changesAt.length > 1)
    return `the leadership goes to a wrong clock: ${changes}`;
  // A follower's hang takes longer to show than a leader waits before it transfers.
  const mayHideHang = faults.some(
    ({ node, kind }) => kind === 'a hung log' && node !== firstLeader,
  );
  if (leader === undefined && (isQuorumFit || !mayHideHang)) return 'no leader is left';
  if (!isQuorumFit) return undefined;

  const faultyLeaders = new Set(hidden.map(({ node }) => node));
  if (faulty.has(firstLeader)) faultyLeaders.add(firstLeader);
  if (writePause > writePauseSecondsMax * Math.max(1, faultyLeaders.size))
    return `writes stop for ${Math.round(writePause)} s`;
  const lateChanges = changesAt.filter((at) => at > settleSeconds).length;
  if (lateChanges > lateChangesMax(faults)) return `the leadership does not settle: ${changes}`;
  const changesMax = faulty.has(firstLeader) ? faulty.size : 0;
  if (changesAt.length > changesMax) return `needlessly, ${changes}`;
  return shown.some(({ node }) => node === leader) ? `${leader} stays the leader` : undefined;
};

/** Only a hidden fault may move the leadership again, once a minute. */
const lateChangesMax = (faults: readonly SlowFault[]): number =>
  faults.some(isHidden) ? Math.floor(secondsToObserve(faults) / 60) : 0;

const secondsToObserve = (faults: readonly SlowFault[]): number =>
  faults.some(isHidden) ? observedSecondsIfHidden : observedSeconds;

const isHidden = ({ kind }: SlowFault): boolean => faultKinds[kind] === 'while leading';

const isLike =
  (first: SlowFault | undefined) =>
  ({ kind }: SlowFault): boolean =>
    kind === first?.kind;
