// Gets an unverified replica compared. Such a replica has replayed writes of another SQLite build
// without a digest of their rows (db/storage/verification.ts), so it may hold other values than the
// clients were told. It asks for content checks until it matches a verified node, or a snapshot has
// replaced its data. The leader acts on differences as usual, but gives it no vote (comparison.ts).

import * as Type from 'typebox';
import type { Leadership } from '#cluster/membership/leadership.ts';
import type { Verification, VerificationChange } from '#db/storage/verification.ts';
import { parseMessage } from '#json/schema.ts';
import { count } from '#json/shapes.ts';
import type { DurableLog } from '#log/durable-log.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import type { Raft } from '#raft/raft.ts';
import { logIndex } from '#raft/types.ts';
import type { Alarms } from '#telemetry/alarms.ts';
import type { Comparison } from './comparison.ts';
import type { ContentHasher } from './content-hasher.ts';
import type { Quarantine } from './quarantine.ts';

export interface VerifierOptions {
  readonly self: string;
  readonly raft: Pick<Raft, 'softState'>;
  readonly leadership: Pick<Leadership, 'successor' | 'resign'>;
  readonly comparison: Pick<Comparison, 'verifiedOf' | 'isQuarantined' | 'appliedIndexOf'>;
  readonly hasher: Pick<ContentHasher, 'lastContent'>;
  readonly quarantine: Pick<Quarantine, 'begin'>;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  /** See `lastDigestedIndex`; of the database that the node started with. */
  readonly digestedIndex: number;
  /** Has the leader run a content check, and resolves to the body of `/consistency`. */
  readonly check: () => Promise<string>;
  /** Passes a change to the writer. */
  readonly store: (change: VerificationChange) => void;
  readonly monotonicMs: () => number;
}

/** The pause between checks doubles while they settle nothing. */
const pauseMsMin = 2000;
const pauseMsMax = 60_000;
/** However, the nodes spend at most about a tenth of their time hashing. */
const pausePerCheck = 10;

/**
 * An unverified leader would compute new writes from wrong values. It refuses them while it is
 * compared, then tries to pass leadership to a verified voter, and finally accepts them.
 */
const ticksUntilTransfer = 5;
const ticksUntilWrites = 10;

/** A leader digests every write while builds differ, so the last entries are enough. */
const scannedEntriesMax = 64;

const advice = 'see "No node is verified" in docs/guides/recovery.md';

const checkedNode = Type.Object({
  id: Type.String(),
  digest: Type.String(),
  /** Absent if the leader is 1.0. */
  verified: Type.Optional(Type.Boolean()),
});

const reportSchema = Type.Object({
  leader: Type.String(),
  content: Type.Object({ index: count(), nodes: Type.Array(checkedNode) }),
});

/**
 * The last of the applied entries that was executed with a digest of its rows, or 0. If the
 * database has no record of that, 1.0 applied it, and ignored the digest.
 */
export const lastDigestedIndex = async (
  log: Pick<DurableLog, 'read' | 'recovered'>,
  appliedIndex: number,
): Promise<number> => {
  const firstIndex = Math.max(log.recovered.compactedIndex, appliedIndex - scannedEntriesMax) + 1;
  for (let index = appliedIndex; index >= firstIndex; index--) {
    const [entry] = await log.read(logIndex(index), 1);
    if (entry?.kind === 'command' && decodeProposal(entry.data).digestsRows) return index;
  }
  return 0;
};

/** Maintains the alarm `values_unverified`. */
export class Verifier {
  readonly #options: VerifierOptions;
  #unverifiedIndex = 0;
  /** The writer may not have stored it yet. */
  #verifiedIndex = 0;
  /** Counts the writers, because a check says nothing about a database that came later. */
  #writerNumber = 0;
  #isChecking = false;
  #next = { term: 0, atMs: 0, pauseMs: pauseMsMin };
  #ticksAsUnverifiedLeader = 0;
  /** The data was accepted for want of a verified node. The alarm stays until a restart. */
  #isAccepted = false;

  constructor(options: VerifierOptions) {
    this.#options = options;
  }

  get isVerified(): boolean {
    return this.#unverifiedIndex <= this.#verifiedIndex;
  }

