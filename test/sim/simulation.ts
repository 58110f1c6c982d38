// One deterministic run of real Raft cores in a simulated environment. A phase with faults is
// followed by one without, in which the cluster must recover.
import { InvariantError } from '#base/invariant.ts';
import { dataFormat } from '#base/version.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { configurationCodec, membershipFrom } from '#protocol/configuration-codec.ts';
import { noClusterRecord } from '#protocol/member.ts';
import { logIndex, nodeId, term } from '#raft/types.ts';
import { createRandom, type Random } from '../raft/random.ts';
import { createChecks, SimulationFailure } from './checks.ts';
import { DataFormats } from './data-format.ts';
import { EntryRegistry } from './entry-registry.ts';
import { createEventQueue } from './event-queue.ts';
import { drawFaultProfile, noFaults } from './fault-profile.ts';
import { type ChooseFaults, checkLeadership } from './leadership-check.ts';
import { createSimClients, type Workload } from './sim-clients.ts';
import type { DiskOptions } from './sim-disk.ts';
import { SimLeases } from './sim-leases.ts';
import { createSimNetwork } from './sim-network.ts';
import {
  createSimNode,
  diskOf,
  type FirstEntry,
  isIntact,
  type SimNode,
  start,
} from './sim-node.ts';
import { restartLater, startFaults } from './sim-operator.ts';
import { SlowFaults } from './slow-faults.ts';
import { type Counts, createCounts, type World } from './world.ts';
import { WritePathClients } from './write-path/clients.ts';

/** Options for one run. */
export interface RunOptions {
  readonly seed: number;
  /** `raft` proposes directly, with many entries in flight; `sequencer` uses the write path. */
  readonly workload: 'raft' | 'sequencer';
  /** Number of events with faults. Recovery may take at most as many. */
  readonly steps: number;
  /** Keep a trace of the most recent events. */
  readonly trace: boolean;
  /** Disables store ID checks. */
  readonly acceptsAnyStoreId?: boolean;
  /** Starts on the old release, and upgrades to the next data format. See data-format.ts. */
  readonly switchesFormat?: boolean;
  /** The first entry is a snapshot, as in a cluster that is created from a backup. */
  readonly beginsWithSnapshot?: boolean;
  /** For `sequencer`: begins with leadership-check.ts, and then adds slow faults to the others. */
  readonly hasSlowFaults?: boolean;
  /** The faults of that check, instead of random ones. What a seed draws changes with the kinds. */
  readonly chooseFaults?: ChooseFaults | undefined;
}

/** The result of a run. */
export interface RunResult {
  readonly failure: string | undefined;
  readonly counts: Counts;
  readonly timeline: readonly string[];
}

/** Used only in few seeds, because it crowds out other activity. Half have unequal timeouts. */
const suspendLeaderEveryMs = (seed: number, hasUnequalTimeouts: boolean): number =>
  seed % 8 === (hasUnequalTimeouts ? 1 : 0) ? 500 : Number.POSITIVE_INFINITY;

/** Slightly more than the longest deadline of a request, which is that of a strong read. */
const responseDeadlineMs = 31_000;

/** Maximum length of a trace, in lines. */
const timelineMax = 150;

const namesFor = (count: number): string[] =>
  Array.from({ length: count }, (_, position) => `n${position + 1}`);

/** The first log entry and the hard state of the bootstrap node. */
const bootstrapState = (voters: readonly string[], isSnapshot: boolean): FirstEntry => {
  const membership = membershipFrom({
    voters,
    votersOutgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
  });
  const context = isSnapshot
    ? encodeClusterRecord({ ...noClusterRecord, dataFormat })
    : new Uint8Array(0);
  const data = configurationCodec.encode({ membership, context });
  const first = { index: logIndex(1), term: term(1) };
  return {
    isSnapshot,
    entry: { ...first, kind: 'configuration', data },
    hardState: { term: first.term, votedFor: undefined, commitIndex: logIndex(0) },
  };
};

const createNodes = (random: Random, options: DiskOptions, isSnapshot: boolean): SimNode[] => {
  const voters = namesFor(random.pick([3, 5, 5, 5, 1, 2, 4]));
  const names = namesFor(voters.length + 2);
  return names.map((name) =>
    createSimNode(name, options, name === 'n1' ? bootstrapState(voters, isSnapshot) : undefined),
  );
};

