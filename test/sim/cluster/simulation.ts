// One deterministic life of a cluster, in the product's own code for the bootstrap, the peer gate,
// the membership, the ranking, planned transfers and the disk levels. TLS and SQLite are left out.
import { createRandom } from '#test/raft/random.ts';
import { createChecks } from '#test/sim/checks.ts';
import { Invariants, sampleIntervalMs } from './invariants.ts';
import { live } from './life.ts';
import { Network } from './network.ts';
import { Scheduler } from './scheduler.ts';
import { type ClusterCounts, createClusterCounts, leadersOf, type World } from './world.ts';

const writeIntervalMs = 500;

export interface ClusterResult {
  readonly failure: string | undefined;
  readonly counts: ClusterCounts;
  /** The actions, and the log of each node. Empty unless the run is traced. */
  readonly timeline: readonly string[];
}

/** Replaces the global timers until it resolves, so only one run may be in progress. */
export const runCluster = async (seed: number, isTraced = false): Promise<ClusterResult> => {
  const random = createRandom(seed);
  const scheduler = new Scheduler();
  const timeline: string[] = [];
  const delayMsMax = random.pick([2, 10, 60]);
  let failure: string | undefined;
  let isOver = false;
  const trace = (line: string): void =>
    void timeline.push(`${(scheduler.nowMs / 1000).toFixed(3).padStart(8)} s  ${line}`);
  const world: World = {
    random,
    scheduler,
    network: new Network(() => random.below(delayMsMax)),
    checks: createChecks((id) => world.disks.get(id)?.log.durable),
    invariants: new Invariants(() => world),
    counts: createClusterCounts(),
    machines: new Map(),
    disks: new Map(),
    initialCount: random.pick([1, 2, 3, 3, 3, 3, 3, 5]),
    reapMs: random.chance(0.2) ? 5000 : undefined,
    startMsMax: random.pick([200, 1500]),
    committed: undefined,
    trace: isTraced ? trace : undefined,
    fail: (reason) => {
      failure ??= reason;
    },
  };
  const { outside } = scheduler;
  scheduler.every(outside, sampleIntervalMs, () => world.invariants.sample());
  scheduler.every(outside, writeIntervalMs, () => write(world));
  scheduler.after(outside, 0, () => {
    void live(world)
      .catch((error: Error) => world.fail(`${error.stack}`))
      .then(() => {
        isOver = true;
      });
  });
  await scheduler
    .runUntil(() => isOver || failure !== undefined)
    .catch((error: Error) => world.fail(`${error.stack}`));
  const counts = {
    ...world.counts,
    seconds: Math.round(scheduler.nowMs / 1000),
    elections: world.checks.leaders.size,
  };
  return { failure, counts, timeline };
};

/** A client sends each leader an INSERT, and a DELETE if there is no space for that. */
const write = (world: World): void => {
  const { scheduler, random, invariants } = world;
  for (const node of leadersOf(world)) {
    scheduler.after(node.process, random.below(writeIntervalMs), () => {
      const { disk, database, leadership } = node;
      if (!leadership.isLeader || !database.isReady || disk.writeRefusal(true) !== undefined)
        return;
      const hasSpace = disk.writeRefusal(false) === undefined;
      if (hasSpace) invariants.onInsertAccepted(node);
      else invariants.onInsertRefused(node);
      database.write(hasSpace ? 'insert' : 'delete');
    });
  }
};
