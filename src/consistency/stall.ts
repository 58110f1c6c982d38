// Detects a committed entry that is overdue by several seconds. The node raises an alarm and
// reports not ready, but keeps logging and voting. A leader refuses writes and transfers leadership
// to a node that has applied the entry. A follower requests a snapshot, which kills its writer, if
// the leader applied the entry long ago or has a different one (after `stockade recover
// --neutralize`).
import { damageAdvice, indicatesCorruption } from '#db/sqlite/damage.ts';
import { isNodeName } from '#identity/names.ts';
import type { DurableLog } from '#log/durable-log.ts';
import { entryDigest } from '#log/entry-digest.ts';
import { type LogIndex, logIndex } from '#raft/types.ts';
import type { ApplyFeed, StuckEntries } from '#replication/apply-feed.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Transport } from '#transport/transport.ts';
import { callPeer, type EntryDigest, requestDigests } from './calls.ts';
import { callTimeoutMs, digestEntriesMax, stallMs } from './limits.ts';
import type { Quarantine } from './quarantine.ts';

export interface StallOptions {
  readonly feed: Pick<ApplyFeed, 'stalledMs' | 'overdueMs' | 'leaderCpuMs' | 'stuckAt'>;
  readonly log: Pick<DurableLog, 'read'>;
  readonly transport: Pick<Transport, 'call'>;
  readonly quarantine: Quarantine;
  readonly alarms: Alarms;
  /** The storage fault that prevents applying entries, or empty. */
  readonly diskError: () => string;
}

/** A follower abandons an entry after this long, or this multiple of the leader's CPU time. */
const giveUpMsMin = 30_000;
const giveUpFactor = 20;

const digestBytesMax = 1024 * 1024;

/**
 * An entry must be seen on this many consecutive ticks, so that a suspended machine raises no
 * alarm.
 */
const ticksMin = 3;

/**
 * Returns the digests of as many log entries as one read yields. Those up to `suspectIndex` are
 * empty and match nothing: a peer stalled there may hold the same bad entry and needs a snapshot.
 */
export const digestsOf = async (
  log: Pick<DurableLog, 'read'>,
  from: number,
  through: number,
  suspectIndex = 0,
): Promise<readonly EntryDigest[]> => {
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
export class Stall {
  readonly #options: StallOptions;
  #comparing = false;
  /** The next entry to apply at the last tick. `#ticks` counts how often it was seen. */
  #next: LogIndex | undefined;
  #ticks = 0;

  constructor(options: StallOptions) {
    this.#options = options;
  }

  get isStalled(): boolean {
    return this.#ticks >= ticksMin && this.#options.feed.overdueMs >= stallMs;
  }

  /** The last entry of the stalled batch, if there is one. */
  get stuckThrough(): LogIndex | undefined {
    return this.isStalled ? this.#options.feed.stuckAt?.through : undefined;
  }

  /**
   * Updates the alarm and, on a stalled follower, compares with the leader. Called once a second.
   */
  tick(leader: string | undefined): void {
    const { alarms, feed } = this.#options;
    const next = feed.stuckAt?.from;
    this.#ticks = next !== undefined && next === this.#next ? this.#ticks + 1 : 1;
    this.#next = next;
    const stuck = this.isStalled ? feed.stuckAt : undefined;
    if (stuck === undefined) {
      alarms.clear('apply_stalled');
      return;
    }
    const { from, through } = stuck;
    alarms.raise('apply_stalled', this.#alarmMessage(stuck));
    if (leader !== undefined && isNodeName(leader)) void this.#compare(leader, from, through);
  }

  #alarmMessage({ from, through, suspects }: StuckEntries): string {
    const diskError = this.#options.diskError();
    if (indicatesCorruption(diskError)) {
      return `the database of this node is damaged: ${diskError}; it votes and logs, and gets a snapshot from a leader that is past this; ${damageAdvice}`;
    }
    if (diskError !== '') {
      return `this machine cannot write its database: ${diskError}; this node votes and logs, but serves no requests until a retry succeeds; check its disk`;
    }
    const [first, ...more] = suspects;
    const which =
      first === undefined || more.length > 0
        ? `one of the entries ${first ?? from} to ${more.at(-1) ?? through}`
        : `entry ${first}`;
    return `${which} is committed and is not applied: this node votes and logs, but serves no requests until it is; if it never ends, see "An entry that never ends" in docs/guides/recovery.md`;
  }

  async #compare(leader: string, from: number, through: number): Promise<void> {
    if (this.#comparing || !isNodeName(leader)) return;
    const { log, transport, quarantine } = this.#options;
    if (quarantine.mark !== undefined) return;
    this.#comparing = true;
    const [theirs, ours] = await Promise.all([
      callPeer(transport, leader, requestDigests, { from, through }, callTimeoutMs),
      digestsOf(log, from, through),
    ]);
    this.#comparing = false;
    const digests = new Map(theirs?.entries.map(({ index, digest }) => [index, digest]));
    const other = ours.find(({ index, digest }) => (digests.get(index) ?? digest) !== digest);
    if (other !== undefined && this.isStalled) {
      quarantine.begin(
        `entry ${other.index} of its log differs from that of the leader`,
        other.index,
      );
    } else if (
      indicatesCorruption(this.#options.diskError()) &&
      (theirs?.appliedIndex ?? 0) >= through
    ) {
      quarantine.begin('its database is damaged', from);
    } else if (this.#shouldGiveUp && (theirs?.appliedIndex ?? 0) >= through) {
      quarantine.begin(`it does not finish entry ${from}, which the leader has applied`, from);
    }
  }

  /** A snapshot does not help against a failing disk. */
  get #shouldGiveUp(): boolean {
    const { feed, diskError } = this.#options;
    const { stalledMs, leaderCpuMs } = feed;
    if (leaderCpuMs === undefined || diskError() !== '') return false;
    return stalledMs > Math.max(giveUpMsMin, giveUpFactor * leaderCpuMs);
  }
}
