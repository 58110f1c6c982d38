// Runs the real ranking on a simulated node, as server/raft-node.ts does. A leader learns the ranks
// of the others only from the heartbeat replies that the simulated network delivers.

import { StallCounter } from '#base/io/stall-counter.ts';
import { rankingTickMs, stallTicks } from '#cluster/leadership/limits.ts';
import { RankWatch, type ReportedFaults } from '#cluster/leadership/rank-watch.ts';
import { logIndex, type NodeId } from '#raft/types.ts';
import { WriterActivity } from '#replication/writer-activity.ts';
import { timeScale } from '#test/sim/fault-profile.ts';
import type { Incarnation } from '#test/sim/sim-node.ts';
import type { FaultKind } from '#test/sim/slow-faults.ts';
import type { World } from '#test/sim/world.ts';
import type { ModelWriter } from './model-writer.ts';

const alarms = { raise: () => undefined, clear: () => undefined };

/** Ranks the node until it stops. */
export const watchRank = (world: World, incarnation: Incarnation, model: ModelWriter): void => {
  const { id, raft } = incarnation.node;
  const has = (kind: FaultKind): boolean => world.slow.has(id, kind);
  const writer = new WriterActivity();
  const [log, probe, apply] = [new StallCounter(), new StallCounter(), new StallCounter()];
  /** As in disk-monitor.ts, each tick starts a write that shows a hang without any append. */
  let isProbing = false;
  const faults = (): ReportedFaults => ({
    logStalled: Math.max(log.ticks, probe.ticks) >= stallTicks,
    diskFull: has('a full disk'),
    filesMissing: false,
    diskLow: false,
    processStalled: writer.stalledTicks >= stallTicks || has('a hung API server'),
    apiFailing: world.slow.isApiFailing(id),
    dataUnusable: has('unusable data'),
    notServing: has('a stop ahead'),
    avoidsLeadership: has('a wish not to lead'),
    applying: apply.ticks > 0,
    notReady: false,
  });
  const isUp = (name: string): boolean => world.slow.isBulkLinkUp(id, name as NodeId);
  const watch = new RankWatch({
    self: id,
    raft,
    faults,
    mayLead: () => true,
    canAppend: () => !has('a full disk'),
    applyingMs: () => apply.ticks * rankingTickMs,
    transport: { isUp, isFlowing: isUp, partialBytes: () => 0 },
    electionMs: 600,
    wallMs: () => 1e6 + timeScale * world.queue.now + world.slow.clockErrorMsOf(id),
    alarms,
  });
  incarnation.rankWatch = watch;
  incarnation.hasInheritedWrites = () =>
    (raft.termAt(logIndex(model.appliedIndex + 1)) ?? raft.lastTerm) === raft.softState.term;
  model.onApplied = (entry) => watch.ranking.recordApplied([entry]);
  const tick = (): void => {
    model.later(rankingTickMs / timeScale, tick);
    writer.tick(model.sample());
    log.tick(has('a full disk') ? undefined : incarnation.syncingSinceMs);
    probe.tick(isProbing && has('a hung log') ? 'pending' : undefined);
    isProbing = has('a hung log');
    const isBehind = model.appliedIndex < incarnation.node.database.appliedIndex;
    apply.tick(isBehind ? model.appliedIndex : undefined);
    const wasLeader = raft.softState.role === 'leader';
    watch.tick(writer.hasSlowDisk);
    if (wasLeader && raft.softState.role !== 'leader') world.counts.stalledStepDowns += 1;
  };
  model.later(world.random.below(rankingTickMs / timeScale), tick);
};
