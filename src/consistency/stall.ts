// Detects a committed entry that takes seconds longer than it should. The node raises an alarm and
// is not ready, but goes on logging and voting. A leader refuses writes, and transfers leadership
// to a node that has applied the entry. A follower asks for a snapshot, which ends its writer, if
// the leader has applied the entry long ago, or has a different one (`stockade recover
// --neutralize`).
import { damageAdvice, indicatesCorruption } from '#db/sqlite/damage.ts';
import { isNodeName } from '#identity/node-name.ts';
import type { DurableLog } from '#log/durable-log.ts';
import { entryDigest } from '#log/entry-digest.ts';
import { type LogIndex, logIndex } from '#raft/log-index.ts';
import type { ApplyFeed, StuckEntries } from '#replication/apply-feed.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Transport } from '#transport/transport.ts';
import { askForDigests, askPeer, type EntryDigest } from './calls.ts';
import { answerMsMax, digestEntriesMax, stallMs } from './limits.ts';
import type { Quarantine } from './quarantine.ts';

/** What it needs of the node. */
export interface StallOptions {
  readonly feed: Pick<ApplyFeed, 'stalledMs' | 'overdueMs' | 'leaderCpuMs' | 'stuckAt'>;
  readonly log: Pick<DurableLog, 'read'>;
  readonly transport: Pick<Transport, 'call'>;
  readonly quarantine: Quarantine;
  readonly alarms: Alarms;
  /** What keeps this machine from applying anything; empty: nothing is known to. */
  readonly trouble: () => string;
}

/** A follower gives an entry up after this long, or this many times the leader's CPU time. */
const giveUpMsMin = 30_000;
const giveUpFactor = 20;

const digestBytesMax = 1024 * 1024;

/** Looks in a row that found the same entry: after a machine has stood still there was one. */
const looksMin = 3;

/**
 * Digests of entries that a log holds, as far as one read goes. Up to `doubtedIndex` they match
 * nobody's: who is stuck there may have the same wrong entry, and is better off with a snapshot.
 */
export const digestsOf = async (
  log: Pick<DurableLog, 'read'>,
  from: number,
  through: number,
  doubtedIndex = 0,
): Promise<readonly EntryDigest[]> => {
  const entries = await log.read(logIndex(from), digestBytesMax);
  return entries
    .filter(({ index }) => index >= from && index <= through)
    .slice(0, digestEntriesMax)
    .map((entry) => ({
      index: entry.index,
      digest: entry.index <= doubtedIndex ? '' : entryDigest(entry),
    }));
};

/** See the head of this file. */
export class Stall {
  readonly #options: StallOptions;
  #comparing = false;
  /** What was to be applied next at the last look, and how many looks in a row had found it. */
  #next: LogIndex | undefined;
  #looks = 0;

  constructor(options: StallOptions) {
    this.#options = options;
  }

  /** Whether an entry is not applied for longer than any should take. */
  get isStalled(): boolean {
    return this.#looks >= looksMin && this.#options.feed.overdueMs >= stallMs;
  }

  /** The last entry of those that are stuck; undefined: none is. */
  get stuckThrough(): LogIndex | undefined {
    return this.isStalled ? this.#options.feed.stuckAt?.through : undefined;
  }

  /**
   * Raises the alarm or takes it back; compares with the leader, if another node is. Called once a
   * second.
   */
  look(leader: string | undefined): void {
    const { alarms, feed } = this.#options;
    const next = feed.stuckAt?.from;
    this.#looks = next !== undefined && next === this.#next ? this.#looks + 1 : 1;
    this.#next = next;
    const stuck = this.isStalled ? feed.stuckAt : undefined;
    if (stuck === undefined) {
      alarms.clear('apply_stalled');
      return;
    }
    const { from, through } = stuck;
    alarms.raise('apply_stalled', this.#sentence(stuck));
    if (leader !== undefined && isNodeName(leader)) void this.#compare(leader, from, through);
  }

  #sentence({ from, through, suspects }: StuckEntries): string {
    const trouble = this.#options.trouble();
    if (indicatesCorruption(trouble)) {
      return `the database of this node is damaged: ${trouble}; it votes and logs, and gets a snapshot from a leader that is past this; ${damageAdvice}`;
    }
    if (trouble !== '') {
      return `this machine cannot write its database: ${trouble}; this node votes and logs, and serves no more until it can, which it tries by itself: look at its disk, no entry is to blame`;
    }
    const [first, ...more] = suspects;
    const which =
      first === undefined || more.length > 0
        ? `one of the entries ${first ?? from} to ${more.at(-1) ?? through}`
        : `entry ${first}`;
    return `${which} is committed and is not applied: this node votes and logs, and serves no more until it is; if it never ends, see "An entry that never ends" in docs/DISASTERS.md`;
  }

  async #compare(leader: string, from: number, through: number): Promise<void> {
    if (this.#comparing || !isNodeName(leader)) return;
    const { log, transport, quarantine } = this.#options;
    if (quarantine.mark !== undefined) return;
    this.#comparing = true;
    const [theirs, ours] = await Promise.all([
      askPeer(transport, leader, askForDigests, { from, through }, answerMsMax),
      digestsOf(log, from, through),
    ]);
    this.#comparing = false;
    const digests = new Map(theirs?.entries.map(({ index, digest }) => [index, digest]));
    const other = ours.find(({ index, digest }) => (digests.get(index) ?? digest) !== digest);
    if (other !== undefined && this.isStalled) {
      quarantine.begin(`entry ${other.index} of its log is not the one of the leader`, other.index);
    } else if (
      indicatesCorruption(this.#options.trouble()) &&
      (theirs?.appliedIndex ?? 0) >= through
    ) {
      quarantine.begin('its database is damaged', from);
    } else if (this.#isHopeless && (theirs?.appliedIndex ?? 0) >= through) {
      quarantine.begin(`it does not finish entry ${from}, which the leader has applied`, from);
    }
  }

  /** A snapshot does not help against a failing disk. */
  get #isHopeless(): boolean {
    const { feed, trouble } = this.#options;
    const { stalledMs, leaderCpuMs } = feed;
    if (leaderCpuMs === undefined || trouble() !== '') return false;
    return stalledMs > Math.max(giveUpMsMin, giveUpFactor * leaderCpuMs);
  }
}
