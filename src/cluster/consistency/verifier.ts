// Gets an unverified replica compared. Such a replica has replayed writes of another SQLite build
// without a digest of their rows (db/storage/verification.ts), so it may hold other values than the
// clients were told. It asks for content checks until it matches a verified node, or a snapshot has
// replaced its data. The leader acts on differences as usual, but gives it no vote (comparison.ts).

import * as Type from 'typebox';
import { backoffMs } from '#base/io/timers.ts';
import { parseMessage } from '#base/json/schema.ts';
import { count } from '#base/json/shapes.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Ranking } from '#cluster/leadership/ranking.ts';
import type { Raft } from '#raft/raft.ts';
import type { NodeId } from '#raft/types.ts';
import type { Comparison } from './comparison.ts';
import type { ContentHasher } from './content-hasher.ts';

export interface VerifierOptions {
  readonly self: string;
  readonly raft: Pick<Raft, 'softState' | 'membership'>;
  readonly ranking: Pick<Ranking, 'canWrite'>;
  readonly comparison: Pick<Comparison, 'verifiedOf'>;
  readonly hasher: Pick<ContentHasher, 'lastContent'>;
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  /** Has the leader run a content check, and resolves to the body of `/consistency`. */
  readonly check: () => Promise<string>;
  /** Tells the writer that the content after this entry is right. */
  readonly store: (verifiedIndex: number) => void;
  readonly monotonicMs: () => number;
}

/** The pause between checks doubles while they settle nothing. */
const pause = { firstMs: 2000, maxMs: 60_000 };
/** However, the nodes spend at most about a tenth of their time hashing. */
const pausePerCheck = 10;

/**
 * An unverified leader would compute new writes from wrong values. It refuses them for this long,
 * in which it is either compared, or the ranking finds a verified voter.
 */
const ticksUntilWrites = 10;

const advice = 'see "No node is verified" in docs/guides/recovery.md';

const checkedNode = Type.Object({
  id: Type.String(),
  digest: Type.String(),
  verified: Type.Boolean(),
});

const reportSchema = Type.Object({
  content: Type.Object({ index: count(), nodes: Type.Array(checkedNode) }),
});

/** Maintains the alarm `values_unverified`. */
export class Verifier {
  readonly #options: VerifierOptions;
  #unverifiedIndex = 0;
  /** The writer may not have stored it yet. */
  #verifiedIndex = 0;
  /** Counts the writers, because a check says nothing about a database that came later. */
  #writerNumber = 0;
  #isChecking = false;
  #next = { term: 0, atMs: 0, attempt: 1 };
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
    const { self, raft, ranking, comparison } = this.#options;
    const mayBeVerified = (name: NodeId): boolean =>
      name !== self && ranking.canWrite(name) && comparison.verifiedOf(name) !== false;
    return raft.softState.role === 'leader' && raft.membership.voters.some(mayBeVerified);
  }

  /** A writer has opened the database. Call it before the writer gets entries. */
  onOpened(unverifiedIndex: number): void {
    this.#writerNumber += 1;
    this.#verifiedIndex = 0;
    this.#unverifiedIndex = unverifiedIndex;
  }

  onApplied(unverifiedIndex: number): void {
    this.#unverifiedIndex = unverifiedIndex;
  }

  /**
   * Call it once a second.
   *
   * @param mayCheck this node could take part in a check now
   */
  tick(mayCheck: boolean): void {
    const { raft, alarms, monotonicMs } = this.#options;
    const { role, term, leader } = raft.softState;
    if (this.isVerified && !this.#isAccepted) alarms.clear('values_unverified');
    if (role === 'leader' && !this.isVerified) this.#ticksAsUnverifiedLeader += 1;
    else this.#ticksAsUnverifiedLeader = 0;
    if (this.isVerified || !mayCheck || leader === undefined || this.#isChecking) return;
    if (this.#next.term !== term) this.#next = { term, atMs: 0, attempt: 1 };
    if (monotonicMs() >= this.#next.atMs) void this.#check();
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
    const attempt = isSettled ? 1 : this.#next.attempt + 1;
    const hashingMs = report === undefined ? 0 : endedMs - startedMs;
    const atMs = endedMs + Math.max(backoffMs(pause, attempt), pausePerCheck * hashingMs);
    this.#next = { term: this.#next.term, atMs, attempt };
  }

  /** Returns whether the check has shown that this replica was right, or wrong. */
  #settle({ content: { index, nodes } }: Type.Static<typeof reportSchema>): boolean {
    const { self, hasher, alarms } = this.#options;
    const own = hasher.lastContent;
    if (own?.appliedIndex !== index) return false;
    const others = nodes.filter(({ id }) => id !== self);
    const references = others.filter(({ digest, verified }) => verified && digest !== '');
    const problem = `this node has replayed writes of another SQLite build up to entry ${this.#unverifiedIndex} without comparing their values`;
    if (references.some(({ digest }) => digest === own.digest)) this.#markVerified(index);
    else if (references.length > 0) return true;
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
    this.#options.store(verifiedIndex);
  }
}
