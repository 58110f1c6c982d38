// A content check. Every member hashes all user data at the same log index, marked by a barrier
// entry with the check's id. Members that are down or too far behind are reported as unknown.

import { timeUntilDueMs } from '#base/io/clock.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { backoffMs } from '#base/io/timers.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Members } from '#cluster/membership/members.ts';
import { votingNames } from '#cluster/membership/members.ts';
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import { isDamagedFromWords } from '#protocol/previous-release.ts';
import type { Raft } from '#raft/raft.ts';
import { nodeId } from '#raft/types.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import {
  type ComparisonResult,
  compareReplicas,
  type Outnumber,
  type Relation,
} from './comparison.ts';
import type { ContentHasher, HashResult } from './content-hasher.ts';
import { checkRetry, hashMsMax, prepareMsMax, tablesReportedMax } from './limits.ts';
import type { DivergencePolicy } from './policy.ts';
import type { Quarantine } from './quarantine.ts';
import type { Witnesses } from './witnesses.ts';

export interface ContentCheckOptions {
  readonly self: string;
  readonly raft: Pick<Raft, 'proposeBarrier' | 'softState' | 'membership' | 'commitIndex'>;
  readonly driver: Pick<RaftDriver, 'drain'>;
  readonly members: Pick<Members, 'all'>;
  readonly calls: PeerCalls;
  readonly hasher: ContentHasher;
  readonly policy: DivergencePolicy;
  readonly witnesses: Witnesses;
  /** Stores the time of the last check. */
  readonly quarantine: Quarantine;
  readonly effects: NodeEffects;
  readonly log: Logger;
}

/** One node's result in a report. */
export interface CheckedNode {
  readonly id: string;
  readonly digest: string;
  readonly rows: number;
  /** Undefined if unknown. */
  readonly agrees: boolean | undefined;
  /** Tables that differ from the leader's. */
  readonly differingTables: readonly string[];
  /** Tables that do not match their indexes. Undefined if that was not checked. */
  readonly damagedTables: readonly string[] | undefined;
  /** Why the node has no result. */
  readonly error: string;
}

/** The result of a content check. */
export interface CheckReport {
  readonly term: number;
  readonly index: number;
  readonly startedMs: number;
  readonly tookMs: number;
  readonly result: ComparisonResult;
  readonly nodes: readonly CheckedNode[];
}

const idBytes = 16;
const hourMs = 3_600_000;

/** Whether the periodic check is due. Never, if `hours` is 0. */
export const isCheckDue = (checkedMs: number, nowMs: number, hours: number): boolean =>
  hours > 0 && timeUntilDueMs(checkedMs, hours * hourMs, nowMs) === 0;

/** Runs checks on the leader, one at a time, and takes part in those of other leaders. */
export class ContentCheck {
  /** The last check that this leader has finished. */
  report: CheckReport | undefined;
  /** Why the last check failed, or empty. */
  error = '';
  readonly #options: ContentCheckOptions;
  #running: Promise<void> | undefined;
  /** The backoff of `maybeConfirmCopies`: its failures in a row, and the earliest next attempt. */
  #retry = { failures: 0, atMs: 0 };
  /** A check up to this entry may have read data that a repair has since replaced. */
  #repairIndex = 0;

