// Runs the real judges of progress on a simulated node, as server/progress-watch.ts does.
import type { NodeId } from '#raft/types.ts';
import { DiskLatency } from '#replication/progress/disk-latency.ts';
import { FollowerProgress } from '#replication/progress/follower-progress.ts';
import { LeaderProgress, type VoterCondition } from '#replication/progress/leader-progress.ts';
import { progressTickMs, stallTicks } from '#replication/progress/limits.ts';
import { WriterProgress } from '#replication/progress/writer-progress.ts';
import type { Incarnation } from '#test/sim/sim-node.ts';
import { timeScale } from '#test/sim/slow-faults.ts';
import type { World } from '#test/sim/world.ts';
import type { ModelWriter } from './model-writer.ts';

const alarms = { raise: () => undefined, clear: () => undefined };

/** What each running node would report to its leader. */
const conditions = new WeakMap<Incarnation, VoterCondition>();

/** Judges the node until it stops. */
export const watchProgress = (world: World, incarnation: Incarnation, model: ModelWriter): void => {
  const { id, raft } = incarnation.node;
  const isConnected = (name: NodeId): boolean => world.isConnected(name, id);
  const writer = new WriterProgress();
  const disk = new DiskLatency(alarms);
  const followers = new FollowerProgress({ raft, isConnected, partialBytesFrom: () => 0 });
  const pendingMs = (): number =>
    timeScale * (world.queue.now - (incarnation.syncingSinceMs ?? world.queue.now));
  const isStorageStalled = (): boolean => pendingMs() > stallTicks * progressTickMs;
  const leader = new LeaderProgress({
    self: id,
    raft: {
      get softState() {
        return raft.softState;
      },
      get membership() {
        return raft.membership;
      },
      stepDown: () => {
        world.counts.stalledStepDowns += 1;
        raft.stepDown();
      },
    },
    writer,
    followers,
    disk,
    isStorageStalled,
    conditionOf: (name) => {
      const other = world.nodeOf(name)?.incarnation;
      return other && isConnected(name) ? conditions.get(other) : undefined;
    },
    handOver: (isEligible) => {
      const successor = raft.membership.voters.find(isEligible);
      if (successor === undefined) return;
      world.counts.stalledHandOvers += 1;
      raft.transferLeadership(successor);
    },
    electionMs: 600,
    alarms,
  });
  incarnation.onSynced = (ms) => disk.recordSync(timeScale * ms);
  model.onWrite = () => leader.recordWrite();
  const tick = (): void => {
    model.later(progressTickMs / timeScale, tick);
    writer.tick(model.sample());
    disk.tick(writer.diskWaitMs);
    followers.tick();
    leader.tick();
    conditions.set(incarnation, {
      canServe: writer.stalledTicks === 0 && !isStorageStalled(),
      diskMs: Math.max(disk.latencyMs, pendingMs()),
    });
  };
  model.later(0, tick);
};