/** Runs one seed. */
export const runSeed = (options: RunOptions): RunResult => {
  const { seed, steps, trace, acceptsAnyStoreId = false, hasSlowFaults = false } = options;
  const { beginsWithSnapshot = false } = options;
  const timeline: string[] = [];
  const counts = createCounts();
  const random = createRandom(seed);
  const queue = createEventQueue();
  const network = createSimNetwork();
  const clients: Workload =
    options.workload === 'raft' ? createSimClients() : new WritePathClients(() => world);
  const cachedBytesMax = random.pick([0, 500, 100_000]);
  const diskOptions: DiskOptions = {
    // A segment holds a few frames, dozens, or the whole run.
    segmentBytes: 4096 + random.pick([1500, 6000, 60_000]),
    recentBytesMax: cachedBytesMax,
    random,
    registry: new EntryRegistry(),
    now: () => queue.now,
  };
  const nodes = createNodes(createRandom(seed ^ 0x5eed), diskOptions, beginsWithSnapshot);
  const nodeOf = (id: string): SimNode | undefined => nodes.find((sim) => sim.id === id);
  const checks = createChecks((id) => {
    const sim = nodeOf(id);
    return sim === undefined ? undefined : diskOf(sim);
  }, beginsWithSnapshot);
  // The check of the leadership has limits in seconds, which assume the usual timeout.
  const hasUnequalTimeouts = seed % 4 === 1 && !hasSlowFaults;
  const world: World = {
    random,
    queue,
    checks,
    counts,
    nodes,
    diskOptions,
    acceptsAnyStoreId,
    formats: options.switchesFormat === true ? new DataFormats(() => world) : undefined,
    slow: new SlowFaults(() => world),
    leases: new SimLeases(() => world, seed, hasUnequalTimeouts ? nodes : []),
    hasSlowFaults,
    listener: clients.listener,
    raftOptions: {
      heartbeatTicks: 2,
      // A real append holds a whole batch of writes. The check of availability needs that too,
      // because a batch in tiny appends takes many round trips of a slow link.
      appendBytesMax: random.pick(hasSlowFaults ? [10_000] : [200, 1000, 10_000]),
      inFlightMessagesMax: random.pick([1, 4, 32]),
      cachedBytesMax,
    },
    profile: {
      ...drawFaultProfile(random),
      suspendLeaderEveryMs: suspendLeaderEveryMs(seed, hasUnequalTimeouts),
    },
    nodeOf,
    send: (message) => network.send(world, message),
    isConnected: (from, to) => network.isConnected(from, to),
    onCrash: (sim) => restartLater(world, sim),
    trace(line) {
      if (!trace) return;
      timeline.push(`${queue.now.toFixed(1).padStart(9)} ms  ${line()}`);
      if (timeline.length > timelineMax) timeline.shift();
    },
    fail(reason) {
      throw new SimulationFailure(reason);
    },
  };
  let failure: string | undefined;
  try {
    const { profile } = world;
    if (hasSlowFaults) world.profile = noFaults;
    if (beginsWithSnapshot) world.formats?.beginWithSnapshot();
    for (const sim of nodes) start(world, sim);
    clients.start(world);
    if (hasSlowFaults) {
      checkLeadership(world, clients, options.chooseFaults);
      world.profile = profile;
      world.slow.start();
    }
    startFaults(world, network);
    world.formats?.startOperator();
    for (let step = 0; step < steps && queue.runNext(); step += 1);
    recover(world, network, clients, steps);
    clients.check();
  } catch (error) {
    if (!(error instanceof SimulationFailure || error instanceof InvariantError)) throw error;
    failure = error.message;
  }
  counts.elections = checks.leaders.size;
  counts.committed = checks.commitIndex;
  return { failure, counts, timeline };
};

/** Stops the faults, starts all nodes, and requires the cluster to converge and make progress. */
const recover = (
  world: World,
  network: ReturnType<typeof createSimNetwork>,
  clients: Workload,
  steps: number,
): void => {
  world.trace(() => 'fault injection stops');
  world.profile = noFaults;
  world.slow.heal();
  network.heal();
  for (const sim of world.nodes) {
    sim.pausedUntil = 0;
    start(world, sim);
  }
  const completedBefore = clients.completed;
  const completedTarget = completedBefore + 5;
  const stepsMax = steps + 10_000;
  for (let step = 0; !isHealthy(world) || clients.completed < completedTarget; step += 1) {
    if (step > stepsMax) world.fail(unhealthyReason(world, clients.completed - completedBefore));
    if (clients.completed >= completedTarget) clients.stop();
    if (!world.queue.runNext()) world.fail('the event queue is empty');
    network.heal();
  }
  clients.stop();
  // A removed leader never learns the outcome of its entries, so its requests have to time out.
  const deadlineMs = world.queue.now + responseDeadlineMs;
  while (!clients.idle || !isHealthy(world)) {
    if (world.queue.now > deadlineMs || !world.queue.runNext()) {
      world.fail(clients.idle ? 'the cluster does not stay healthy' : 'a request gets no response');
    }
    network.heal();
  }
};

/** One leader, and every member of its configuration has applied what it committed. */
const isHealthy = (world: World): boolean => {
  const leaders = world.nodes.filter(
    ({ incarnation }) => incarnation?.node.raft.softState.role === 'leader',
  );
  const [leader] = leaders;
  if (leaders.length !== 1 || leader?.incarnation === undefined) return false;
  const { raft, database } = leader.incarnation.node;
  const { voters, votersOutgoing, learners } = raft.membership;
  if (votersOutgoing.length > 0 || raft.commitIndex < raft.lastIndex) return false;
  return [...voters, ...learners].every((id) => {
    const sim = world.nodeOf(nodeId(id));
    if (sim === undefined || !isIntact(sim)) return true;
    return sim.incarnation?.node.database.appliedIndex === database.appliedIndex;
  });
};

const unhealthyReason = (world: World, completed: number): string =>
  `the cluster does not recover (${completed} operations since): ` +
  world.nodes
    .map(
      ({ id, incarnation, diskState }) =>
        `${diskState} ${incarnation?.node.raft.describe() ?? `${id} down`}`,
    )
    .join('; ');