  constructor(options: ContentCheckOptions) {
    this.#options = options;
    const { raft, calls, hasher, quarantine } = options;
    calls.serve(
      peerCalls.prepareCheck,
      (id, from) => raft.softState.leader === nodeId(from) && hasher.prepare(id),
    );
    calls.serve(peerCalls.collectCheck, async (id) => {
      const result = await hasher.collect(id);
      if (result.content !== undefined) quarantine.recordCheck();
      return result;
    });
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** Starts a check if the last one was `hours` ago. */
  maybeRun(hours: number): void {
    const { quarantine, effects } = this.#options;
    // A new cluster runs its first check after one full interval.
    if (quarantine.checkedMs === 0) quarantine.recordCheck();
    if (!isCheckDue(quarantine.checkedMs, effects.clock.wallMs(), hours)) return;
    quarantine.recordCheck();
    void this.run();
  }

  /** Call it when a member's quarantine ends. Its snapshot can be older than the last check. */
  onRepaired(): void {
    this.#repairIndex = this.#options.raft.commitIndex;
  }

  /**
   * Runs a check, unless all `voters` took part in the last one, after the snapshots up to
   * `copyIndex` and the last repair. A difference has then raised its alarm. Call it while they
   * could take part.
   */
  async maybeConfirmCopies(voters: readonly string[], copyIndex: number): Promise<void> {
    const { raft, effects } = this.#options;
    const isCompared = (): boolean => {
      const { term, index = 0, nodes = [] } = this.report ?? {};
      const hasHash = (name: string) =>
        nodes.some(({ id, digest }) => id === name && digest !== '');
      const isRecent = index > Math.max(copyIndex, this.#repairIndex);
      return term === raft.softState.term && isRecent && voters.every(hasHash);
    };
    const startedMs = effects.clock.monotonicMs();
    if (this.isRunning || startedMs < this.#retry.atMs || isCompared()) return;
    await this.run();
    const endedMs = effects.clock.monotonicMs();
    const failures = isCompared() ? 0 : this.#retry.failures + 1;
    const pauseMs = Math.max(backoffMs(checkRetry, failures), endedMs - startedMs);
    this.#retry = { failures, atMs: endedMs + pauseMs };
  }

  /** Starts a check, or joins the running one. Never rejects. */
  run(): Promise<void> {
    this.#running ??= this.#check().then((error) => {
      if (error !== '') this.#options.log.warn({ reason: error }, 'content check failed');
      this.error = error;
      this.#running = undefined;
    });
    return this.#running;
  }

  /** Returns why the check failed, or ''. */
  async #check(): Promise<string> {
    const { self, raft, driver, members, calls, hasher, policy, quarantine, effects, log } =
      this.#options;
    const { clock, random } = effects;
    const [startedMs, beganMs] = [clock.wallMs(), clock.monotonicMs()];
    const { term } = raft.softState;
    const id = Buffer.from(random.bytes(idBytes)).toString('hex');
    const voters = [...votingNames(raft.membership)];
    const others = members.all.map(({ name }) => name).filter((name) => name !== self);
    const [isPrepared] = await Promise.all([
      hasher.prepare(id),
      ...others.map((name) => calls.tryCall(name, peerCalls.prepareCheck, id, prepareMsMax)),
    ]);
    if (!isPrepared) return 'the local reader did not start';
    const proposal = raft.proposeBarrier(Buffer.from(id, 'hex'));
    driver.drain();
    if (proposal.kind === 'refused') return `the entry was refused: ${proposal.refusal.kind}`;
    const hashes = new Map(
      await Promise.all(
        [self, ...others].map(async (name) => [name, await this.#collect(name, id)] as const),
      ),
    );
    const { witnesses } = this.#options;
    await witnesses.exchange();
    const { index, result, nodes } = compareHashes(self, voters, hashes, proposal.index, (a, b) =>
      witnesses.outnumber(a, b),
    );
    const ownFailure = hashes.get(self)?.reason ?? '';
    if (ownFailure !== '' && result.kind === 'agree') return ownFailure;
    const tookMs = Math.round(clock.monotonicMs() - beganMs);
    log.info({ index, tookMs, result: result.kind }, 'content check finished');
    quarantine.recordCheck();
    this.report = { term, index, startedMs, tookMs, result, nodes };
    if (raft.softState.term !== term) return '';
    const areVotersEqual = voters.every((name) => nodes.find(({ id }) => id === name)?.agrees);
    if (areVotersEqual) witnesses.confirm(index);
    // A voter that did not take part may be the one that differed.
    if (areVotersEqual || result.kind !== 'agree') policy.handleResult('content', result, index);
    return '';
  }

  async #collect(name: string, id: string): Promise<HashResult> {
    const { self, calls, hasher } = this.#options;
    if (name === self) return hasher.collect(id);
    const reply = await calls.tryCall(name, peerCalls.collectCheck, id, hashMsMax);
    if (!reply) return { reason: 'it did not respond' };
    return { ...reply, isDamaged: reply.isDamaged ?? isDamagedFromWords(reply.reason) };
  }
}

/** What the members' hashes at `index` say about each replica. */
const findingsOf = (hashes: ReadonlyMap<string, HashResult>, index: number) => {
  const names = [...hashes.keys()];
  const contentOf = (name: string) => {
    const content = hashes.get(name)?.content;
    return content?.appliedIndex === index ? content : undefined;
  };
  const isUnreadable = (name: string): boolean => hashes.get(name)?.isDamaged === true;
  const damageOf = (name: string) => contentOf(name) && hashes.get(name)?.damagedTables;
  // SQL can leave an index stale on all replicas, so only what another replica lacks is a fault.
  const hasMoreDamage = (name: string, other: string): boolean =>
    damageOf(name)?.some((table) => damageOf(other)?.includes(table) === false) === true;
  const isDamaged = (name: string): boolean =>
    isUnreadable(name) || names.some((other) => hasMoreDamage(name, other));
  const relation = (left: string, right: string): Relation => {
    const [a, b] = [contentOf(left), contentOf(right)];
    if (a !== undefined && b !== undefined) {
      const hasOtherDamage = hasMoreDamage(left, right) || hasMoreDamage(right, left);
      return a.digest === b.digest && !hasOtherDamage ? 'same' : 'different';
    }
    // An unreadable replica differs from a readable one. If all are, none can repair another.
    const isEitherReadable = a !== undefined || b !== undefined;
    return isEitherReadable && [left, right].some(isUnreadable) ? 'different' : 'unknown';
  };
  return { names, contentOf, isUnreadable, damageOf, isDamaged, relation };
};

/** Keeps a majority from replacing another replica with damaged data, and reports that damage. */
const withDamage = (
  self: string,
  majority: ComparisonResult,
  { names, contentOf, damageOf, isDamaged }: ReturnType<typeof findingsOf>,
): ComparisonResult => {
  let result = majority;
  // The only voter is a majority by itself, but not for data that it cannot read.
  if (majority.kind === 'followers-differ' && (isDamaged(self) || contentOf(self) === undefined))
    result = { kind: 'no-majority', nodes: majority.nodes };
  if (majority.kind === 'leader-differs' && majority.nodes.some(isDamaged))
    result = { kind: 'no-majority', nodes: majority.nodes };
  if (result.kind !== 'agree' && result.kind !== 'no-majority') return result;
  const nodes = names.filter((name) => (damageOf(name)?.length ?? 0) > 0).sort();
  const digests = new Set(names.flatMap((name) => contentOf(name)?.digest ?? []));
  return nodes.length > 0 && digests.size === 1 ? { kind: 'index-damaged', nodes } : result;
};

/** Compares the members' hashes at `index`. */
export const compareHashes = (
  self: string,
  voters: readonly string[],
  hashes: ReadonlyMap<string, HashResult>,
  index: number,
  outnumber: Outnumber = () => true,
): Pick<CheckReport, 'index' | 'result' | 'nodes'> => {
  const findings = findingsOf(hashes, index);
  const { names, contentOf, isUnreadable, damageOf, isDamaged, relation } = findings;
  const leaderHash = contentOf(self);
  const intact = (nodes: readonly string[]) => nodes.filter((name) => !isDamaged(name));
  const majority = compareReplicas({
    self,
    voters,
    others: names.filter((name) => name !== self),
    relation,
    // A replica that has found itself damaged is no witness against the others.
    outnumber: (side, others) => outnumber(side, intact(others)),
  });
  const result = withDamage(self, majority, findings);
  const nodes = [...hashes].sort(byName).map(([id, hash]): CheckedNode => {
    const content = contentOf(id);
    const agreesWithoutHash = isUnreadable(id) ? false : undefined;
    const isCompared = content !== undefined && leaderHash !== undefined;
    return {
      id,
      digest: content?.digest ?? '',
      rows: content?.rows ?? 0,
      agrees: isCompared ? relation(self, id) === 'same' : agreesWithoutHash,
      differingTables: isCompared ? tablesThatDiffer(content, leaderHash) : [],
      damagedTables: damageOf(id),
      error: content === undefined ? hash.reason || 'it was at a different log index' : '',
    };
  });
  return { index, result, nodes };
};

const byName = ([left]: readonly [string, unknown], [right]: readonly [string, unknown]): number =>
  left < right ? -1 : 1;

type Tables = Pick<NonNullable<HashResult['content']>, 'tables'>;

const tablesThatDiffer = (follower: Tables, leader: Tables): readonly string[] => {
  const digests = new Map(leader.tables.map(({ name, digest }) => [name, digest]));
  const names = follower.tables.map(({ name }) => name);
  const missing = [...digests.keys()].filter((name) => !names.includes(name));
  const changed = follower.tables.filter(({ name, digest }) => digests.get(name) !== digest);
  return [...changed.map(({ name }) => name), ...missing].slice(0, tablesReportedMax);
};
