// Detects replicas that have diverged. Statement outcomes are compared through heartbeat replies,
// and full content periodically or on request. Raft's safety does not depend on this module: at
// worst it stops reads, transfers leadership or installs the leader's snapshot.

import { Buffer } from 'node:buffer';
import { type Members, votingNames } from '#cluster/membership/members.ts';
import type { AppliedBatch } from '#db/writer/writer.ts';
import { isNodeName, type NodeName } from '#identity/names.ts';
import { timeUntilDueMs } from '#io/clock.ts';
import type { NodeEffects } from '#io/effects.ts';
import type { BackendRefusal, ReportReply } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { Message } from '#raft/message.ts';
import { type Entry, type LogIndex, nodeId } from '#raft/types.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { Consensus } from '#replication/consensus.ts';
import { Alarms } from '#telemetry/alarms.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { CallResponse, Transport } from '#transport/transport.ts';
import { BlockedApply } from './blocked-apply.ts';
import {
  callPeer,
  collectCheck,
  prepareCheck,
  requestDigests,
  requestQuarantine,
  requestReport,
  requestSnapshot,
  serveCall,
} from './calls.ts';
import { Comparison } from './comparison.ts';
import { type CheckReport, checkContent } from './content-check.ts';
import { ContentHasher } from './content-hasher.ts';
import { callTimeoutMs, digestEntriesMax, hashMsMax, tickMs } from './limits.ts';
import { LostHistory } from './lost-history.ts';
import { decodeNote, encodeNote } from './outcome-chain.ts';
import { DivergencePolicy } from './policy.ts';
import { Quarantine } from './quarantine.ts';
import { formatReport } from './report.ts';
import { readEntryDigests, StallDetector } from './stall.ts';

export interface ConsistencyCheckerOptions {
  readonly self: NodeName;
  readonly directory: string;
  /** Hours between content checks; 0 runs them only on request. */
  readonly checkHours: number;
  readonly consensus: Consensus;
  readonly transport: Transport;
  readonly members: Members;
  readonly feed: () => ApplyFeed;
  /** The storage fault that prevents applying entries, or empty. */
  readonly diskError: () => string;
  readonly log: Logger;
  readonly effects: NodeEffects;
  /** Sends a snapshot even if the log would suffice. */
  readonly sendSnapshot: (to: NodeName) => void;
  /** Processes Raft's pending output. */
  readonly drain: () => void;
  /** Called when the node's readiness may have changed. */
  readonly onReadinessChanged: () => void;
}

/** A replica's applied index and its outcome chain there. */
export interface AppliedOutcomes {
  readonly index: number;
  /** The outcome chain, hexadecimal. */
  readonly chain: string;
}

const hourMs = 3_600_000;
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

/** Whether the periodic content check is due. Never, if `hours` is 0. */
export const isCheckDue = (checkedMs: number, nowMs: number, hours: number): boolean =>
  hours > 0 && timeUntilDueMs(checkedMs, hours * hourMs, nowMs) === 0;

/** Runs on every node. The leader compares; followers report and obey quarantine orders. */
export class ConsistencyChecker {
  readonly alarms: Alarms;
  readonly quarantine: Quarantine;
  readonly history: LostHistory;
  /** Entries whose outcomes here differed from their leader's. */
  mismatches = 0;
  readonly #options: ConsistencyCheckerOptions;
  readonly #comparison = new Comparison();
  readonly #hasher: ContentHasher;
  readonly #policy: DivergencePolicy;
  readonly #stall: StallDetector;
  readonly #blockedApply: BlockedApply;
  readonly #timer: NodeJS.Timeout;
  #term = -1;
  /** `canServe` at the last tick. */
  #couldServe = true;
  /** Quarantine orders up to this index are ignored, because that data has been repaired. */
  #repairedThroughIndex = -1;
  #contentReport: CheckReport | undefined;
  #contentError = '';
  #runningCheck: Promise<void> | undefined;