  /** Whether this leader should not execute writes yet. */
  get defersWrites(): boolean {
    if (this.isVerified || this.#ticksAsUnverifiedLeader >= ticksUntilWrites) return false;
    return this.#options.leadership.successor((name) => this.#mayBeVerified(name)) !== undefined;
  }

  /** A writer has opened the database. Call it before the writer gets entries. */
  onOpened({ unverifiedIndex, checkedIndex }: Verification): void {
    const { digestedIndex, store } = this.#options;
    this.#writerNumber += 1;
    this.#verifiedIndex = 0;
    this.#unverifiedIndex = unverifiedIndex;
    if (this.#writerNumber > 1 || digestedIndex <= checkedIndex) return;
    this.#unverifiedIndex = Math.max(unverifiedIndex, digestedIndex);
    store({ unverifiedIndex: digestedIndex, checkedIndex: digestedIndex });
  }

  onApplied(unverifiedIndex: number): void {
    this.#unverifiedIndex = unverifiedIndex;
  }

  /**
   * Call it once a second.
   *
   * @param mayCheck this node could take part in a check now
   * @param othersNeedCheck this node leads members that cannot ask for a check themselves
   */
  tick(mayCheck: boolean, othersNeedCheck: boolean): void {
    const { raft, alarms, monotonicMs } = this.#options;
    const { role, term, leader } = raft.softState;
    if (this.isVerified && !this.#isAccepted) alarms.clear('values_unverified');
    if (role === 'leader' && !this.isVerified) this.#tickAsUnverifiedLeader();
    else this.#ticksAsUnverifiedLeader = 0;
    if (this.isVerified && !othersNeedCheck) return;
    if (!mayCheck || leader === undefined || this.#isChecking) return;
    if (this.#next.term !== term) this.#next = { term, atMs: 0, pauseMs: pauseMsMin };
    if (monotonicMs() >= this.#next.atMs) void this.#check();
  }

  #tickAsUnverifiedLeader(): void {
    const { leadership, comparison } = this.#options;
    this.#ticksAsUnverifiedLeader += 1;
    if (this.#ticksAsUnverifiedLeader < ticksUntilTransfer || !this.defersWrites) return;
    void leadership.resign(
      (name) =>
        this.#mayBeVerified(name) && comparison.appliedIndexOf(name) >= this.#unverifiedIndex,
    );
  }

  #mayBeVerified(name: string): boolean {
    const { comparison } = this.#options;
    return comparison.verifiedOf(name) !== false && !comparison.isQuarantined(name);
  }

  async #check(): Promise<void> {
    const { check, monotonicMs } = this.#options;
    const writerNumber = this.#writerNumber;
    const startedMs = monotonicMs();
    this.#isChecking = true;
    // The leader logs why a check has failed.
    const report = parseMessage(reportSchema, await check().catch(() => ''));
    this.#isChecking = false;
    const isSettled =
      report !== undefined &&
      writerNumber === this.#writerNumber &&
      (this.isVerified || this.#settle(report));
    const endedMs = monotonicMs();
    const pauseMs = isSettled ? pauseMsMin : Math.min(2 * this.#next.pauseMs, pauseMsMax);
    const hashingMs = report === undefined ? 0 : endedMs - startedMs;
    const atMs = endedMs + Math.max(pauseMs, pausePerCheck * hashingMs);
    this.#next = { term: this.#next.term, atMs, pauseMs };
  }

  /** Returns whether the check has shown that this replica was right, or wrong. */
  #settle({ leader, content: { index, nodes } }: Type.Static<typeof reportSchema>): boolean {
    const { self, hasher, quarantine, alarms } = this.#options;
    const own = hasher.lastContent;
    if (own?.appliedIndex !== index) return false;
    const others = nodes.filter(({ id }) => id !== self);
    const references = others.filter(
      ({ id, digest, verified = id === leader }) => verified && digest !== '',
    );
    const problem = `this node has replayed writes of another SQLite build up to entry ${this.#unverifiedIndex} without comparing their values`;
    if (references.some(({ digest }) => digest === own.digest)) this.#markVerified(index);
    else if (references.some(({ verified }) => verified === undefined)) {
      // 1.0 has not been given this node's hash, because it would count it as a vote.
      quarantine.begin(`its content up to entry ${index} differs from the leader's`, index);
    } else if (references.length > 0) return true;
    else if (others.every(({ digest }) => digest === own.digest)) {
      // There is nothing else to compare with, and a later fault must be repairable again.
      alarms.raise('values_unverified', `${problem}, as have all members, which agree; ${advice}`);
      this.#isAccepted = true;
      this.#markVerified(index);
    } else {
      alarms.raise('values_unverified', `${problem}, and no verified node responds; ${advice}`);
      return false;
    }
    return true;
  }

  #markVerified(verifiedIndex: number): void {
    this.#verifiedIndex = verifiedIndex;
    this.#options.store({ verifiedIndex });
  }
}
