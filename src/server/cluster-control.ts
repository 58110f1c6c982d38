// Builds the parts of a node that decide who leads, who is a member, and whether the disks take a
// write. They need no SQLite, TLS or child process, so the simulator calls these functions too.

import type { NodeEffects } from '#base/io/effects.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import { AddressRefresh, type AddressRefreshContext } from '#cluster/bootstrap/address-refresh.ts';
import { Leadership, type LeadershipOptions } from '#cluster/leadership/leadership.ts';
import { rankingTickMs } from '#cluster/leadership/limits.ts';
import { RankWatch, type RankWatchOptions } from '#cluster/leadership/rank-watch.ts';
import { MembershipChanges } from '#cluster/membership/membership-changes.ts';
import { MembershipMaintenance } from '#cluster/membership/membership-maintenance.ts';
import { RecordChanges } from '#cluster/membership/record-changes.ts';
import type { MemberRecord } from '#protocol/member.ts';
import { nodeId } from '#raft/types.ts';
import { RaftClock } from '#replication/raft-clock.ts';
import { DiskMonitor, type DiskMonitorOptions } from '#server/disk/disk-monitor.ts';
import type { ConnectedRaft } from './connect-raft.ts';

const peersIntervalMs = 60_000;

export interface ClusterControlOptions
  extends ConnectedRaft,
    Omit<AddressRefreshContext, 'random' | 'members' | 'peers'>,
    Pick<RankWatchOptions, 'faults' | 'mayLead' | 'applyingMs'>,
    Pick<DiskMonitorOptions, 'quota' | 'missingFiles' | 'reusableBytes' | 'whenWritable'> {
  readonly sequencer: LeadershipOptions['sequencer'] & DiskMonitorOptions['sequencer'];
  /** See `DiskLatency.tick`. */
  readonly isDatabaseSlow: () => boolean;
  /** The initial members, if this start creates the cluster. */
  readonly bootstrap: readonly MemberRecord[] | undefined;
  readonly alarms: Alarms;
  readonly effects: NodeEffects;
  readonly log: Logger;
}

export type ClusterControl = ReturnType<typeof createClusterControl>;

/** The parts subscribe to the driver, and stay passive until {@link startClusterControl}. */
export const createClusterControl = (
  options: ClusterControlOptions,
  opened: AsyncDisposableStack,
) => {
  const { config, identity, driver, logEvents, peers, effects } = options;
  const { transport, calls } = peers;
  const { electionMs, catchUpMs, segmentBytes } = config.raft;
  const shared = { ...options, ...effects, self: identity.name, transport, calls, electionMs };

  const rankWatch: RankWatch = new RankWatch({
    ...shared,
    self: nodeId(identity.name),
    canAppend: () => disk.canAppend,
    wallMs: () => effects.clock.wallMs(),
  });
  const { ranking, followers } = rankWatch;
  driver.addAnnotator((message) => rankWatch.annotate(message));
  driver.on('received', (messages) => rankWatch.receive(messages));
  logEvents.on('synced', (microseconds) => rankWatch.disk.recordSync(microseconds / 1000));
  const blockMs = config.db.transactionBlockMs;
  const leadership = new Leadership({ ...shared, ranking, catchUpMs, blockMs });

  const records = new RecordChanges(shared);
  opened.defer(() => records.close());
  const membership = new MembershipChanges({ ...shared, records, leadership, followers });
  new MembershipMaintenance({ ...shared, records, membership });
  const addresses = new AddressRefresh(shared);

  const disk = new DiskMonitor({
    ...shared,
    directory: config.node.data,
    leadership,
    followers,
    segmentBytes,
  });
  opened.defer(() => disk.stop());
  return { options, rankWatch, leadership, records, membership, addresses, disk };
};

/** Dials the peers and starts the timers. Call it once the transport listens. */
export const startClusterControl = (
  { options, rankWatch, leadership, disk }: ClusterControl,
  opened: AsyncDisposableStack,
): RaftClock => {
  const { config, identity, bootstrap, raft, driver, peers, tasks, effects } = options;
  const { electionMs, heartbeatMs } = config.raft;
  const { clock } = effects;
  const every = (ms: number, work: () => void) => opened.use(setInterval(work, ms));
  peers.update();
  disk.start();
  const shouldTick = (): boolean => peers.gate.removal.shouldTick(leadership.isLeader);
  const raftClock = opened.use(new RaftClock({ raft, driver, shouldTick, electionMs, clock }));
  raftClock.on('beat', () => tasks.tick());
  every(rankingTickMs, () => {
    rankWatch.tick(options.isDatabaseSlow());
    driver.drain();
  });
  every(peersIntervalMs, () => peers.update());
  // A single voter need not wait for an election timeout.
  if (raft.membership.voters.join() === identity.name) raft.campaign();
  // Nor need a new cluster. Only its first member tries, so that the vote is not split.
  if (bootstrap?.[0]?.name === identity.name) {
    const timer = every(heartbeatMs, () => {
      const { role, leader } = raft.softState;
      if (leader !== undefined) clearInterval(timer);
      else if (role !== 'candidate' && !raft.isBound && shouldTick()) raft.campaign();
      driver.drain();
    });
  }
  driver.drain();
  return raftClock;
};
