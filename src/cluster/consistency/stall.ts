// Detects a committed entry that cannot be applied: the writer has done no work on it for seconds,
// or far more than its leader did. A long statement is neither, however busy the machine is.
//
// The node raises an alarm, reports not ready and refuses writes, but keeps logging and voting. A
// follower requests a snapshot, which kills its writer, if the leader applied the entry long ago or
// has a different one (after `stockade recover --neutralize`). For a leader, see
// cluster/leadership/ranking.ts.

import { type CodedError, conditionOf } from '#base/errors.ts';
import { StallCounter } from '#base/io/stall-counter.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import { digestEntriesMax, type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import { damageAdvice } from '#db/sqlite/damage.ts';
import type { Raft } from '#raft/raft.ts';
import { logIndex } from '#raft/types.ts';
import type { ApplyFeed, StuckEntries } from '#replication/apply-feed.ts';
import type { DurableLog } from '#replication/raft-log/durable-log.ts';
import { entryDigest } from '#replication/raft-log/entry-digest.ts';
import type { WriterActivity } from '#replication/writer-activity.ts';
import { callTimeoutMs, stallMs, tickMs } from './limits.ts';
import type { Quarantine } from './quarantine.ts';

export interface StallDetectorOptions {
  readonly raft: Pick<Raft, 'softState'>;
  readonly feed: Pick<
    ApplyFeed,
    'stalledMs' | 'allowedMs' | 'overdueMs' | 'leaderCpuMs' | 'stuckAt' | 'appliedIndex'
  >;
  readonly writer: Pick<WriterActivity, 'stalledTicks' | 'cpuMs'>;
  readonly log: Pick<DurableLog, 'read'>;
  readonly calls: PeerCalls;
  readonly quarantine: Quarantine;
  readonly alarms: Alarms;
  /** The storage fault that prevents applying entries, or empty. */
  readonly diskError: () => CodedError | undefined;
}

/** A follower abandons an entry after this long, or this multiple of the leader's CPU time. */
const giveUpMsMin = 30_000;
const giveUpFactor = 20;

const digestBytesMax = 1024 * 1024;

/** For how many ticks the next entry must stay the same, so that a suspend raises no alarm. */
const ticksMin = 2;
/** Beyond `allowedMs`, for the COMMIT and the checkpoint, which the leader's time leaves out. */
const extraCpuMs = 2000;

/**
 * Returns the digests of as many log entries as one read yields. Those up to `suspectIndex` are
 * empty and match nothing: a peer stalled there may hold the same bad entry and needs a snapshot.
 */
const readEntryDigests = async (
  log: Pick<DurableLog, 'read'>,
  from: number,
  through: number,
  suspectIndex = 0,
): Promise<readonly { readonly index: number; readonly digest: string }[]> => {
  const entries = await log.read(logIndex(from), digestBytesMax);
  return entries
    .filter(({ index }) => index >= from && index <= through)
    .slice(0, digestEntriesMax)
    .map((entry) => ({
      index: entry.index,
      digest: entry.index <= suspectIndex ? '' : entryDigest(entry),
    }));
};

/** Maintains the alarm `apply_stalled`. */
export class StallDetector {
  readonly #options: StallDetectorOptions;
  #comparing = false;
  readonly #nextEntry = new StallCounter();

  constructor(options: StallDetectorOptions) {
    this.#options = options;
    const { raft, feed, log, calls, quarantine } = options;
    calls.serve(peerCalls.requestDigests, async ({ from, through }) => ({
      // The log of a former leader may hold entries that were never committed.
      entries:
        raft.softState.role === 'leader'
          ? await readEntryDigests(log, from, through, quarantine.suspectIndex)
          : [],
      appliedIndex: feed.appliedIndex,
    }));
  }

  get isStalled(): boolean {
    const { feed, writer, diskError } = this.#options;
    if (this.#nextEntry.ticks < ticksMin || feed.stalledMs < stallMs) return false;
    if (writer.stalledTicks * tickMs >= stallMs || diskError() !== undefined) return true;
    return feed.overdueMs >= stallMs && writer.cpuMs >= feed.allowedMs + extraCpuMs;
  }

  /** Called once a second. Updates the alarm; a stalled follower also queries the leader. */
  tick(leader: string | undefined): void {
    const { alarms, feed } = this.#options;
    this.#nextEntry.tick(feed.stuckAt?.from);
    const stuck = this.isStalled ? feed.stuckAt : undefined;
    if (stuck === undefined) {
      alarms.clear('apply_stalled');
      return;
    }
    const { from, through } = stuck;
    alarms.raise('apply_stalled', this.#alarmMessage(stuck));
    if (leader !== undefined) void this.#compare(leader, from, through);
  }

  #alarmMessage({ from, through, suspects }: StuckEntries): string {
    const diskError = this.#options.diskError();
    if (diskError?.details.condition === 'damage') {
      return `the database of this node is damaged: ${diskError.message}; it still takes part in consensus, and will install a snapshot from a leader that has applied the entry; ${damageAdvice}`;
    }
    if (diskError !== undefined) {
      return `this machine cannot write its database: ${diskError.message}; this node still takes part in consensus, but serves no requests until a retry succeeds; check its disk`;
    }
    const [first, ...others] = suspects;
    const entries =
      first === undefined || others.length > 0
        ? `one of the entries ${first ?? from} to ${others.at(-1) ?? through}`
        : `entry ${first}`;
    return `${entries} is committed and is not applied: this node still takes part in consensus, but serves no requests until then; if this persists, see "An entry that never ends" in docs/guides/recovery.md`;
  }

  async #compare(leader: string, from: number, through: number): Promise<void> {
    if (this.#comparing) return;
    const { log, calls, quarantine } = this.#options;
    if (quarantine.mark !== undefined) return;
    this.#comparing = true;
    const [leaderReply, localDigests] = await Promise.all([
      calls.tryCall(leader, peerCalls.requestDigests, { from, through }, callTimeoutMs),
      readEntryDigests(log, from, through),
    ]);
    this.#comparing = false;
    const digests = new Map(leaderReply?.entries.map(({ index, digest }) => [index, digest]));
    const mismatch = localDigests.find(
      ({ index, digest }) => (digests.get(index) ?? digest) !== digest,
    );
    if (mismatch !== undefined && this.isStalled) {
      quarantine.begin(
        `entry ${mismatch.index} of its log differs from that of the leader`,
        mismatch.index,
      );
    } else if (
      conditionOf(this.#options.diskError()) === 'damage' &&
      (leaderReply?.appliedIndex ?? 0) >= through
    ) {
      quarantine.begin('its database is damaged', from);
    } else if (this.#shouldGiveUp && (leaderReply?.appliedIndex ?? 0) >= through) {
      quarantine.begin(`it cannot finish entry ${from}, which the leader has applied`, from);
    }
  }

  /**
   * A snapshot does not help against a failing disk. One that hangs reports no error, but shows in
   * a second stall soon after a repair. A quarantine would then outlast the fault by up to an hour.
   */
  get #shouldGiveUp(): boolean {
    const { feed, quarantine, diskError } = this.#options;
    const { stalledMs, leaderCpuMs } = feed;
    if (leaderCpuMs === undefined || diskError() !== undefined || !quarantine.mayRepair)
      return false;
    return stalledMs > Math.max(giveUpMsMin, giveUpFactor * leaderCpuMs);
  }
}