  constructor(options: ConsistencyCheckerOptions) {
    this.#options = options;
    const { self, directory, consensus, transport, effects, drain, log, diskError } = options;
    const { raft } = consensus;
    const wallMs = (): number => effects.clock.wallMs();
    this.alarms = new Alarms(log, wallMs);
    const { alarms } = this;
    this.quarantine = new Quarantine({ directory, ...effects, wallMs, alarms, log });
    const { quarantine } = this;
    const members = (): readonly string[] => this.#memberNames().all;
    this.history = new LostHistory({ self, raft, alarms, members, storedState: quarantine });
    this.#hasher = new ContentHasher(directory, effects.files);
    const comparison = this.#comparison;
    this.#policy = new DivergencePolicy({
      self,
      raft,
      transport,
      comparison,
      quarantine,
      alarms,
      drain,
    });
    const feed = {
      get stalledMs() {
        return options.feed().stalledMs;
      },
      get overdueMs() {
        return options.feed().overdueMs;
      },
      get leaderCpuMs() {
        return options.feed().leaderCpuMs;
      },
      get stuckAt() {
        return options.feed().stuckAt;
      },
    };
    this.#stall = new StallDetector({
      feed,
      log: consensus.log,
      transport,
      quarantine,
      alarms,
      diskError,
    });
    this.#blockedApply = new BlockedApply({
      raft,
      alarms,
      monotonicMs: () => effects.clock.monotonicMs(),
      appliedIndexOf: (name) => comparison.appliedIndexOf(name),
      transferLeadership: (candidates) => this.#policy.transferLeadership(candidates),
      requestSnapshot: (leader, index) => this.#requestSnapshot(leader, index),
    });
    this.#timer = setInterval(() => this.#tick(), tickMs);
  }

  /** Whether this node may serve reads and writes. */
  get canServe(): boolean {
    return !this.refusesReads && !this.#stall.isStalled;
  }

  /** Whether this replica's data is wrong, or will stay out of date until it is replaced. */
  get refusesReads(): boolean {
    return (
      this.quarantine.mark !== undefined ||
      this.history.affectsThisNode ||
      this.#options.feed().blocked !== undefined
    );
  }

  /** Whether a snapshot that ends at `index` should replace the database. */
  wantsSnapshot(index: number): boolean {
    const { blocked } = this.#options.feed();
    return this.quarantine.maySnapshot || (blocked !== undefined && index >= blocked.index);
  }

  /** Called when the writer has declined an entry. */
  onBlocked(): void {
    this.#blockedApply.tick(this.#options.feed().blocked);
    this.#options.onReadinessChanged();
  }

  /** Whether this replica is known to have diverged. */
  get hasDiverged(): boolean {
    return this.quarantine.mark !== undefined || this.#policy.isDivergedLeader;
  }

  /** The reason to refuse proposals, if there is one. */
  get writeRefusal(): BackendRefusal | undefined {
    if (this.hasDiverged || this.#options.feed().blocked !== undefined) {
      return refused('not_ready', 'this replica differs from the others; try again');
    }
    if (this.#stall.isStalled) {
      return refused('not_ready', 'the database is stalled on an earlier write; try again later');
    }
    return undefined;
  }

  get outcomes(): AppliedOutcomes {
    return this.#comparison.own.last ?? { index: 0, chain: '' };
  }

  /** Called when a writer has started, possibly on a different database. */
  onWriterStarted(index: number, chain: string): void {
    if (this.quarantine.mark !== undefined)
      this.#repairedThroughIndex = Math.max(index, this.outcomes.index);
    this.#comparison.own.clear();
    this.#comparison.own.add({ index, chain });
    this.quarantine.onWriterStarted();
    // A prepared check cannot finish if its entry is in the snapshot or already applied.
    this.#hasher.close();
  }

  /** Records the outcomes of an applied batch. */
  applied({ appliedIndex, outcomeChain, marks, replaced, mismatches }: AppliedBatch): void {
    // Keep serving, because the leader may be the faulty node. The outcome chains differ from here
    // on, so the majority decides after the next heartbeats.
    if (mismatches.length > 0 && !this.hasDiverged) {
      this.#options.log.error(
        { index: mismatches[0] },
        'an entry had a different outcome here than on its leader',
      );
    }
    this.mismatches += mismatches.length;
    if (replaced) this.quarantine.onGenerationChanged();
    const { own } = this.#comparison;
    for (const { index, chain } of marks) own.add({ index, chain: hex(chain) });
    own.add({ index: appliedIndex, chain: hex(outcomeChain) });
  }

  /** Whether apply must pause after this entry for a content check. */
  pausesAfter({ kind, data }: Entry): boolean {
    return kind === 'barrier' && this.#hasher.isAwaited(data);
  }

  /** Called when apply has paused at the entry of a content check. */
  onApplyPaused(index: LogIndex, resume: () => void): void {
    this.#hasher.begin(index, resume);
  }

  /** Sends Raft messages, adding this replica's outcome note to heartbeat replies. */
  send(messages: readonly Message[]): void {
    this.#options.transport.send(messages.map((message) => this.#withNote(message)));
  }

  /** Collects the outcome notes from incoming Raft messages. */
  onMessages(messages: readonly Message[]): void {
    const { softState } = this.#options.consensus.raft;
    if (softState.role !== 'leader') return;
    for (const message of messages) {
      if (message.kind !== 'heartbeat-reply' || message.note === undefined) continue;
      const note = message.term === softState.term ? decodeNote(message.note) : undefined;
      if (note !== undefined) this.#comparison.record(message.from, note);
    }
  }

  /** Serves a peer call. Returns false if the method belongs to another module. */
  handleCall(
    from: NodeName,
    method: number,
    payload: Buffer,
    reply: (response: CallResponse) => void,
  ): boolean {
    const { consensus } = this.#options;
    const { softState } = consensus.raft;
    const isLeader = softState.role === 'leader';
    const isFromLeader = softState.leader === nodeId(from);
    const done = (isDone: boolean) => Promise.resolve({ done: isDone });
    return (
      serveCall(prepareCheck, method, payload, reply, async ({ id }) => ({
        done: isFromLeader && (await this.#hasher.prepare(id)),
      })) ||
      serveCall(collectCheck, method, payload, reply, ({ id }) => this.#collectHash(id)) ||
      serveCall(requestQuarantine, method, payload, reply, ({ reason, index }) => {
        const isNew = index > this.#repairedThroughIndex && !this.history.affectsThisNode;
        if (isFromLeader && isNew) this.#beginQuarantine(reason, index);
        return done(isFromLeader);
      }) ||
      serveCall(requestSnapshot, method, payload, reply, ({ index }) => {
        const canSend = isLeader && this.canServe && this.outcomes.index >= index;
        if (canSend) this.#options.sendSnapshot(from);
        return done(canSend);
      }) ||
      serveCall(requestReport, method, payload, reply, async ({ check, waitMs }) => ({
        report: isLeader ? await this.#createReport(check, waitMs) : '',
      })) ||
      serveCall(requestDigests, method, payload, reply, async ({ from: first, through }) => ({
        entries:
          isLeader && through - first < digestEntriesMax
            ? await readEntryDigests(consensus.log, first, through, this.quarantine.suspectIndex)
            : [],
        appliedIndex: this.outcomes.index,
      }))
    );
  }

  /** The report for `/consistency`. With `check`, waits up to `waitMs` for a new content check. */
  async report(check: boolean, waitMs: number): Promise<ReportReply> {
    const { consensus, transport } = this.#options;
    const { role, leader } = consensus.raft.softState;
    if (role === 'leader') {
      return { kind: 'report', report: await this.#createReport(check, waitMs) };
    }
    if (leader === undefined || !isNodeName(leader)) {
      return refused('no_leader', 'there is no leader');
    }
    const deadlineMs = waitMs + callTimeoutMs;
    const response = await callPeer(
      transport,
      leader,
      requestReport,
      { check, waitMs },
      deadlineMs,
    );
    if (response === undefined || response.report === '') {
      return refused('unreachable', `the leader ${leader} did not respond`);
    }
    return { kind: 'report', report: response.report };
  }

  /**
   * Steps down, if another voter can lead, after the leader has found its database damaged.
   *
   * @param recipient the follower whose snapshot revealed the damage, or empty
   */
  onDatabaseDamaged(recipient: string): void {
    this.#policy.stepDownIfPossible(this.#memberNames().voters, recipient, this.outcomes.index);
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#hasher.close();
  }

  #withNote(message: Message): Message {
    if (message.kind !== 'heartbeat-reply') return message;
    const { own } = this.#comparison;
    const note = encodeNote({
      appliedIndex: own.last?.index ?? 0,
      marks: own.reported,
      quarantined: this.quarantine.mark !== undefined,
    });
    return { ...message, note };
  }

  #beginQuarantine(reason: string, index: number): void {
    this.quarantine.begin(reason, index);
    this.#options.onReadinessChanged();
  }

  async #collectHash(id: string) {
    const result = await this.#hasher.collect(id);
    if (result.content !== undefined) this.quarantine.recordCheck();
    return result;
  }

  #tick(): void {
    const { consensus, effects } = this.#options;
    const { role, term, leader } = consensus.raft.softState;
    if (term !== this.#term) this.#comparison.clearFollowers();
    this.#term = term;
    const isLeader = role === 'leader';
    this.#stall.tick(isLeader ? undefined : leader);
    this.quarantine.saveMark();
    this.history.tick();
    this.#blockedApply.tick(this.#options.feed().blocked);
    if (isLeader) this.#tickAsLeader();
    else {
      this.#policy.tickAsFollower();
      this.#contentReport = undefined;
      if (leader !== undefined && isNodeName(leader) && !this.history.affectsThisNode) {
        if (
          this.quarantine.shouldRequestSnapshot(effects.clock.monotonicMs(), this.outcomes.index)
        ) {
          this.#requestSnapshot(leader, 0);
        }
      }
    }
    if (this.canServe === this.#couldServe) return;
    this.#couldServe = this.canServe;
    this.#options.onReadinessChanged();
  }

  #requestSnapshot(leader: string, index: number): void {
    if (!isNodeName(leader)) return;
    void callPeer(this.#options.transport, leader, requestSnapshot, { index }, callTimeoutMs);
  }

  #tickAsLeader(): void {
    const { consensus, self } = this.#options;
    const { stuckThrough } = this.#stall;
    const { all, voters } = this.#memberNames();
    if (this.quarantine.mark !== undefined) {
      this.#policy.transferLeadership(voters);
    } else if (stuckThrough !== undefined) {
      const isPastStall = (name: string) => this.#comparison.appliedIndexOf(name) >= stuckThrough;
      this.#policy.transferLeadership(voters.filter(isPastStall));
    } else if (this.#options.feed().blocked === undefined) {
      const result = this.#comparison.result(self, voters, all);
      this.#policy.tick(result, consensus.raft.commitIndex);
      this.#maybeCheck();
    }
  }

  #memberNames(): { readonly all: readonly string[]; readonly voters: readonly string[] } {
    const { consensus, members } = this.#options;
    const all = members.all.map(({ name }) => name);
    return { all, voters: [...votingNames(consensus.raft.membership)] };
  }

  #maybeCheck(): void {
    const { checkHours, effects } = this.#options;
    // A new cluster runs its first check after one full interval.
    if (this.quarantine.checkedMs === 0) this.quarantine.recordCheck();
    if (isCheckDue(this.quarantine.checkedMs, effects.clock.wallMs(), checkHours)) {
      this.quarantine.recordCheck();
      void this.#check();
    }
  }

  /** Starts a content check, or joins the running one. */
  #check(): Promise<void> {
    this.#runningCheck ??= this.#runCheck().finally(() => {
      this.#runningCheck = undefined;
    });
    return this.#runningCheck;
  }

  async #runCheck(): Promise<void> {
    const { self, consensus, transport, effects, drain, log } = this.#options;
    const { raft } = consensus;
    const { term } = raft.softState;
    const check = await checkContent({
      self,
      raft,
      transport,
      drain,
      random: effects.random,
      hasher: this.#hasher,
      members: () => this.#memberNames(),
      wallMs: () => effects.clock.wallMs(),
    });
    this.#contentError = check.kind === 'failed' ? check.reason : '';
    if (check.kind === 'failed') {
      log.warn({ reason: check.reason }, 'content check failed');
      return;
    }
    const { index, tookMs, result } = check.report;
    log.info({ index, tookMs, result: result.kind }, 'content check finished');
    this.quarantine.recordCheck();
    this.#contentReport = check.report;
    if (raft.softState.term === term) this.#policy.handleResult('content', result, index);
  }

  async #createReport(check: boolean, waitMs: number): Promise<string> {
    const { self, consensus } = this.#options;
    if (check) {
      let timer: NodeJS.Timeout | undefined;
      const timeout = new Promise((resolve) => {
        timer = setTimeout(resolve, Math.min(waitMs, hashMsMax));
      });
      await Promise.race([this.#check(), timeout]);
      clearTimeout(timer);
    }
    const { all, voters } = this.#memberNames();
    return formatReport({
      leader: self,
      term: consensus.raft.softState.term,
      outcomes: this.#comparison.result(self, voters, all),
      compared: all.map((name) => this.#comparison.describe(self, name)),
      content: this.#contentReport,
      contentError: this.#contentError,
      running: this.#runningCheck !== undefined,
    });
  }
}
