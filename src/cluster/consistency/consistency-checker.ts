// Decides whether this replica's data can be trusted. Statement outcomes are compared through
// heartbeat replies, and full content periodically or on request. Raft's safety does not depend on
// this module: at worst it stops reads, lowers a rank or asks for the leader's snapshot.

import { Buffer } from 'node:buffer';
import { CodedError, conditionOf } from '#base/errors.ts';
import type { NodeName } from '#base/identity/names.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import { withTimeout } from '#base/io/timers.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Ranking } from '#cluster/leadership/ranking.ts';
import { type Members, votingNames } from '#cluster/membership/members.ts';
import { type PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import type { OpenWriter } from '#db/workers/writer/writer-main.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import type { AppliedBatch } from '#db/writer/writer.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { Message } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import { nodeId } from '#raft/types.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import type { DurableLog } from '#replication/raft-log/durable-log.ts';
import type { Transport } from '#replication/transport/transport.ts';
import type { WriterActivity } from '#replication/writer-activity.ts';
import { BlockedApply } from './blocked-apply.ts';
import { Comparison, type ComparisonResult } from './comparison.ts';
import { ContentCheck } from './content-check.ts';
import { ContentHasher } from './content-hasher.ts';
import { callTimeoutMs, hashMsMax } from './limits.ts';
import { LostHistory } from './lost-history.ts';
import { type ChainMark, decodeNote, encodeNote } from './outcome-chain.ts';
import { DivergencePolicy } from './policy.ts';
import { Quarantine } from './quarantine.ts';
import { formatReport } from './report.ts';
import { StallDetector } from './stall.ts';
import { Witnesses } from './witnesses.ts';

export interface ConsistencyCheckerOptions {
  readonly self: NodeName;
  readonly directory: string;
  /** Hours between content checks; 0 runs them only on request. */
  readonly checkHours: number;
  /** Writes wait for the cluster's first backup, which a content check would slow down. */
  readonly isStarting: () => boolean;
  readonly raft: Raft;
  readonly raftLog: DurableLog;
  readonly driver: RaftDriver;
  readonly feed: ApplyFeed;
  readonly writer: WriterActivity;
  readonly members: Members;
  readonly transport: Pick<Transport, 'isUp'>;
  readonly calls: PeerCalls;
  readonly ranking: Ranking;
  readonly supervisor: Pick<WriterSupervisor, 'current'>;
  /** The storage fault that prevents applying entries, or empty. */
  readonly diskError: () => CodedError | undefined;
  readonly alarms: Alarms;
  readonly effects: NodeEffects;
  readonly log: Logger;
}

/** A node that is further behind might not reach the entry of a check in time. */
const checkLagEntriesMax = 1024;

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

/** Runs on every node. The leader compares; followers report and obey quarantine orders. */
export class ConsistencyChecker {
  readonly quarantine: Quarantine;
  readonly witnesses: Witnesses;
  /** Entries whose outcomes here differed from their leader's. */
  mismatches = 0;
  readonly #options: ConsistencyCheckerOptions;
  readonly #comparison = new Comparison();
  readonly #history: LostHistory;
  readonly #policy: DivergencePolicy;
  readonly #stall: StallDetector;
  readonly #blockedApply: BlockedApply;
  readonly #hasher: ContentHasher;
  readonly #contentCheck: ContentCheck;
  /** Quarantine orders up to this index are ignored, because that data has been repaired. */
  #repairedThroughIndex = -1;
  /** What the last note since the last tick has reported. */
  #notedState = '';

  constructor(options: ConsistencyCheckerOptions) {
    const { self, directory, raft, raftLog, driver, feed, members, calls } = options;
    const { transport, ranking, diskError, alarms, effects, log } = options;
    const comparison = this.#comparison;
    const { files, random, clock } = effects;
    const wallMs = (): number => clock.wallMs();
    const quarantine = new Quarantine({
      directory,
      files,
      random,
      wallMs,
      alarms,
      log,
    });
    const hasher = new ContentHasher(directory, files, feed);
    const witnesses = new Witnesses({
      self,
      directory,
      raft,
      members,
      transport,
      calls,
      effects,
      log,
    });
    const policy = new DivergencePolicy({
      self,
      ranking,
      calls,
      comparison,
      quarantine,
      witnesses,
      alarms,
    });
    this.#options = options;
    this.witnesses = witnesses;
    this.quarantine = quarantine;
    this.#policy = policy;
    this.#hasher = hasher;
    this.#history = new LostHistory({ self, raft, alarms, storedState: quarantine });
    this.#stall = new StallDetector({
      raft,
      feed,
      writer: options.writer,
      log: raftLog,
      calls,
      quarantine,
      alarms,
      diskError,
    });
    this.#contentCheck = new ContentCheck({
      self,
      raft,
      driver,
      members,
      calls,
      hasher,
      policy,
      witnesses,
      quarantine,
      effects,
      log,
    });
    this.#blockedApply = new BlockedApply({
      raft,
      alarms,
      monotonicMs: () => clock.monotonicMs(),
      requestSnapshot: (leader, index) => this.#requestSnapshot(leader, index),
    });

    feed.on('opened', (database) => this.#onOpened(database));
    feed.on('applied', (batch) => this.#onApplied(batch));
    feed.on('blocked', () => this.#blockedApply.tick(feed.blocked));
    feed.on('lost', (failure) => {
      // The write that found the damage is not in the log, so no entry will stall on it.
      if (conditionOf(failure) === 'damage') this.onDatabaseDamaged('');
    });
    driver.addAnnotator((message) => this.#withNote(message));
    driver.on('received', (messages) => this.#collectNotes(messages));
    driver.on('role', () => comparison.clearFollowers());
    driver.on('alarm', (alarm) => {
      if (!this.#history.onAlarm(alarm)) log.error({ alarm }, 'alarm');
    });
    calls.serve(peerCalls.requestQuarantine, ({ reason, index }, from) => {
      if (raft.softState.leader !== nodeId(from)) return false;
      if (index > this.#repairedThroughIndex && !this.hasLostHistory)
        quarantine.begin(reason, index);
      return true;
    });
    calls.serve(peerCalls.requestReport, ({ check, waitMs }) => this.#createReport(check, waitMs));
  }

  /** Whether this node may serve reads and writes. */
  get canServe(): boolean {
    return !this.refusesReads && !this.#stall.isStalled;
  }

  /** Whether a committed entry cannot be applied; see stall.ts. */
  get isStalled(): boolean {
    return this.#stall.isStalled;
  }

  /**
   * On a leader: whether the entry that has stalled is itself at fault. This node's disk works and
   * no voter has got further, so there is no newer data to wait for.
   */
  get isStalledForGood(): boolean {
    const { feed, diskError } = this.#options;
    if (!this.#stall.isStalled || diskError() !== undefined) return false;
    return this.#voters.every((name) => (this.appliedIndexOf(name) ?? 0) <= feed.appliedIndex);
  }

  /** On the leader: the last entry that a follower has applied, if it has reported one. */
  appliedIndexOf(name: string): number | undefined {
    return this.#comparison.appliedIndexOf(name) || undefined;
  }

  /** Whether this replica's data is wrong, or will stay out of date until it is replaced. */
  get refusesReads(): boolean {
    const { blocked } = this.#options.feed;
    return this.quarantine.mark !== undefined || this.hasLostHistory || blocked !== undefined;
  }

  /** Whether this replica is known to have diverged. */
  get hasDiverged(): boolean {
    return this.quarantine.mark !== undefined;
  }

  /** On the leader: whether the state of its data allows this voter to succeed it. */
  mayLead(name: string): boolean {
    const blockedIndex = this.#options.feed.blocked?.index ?? 0;
    if (this.#comparison.appliedIndexOf(name) < blockedIndex) return false;
    return this.#policy.mayLead(name);
  }

  /** See lost-history.ts. */
  get hasLostHistory(): boolean {
    return this.#history.affectsThisNode;
  }

  /** The reason to refuse proposals, if there is one. */
  get writeRefusal(): BackendRefusal | undefined {
    if (this.hasDiverged || this.#options.feed.blocked !== undefined) {
      return refused('not_ready', 'this replica differs from the others; try again');
    }
    if (this.#stall.isStalled) {
      return refused('not_ready', 'the database is stalled on an earlier write; try again later');
    }
    return undefined;
  }

  /** The applied index, and the outcome chain there. */
  get outcomes(): ChainMark {
    return this.#comparison.own.last ?? { index: 0, chain: '' };
  }

  /** Whether a snapshot that ends at `index` should replace the database. */
  wantsSnapshot(index: number): boolean {
    const { blocked } = this.#options.feed;
    return this.quarantine.maySnapshot || (blocked !== undefined && index >= blocked.index);
  }

  /** Called at both ends, before the transfer of a snapshot that ends at `index`. */
  onSnapshotOffered(from: string, to: string, index: number): void {
    this.witnesses.recordCopy(from, to, index);
    // The leader may not have heard of the quarantine yet.
    if (this.quarantine.mark !== undefined)
      this.witnesses.recordDiverged(this.#options.self, this.outcomes.index);
  }

  /** Called before a snapshot that ends at `index` replaces the database. */
  onSnapshotAccepted(index: number): void {
    this.quarantine.onSnapshotAccepted(index);
  }

  /**
   * Steps down, if another voter can lead, after the leader has found its database damaged.
   *
   * @param recipient the follower whose snapshot revealed the damage, or empty
   */
  onDatabaseDamaged(recipient: string): void {
    this.#policy.onLeaderDamaged(this.#voters, recipient, this.outcomes.index);
  }

  /**
   * The body of `/consistency`. With `check`, waits up to `waitMs` for a new content check.
   * @throws CodedError `no_leader`, `not_leader`, `unreachable`
   */
  report(check: boolean, waitMs: number): Promise<string> {
    const { raft, calls } = this.#options;
    const { role, leader } = raft.softState;
    if (role === 'leader') return this.#createReport(check, waitMs);
    return calls.call(leader, peerCalls.requestReport, { check, waitMs }, waitMs + callTimeoutMs);
  }

  /** Call it every `tickMs`. */
  tick(): void {
    this.#notedState = '';
    const { raft, feed, effects } = this.#options;
    const { role, leader } = raft.softState;
    this.#stall.tick(role === 'leader' ? undefined : leader);
    this.quarantine.saveMark();
    this.witnesses.tick();
    this.#history.tick();
    this.#blockedApply.tick(feed.blocked);
    if (role === 'leader') {
      this.#tickAsLeader();
      return;
    }
    this.#policy.tickAsFollower();
    this.#contentCheck.report = undefined;
    if (leader === undefined || this.hasLostHistory) return;
    if (this.quarantine.shouldRequestSnapshot(effects.clock.monotonicMs(), this.outcomes.index)) {
      this.#requestSnapshot(leader, 0);
    }
  }

  stop(): void {
    this.#hasher.close();
  }

  #tickAsLeader(): void {
    const { raft, feed, checkHours } = this.#options;
    this.#policy.showContentFinding();
    if (this.hasDiverged || this.#stall.isStalled || feed.blocked !== undefined) return;
    this.#policy.tick(this.#compareOutcomes(), raft.commitIndex);
    this.#contentCheck.maybeRun(checkHours);
    this.#maybeConfirmCopies();
  }

  /** Has the voters compared after a snapshot, once all of them can take part. */
  #maybeConfirmCopies(): void {
    const { self, raft, transport } = this.#options;
    const voters = this.#voters;
    const copyIndex = this.witnesses.unconfirmedIndex(voters);
    if (copyIndex === undefined || this.hasDiverged || this.#options.isStarting()) return;
    const index = Math.max(copyIndex, raft.commitIndex - checkLagEntriesMax);
    const isReady = (name: string): boolean =>
      name === self
        ? this.outcomes.index >= index
        : transport.isUp(name) &&
          !this.#comparison.isQuarantined(name) &&
          this.#comparison.appliedIndexOf(name) >= index;
    if (voters.every(isReady)) void this.#contentCheck.maybeConfirmCopies(voters, copyIndex);
  }

  #onOpened({ appliedIndex: index, outcomeChain: chain }: OpenWriter): void {
    if (this.quarantine.mark !== undefined)
      this.#repairedThroughIndex = Math.max(index, this.outcomes.index);
    this.#comparison.own.clear();
    this.#comparison.own.add({ index, chain });
    this.quarantine.onWriterStarted();
    // A prepared check cannot finish if its entry is in the snapshot or already applied.
    this.#hasher.close();
  }

  #onApplied(batch: AppliedBatch): void {
    const { appliedIndex, outcomeChain, marks, replaced, mismatches } = batch;
    // Keep serving, because the leader may be the faulty node. The outcome chains differ from here
    // on, so the majority decides after the next heartbeats.
    if (mismatches.length > 0 && !this.hasDiverged) {
      const message = 'an entry had a different outcome here than on its leader';
      this.#options.log.error({ index: mismatches[0] }, message);
    }
    this.mismatches += mismatches.length;
    if (replaced) this.quarantine.onGenerationChanged();
    const { own } = this.#comparison;
    for (const { index, chain } of marks) own.add({ index, chain: hex(chain) });
    own.add({ index: appliedIndex, chain: hex(outcomeChain) });
  }

  /** Adds this replica's outcome note to a heartbeat reply, if it is new or a tick has passed. */
  #withNote(message: Message): Message {
    if (message.kind !== 'heartbeat-reply') return message;
    const appliedIndex = this.outcomes.index;
    const quarantined = this.quarantine.mark !== undefined;
    const state = `${message.term} ${appliedIndex} ${quarantined}`;
    if (state === this.#notedState) return message;
    this.#notedState = state;
    const marks = this.#comparison.own.reported;
    return { ...message, note: encodeNote({ appliedIndex, marks, quarantined }) };
  }

  #collectNotes(messages: readonly Message[]): void {
    const { role, term } = this.#options.raft.softState;
    if (role !== 'leader') return;
    for (const message of messages) {
      if (message.kind !== 'heartbeat-reply' || message.note === undefined) continue;
      const note = message.term === term ? decodeNote(message.note) : undefined;
      if (note === undefined) continue;
      const wasQuarantined = this.#comparison.isQuarantined(message.from);
      if (note.quarantined && !wasQuarantined)
        this.witnesses.recordDiverged(message.from, this.#options.raft.commitIndex);
      if (wasQuarantined && !note.quarantined) this.#contentCheck.onRepaired();
      this.#comparison.record(message.from, note);
    }
  }

  #requestSnapshot(leader: string, index: number): void {
    void this.#options.calls.tryCall(leader, peerCalls.requestSnapshot, index, callTimeoutMs);
  }

  get #voters(): readonly string[] {
    return [...votingNames(this.#options.raft.membership)];
  }

  #compareOutcomes(): ComparisonResult {
    const { self, members } = this.#options;
    const names = members.all.map(({ name }) => name);
    return this.#comparison.result(self, this.#voters, names, (side, others) =>
      this.witnesses.outnumber(side, others),
    );
  }

  async #createReport(check: boolean, waitMs: number): Promise<string> {
    const { self, raft, members } = this.#options;
    if (raft.softState.role !== 'leader')
      throw new CodedError('not_leader', `${self} is no longer the leader`);
    if (check) await withTimeout(this.#contentCheck.run(), Math.min(waitMs, hashMsMax), undefined);
    return formatReport({
      leader: self,
      term: raft.softState.term,
      outcomes: this.#compareOutcomes(),
      compared: members.all.map(({ name }) => this.#comparison.describe(self, name)),
      contentCheck: this.#contentCheck,
    });
  }
}
