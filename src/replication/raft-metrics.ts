// Metrics for elections, log syncs and commit latency.

import type { EventEmitter } from 'node:events';
import type { Clock } from '#base/io/clock.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import { samplesOf } from '#base/telemetry/exposition.ts';
import { Histogram } from '#base/telemetry/histogram.ts';
import type { Role, SoftState } from '#raft/ready.ts';
import type { Entry, LogIndex } from '#raft/types.ts';
import type { LogEvents } from './consensus.ts';
import type { RaftDriver } from './raft-driver.ts';

/** Further uncommitted batches are not timed, which bounds the memory used without a quorum. */
const pendingBatchesMax = 1024;

interface PendingBatch {
  readonly lastIndex: LogIndex;
  readonly atMs: number;
}

const isCampaigning = (role: Role): boolean => role === 'candidate' || role === 'pre-candidate';

export class RaftMetrics {
  lastSyncMicroseconds = 0;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #syncs = new Histogram();
  readonly #commits = new Histogram();
  #pendingBatches: PendingBatch[] = [];
  #role: Role = 'follower';
  #leader: string | undefined;
  #campaigns = 0;
  #electionsWon = 0;
  #leaderChanges = 0;

  constructor(
    driver: RaftDriver,
    logEvents: EventEmitter<LogEvents>,
    clock: Pick<Clock, 'monotonicMs'>,
  ) {
    this.#clock = clock;
    driver.on('role', (state) => this.#roleChanged(state));
    driver.on('append', (entries) => this.#appended(entries));
    driver.on('commit', (index) => this.#committed(index));
    logEvents.on('synced', (microseconds) => {
      this.lastSyncMicroseconds = microseconds;
      this.#syncs.observe(microseconds / 1e6);
    });
  }

  #roleChanged({ role, leader }: SoftState): void {
    if (role === 'leader' && this.#role !== 'leader') this.#electionsWon += 1;
    // A successful PreVote and the election that follows count as one campaign.
    if (isCampaigning(role) && !isCampaigning(this.#role)) this.#campaigns += 1;
    if (leader !== undefined && leader !== this.#leader) {
      this.#leaderChanges += 1;
      this.#leader = leader;
    }
    // The next leader may commit other entries at these indexes, which would give false latencies.
    if (role !== 'leader') this.#pendingBatches = [];
    this.#role = role;
  }

  #appended(entries: readonly Entry[]): void {
    const last = entries.at(-1);
    if (this.#role !== 'leader' || last === undefined) return;
    if (this.#pendingBatches.length >= pendingBatchesMax) return;
    this.#pendingBatches.push({ lastIndex: last.index, atMs: this.#clock.monotonicMs() });
  }

  #committed(index: LogIndex): void {
    while (this.#pendingBatches[0] !== undefined && this.#pendingBatches[0].lastIndex <= index) {
      const batch = this.#pendingBatches.shift();
      if (batch !== undefined)
        this.#commits.observe((this.#clock.monotonicMs() - batch.atMs) / 1000);
    }
  }

  samples(): readonly Sample[] {
    const values = {
      stockade_raft_campaigns_total: this.#campaigns,
      stockade_raft_elections_won_total: this.#electionsWon,
      stockade_raft_leader_changes_total: this.#leaderChanges,
      stockade_log_last_sync_seconds: this.lastSyncMicroseconds / 1e6,
    };
    return [
      ...samplesOf(values),
      ...this.#syncs.samples('stockade_log_sync_duration_seconds'),
      ...this.#commits.samples('stockade_raft_commit_duration_seconds'),
    ];
  }
}
