// A content check. Every member hashes all user data at the same log index, marked by a barrier
// entry with the check's id. Members that are down or too far behind are reported as unknown.
import type { Members } from '#cluster/membership/members.ts';
import { votingNames } from '#cluster/membership/members.ts';
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import { indicatesCorruption } from '#db/sqlite/damage.ts';
import { timeUntilDueMs } from '#io/clock.ts';
import type { NodeEffects } from '#io/effects.ts';
import type { Raft } from '#raft/raft.ts';
import { nodeId } from '#raft/types.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import type { Logger } from '#telemetry/logger.ts';
import { type ComparisonResult, compareReplicas } from './comparison.ts';
import type { ContentHasher, HashResult } from './content-hasher.ts';
import { hashMsMax, prepareMsMax, tablesReportedMax } from './limits.ts';
import type { DivergencePolicy } from './policy.ts';
import type { Quarantine } from './quarantine.ts';

export interface ContentCheckOptions {
  readonly self: string;
  readonly raft: Pick<Raft, 'proposeBarrier' | 'softState' | 'membership'>;
  readonly driver: Pick<RaftDriver, 'drain'>;
  readonly members: Pick<Members, 'all'>;
  readonly calls: PeerCalls;
  readonly hasher: ContentHasher;
  readonly policy: DivergencePolicy;
  /** Stores the time of the last check. */
  readonly quarantine: Quarantine;
  /** Of this node, or on the leader of any member, as far as heartbeats show. */
  readonly isUnverified: (name: string) => boolean;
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
  /** False if it had no vote of its own. */
  readonly verified: boolean;
  /** Tables that differ from the leader's. */
  readonly differingTables: readonly string[];
  /** Why the node has no result. */
  readonly error: string;
}

/** The result of a content check. */
export interface CheckReport {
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

  constructor(options: ContentCheckOptions) {
    this.#options = options;
    const { self, raft, calls, hasher, quarantine, isUnverified } = options;
    calls.serve(
      peerCalls.prepareCheck,
      (id, from) => raft.softState.leader === nodeId(from) && hasher.prepare(id),
    );
    calls.serve(peerCalls.collectCheck, async (id) => {
      const result = await hasher.collect(id);
      if (result.content === undefined) return result;
      quarantine.recordCheck();
      if (!isUnverified(self)) return result;
      return { unverifiedContent: result.content, reason: 'its data is unverified' };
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
    const { index, result, nodes } = compareHashes(self, voters, hashes, proposal.index);
    const ownFailure = hashes.get(self)?.reason ?? '';
    if (ownFailure !== '' && result.kind === 'agree') return ownFailure;
    const tookMs = Math.round(clock.monotonicMs() - beganMs);
    log.info({ index, tookMs, result: result.kind }, 'content check finished');
    quarantine.recordCheck();
    this.report = { index, startedMs, tookMs, result, nodes };
    if (raft.softState.term === term) policy.handleResult('content', result, index);
    return '';
  }

  async #collect(name: string, id: string): Promise<HashResult> {
    const { self, calls, hasher, isUnverified } = this.#options;
    if (name === self) return { ...(await hasher.collect(id)), verified: !isUnverified(self) };
    const reply = await calls.tryCall(name, peerCalls.collectCheck, id, hashMsMax);
    if (reply?.unverifiedContent !== undefined)
      return { content: reply.unverifiedContent, reason: '', verified: false };
    return { ...(reply ?? { reason: 'it did not respond' }), verified: !isUnverified(name) };
  }
}

/** Compares the members' hashes at `index`. */
export const compareHashes = (
  self: string,
  voters: readonly string[],
  hashes: ReadonlyMap<string, HashResult>,
  index: number,
): Pick<CheckReport, 'index' | 'result' | 'nodes'> => {
  const contentOf = (name: string) => {
    const content = hashes.get(name)?.content;
    return content?.appliedIndex === index ? content : undefined;
  };
  const leaderHash = contentOf(self);
  // A damaged replica differs from any readable one. If all are damaged, none can repair another.
  const isDamaged = (name: string): boolean => indicatesCorruption(hashes.get(name)?.reason ?? '');
  const comparison = compareReplicas({
    self,
    voters,
    others: [...hashes.keys()].filter((name) => name !== self),
    unverified: [...hashes.keys()].filter((name) => hashes.get(name)?.verified === false),
    relation: (left, right) => {
      const [a, b] = [contentOf(left), contentOf(right)];
      if (a !== undefined && b !== undefined) return a.digest === b.digest ? 'same' : 'different';
      const isEitherIntact = a !== undefined || b !== undefined;
      return isEitherIntact && (isDamaged(left) || isDamaged(right)) ? 'different' : 'unknown';
    },
  });
  // The only voter is a majority by itself, but not for data that it cannot read.
  const isLeaderUnreadable = leaderHash === undefined && comparison.kind === 'followers-differ';
  const result: ComparisonResult = isLeaderUnreadable
    ? { kind: 'no-majority', nodes: comparison.nodes }
    : comparison;
  const nodes = [...hashes].sort(byName).map(([id, hash]): CheckedNode => {
    const content = contentOf(id);
    const agreesWithoutHash = isDamaged(id) ? false : undefined;
    const isCompared = content !== undefined && leaderHash !== undefined;
    return {
      id,
      digest: content?.digest ?? '',
      rows: content?.rows ?? 0,
      agrees: isCompared ? content.digest === leaderHash.digest : agreesWithoutHash,
      verified: hash.verified ?? true,
      differingTables: isCompared ? tablesThatDiffer(content, leaderHash) : [],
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
