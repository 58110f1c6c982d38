// Detects replicas that have diverged. Statement outcomes are compared through heartbeat replies,
// and full content periodically or on request. This module connects the directory's parts to the
// node. Raft's safety does not depend on it: at worst it stops reads, transfers leadership or
// installs the leader's snapshot.

import { Buffer } from 'node:buffer';
import { type Members, votingNames } from '#cluster/membership/members.ts';
import type { AppliedBatch } from '#db/writer/writer.ts';
import { isNodeName, type NodeName } from '#identity/names.ts';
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
import { Policy } from './policy.ts';
import { Quarantine } from './quarantine.ts';
import { reportText } from './report.ts';
import { digestsOf, Stall } from './stall.ts';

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
  readonly changed: () => void;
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
export const checkIsDue = (checkedMs: number, nowMs: number, hours: number): boolean =>
  hours > 0 && nowMs - checkedMs >= hours * hourMs;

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
  readonly #policy: Policy;
  readonly #stall: Stall;
  readonly #timer: NodeJS.Timeout;
  #term = -1;
  #isUnfit = false;
  /** Orders up to this index concern data that was since repaired, and are ignored. */
  #knownWrong = -1;
  #content: CheckReport | undefined;
  #contentError = '';
  #checking: Promise<void> | undefined;

  constructor(options: ConsistencyCheckerOptions) {
    this.#options = options;
    const { self, directory, consensus, transport, effects, drain, log, diskError } = options;
    const { raft } = consensus;
    const wallMs = (): number => effects.clock.wallMs();
    this.alarms = new Alarms(log, wallMs);
    const { alarms } = this;
    this.quarantine = new Quarantine({ directory, ...effects, wallMs, alarms, log });
    const { quarantine } = this;
    const members = (): readonly string[] => this.#names().all;
    this.history = new LostHistory({ self, raft, alarms, members, memory: quarantine });
    this.#hasher = new ContentHasher(directory, effects.files);
    const comparison = this.#comparison;
    this.#policy = new Policy({ self, raft, transport, comparison, quarantine, alarms, drain });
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
    this.#stall = new Stall({ feed, log: consensus.log, transport, quarantine, alarms, diskError });
    this.#timer = setInterval(() => this.#tick(), tickMs);
  }

  /** Whether this node may serve reads and writes. */
  get isFit(): boolean {
    return this.quarantine.mark === undefined && !this.#stall.isStalled && !this.history.isHere;
  }

  /** Whether this replica is known to have diverged. */
  get differs(): boolean {
    return this.quarantine.mark !== undefined || this.#policy.differsItself;
  }

  /** The reason to refuse proposals, if there is one. */
  get closed(): BackendRefusal | undefined {
    if (this.differs) {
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
  started(index: number, chain: string): void {
    if (this.quarantine.mark !== undefined) this.#knownWrong = Math.max(index, this.outcomes.index);
    this.#comparison.own.forget();
    this.#comparison.own.add({ index, chain });
    this.quarantine.replaced();
    // The check's entry may be in the snapshot or already applied, so apply would never pause
    // there.
    this.#hasher.close();
  }

  /** Records the outcomes of an applied batch. */
  applied({ appliedIndex, outcomeChain, marks, replaced, mismatches }: AppliedBatch): void {
    // Keep serving, because the leader may be the faulty node. The outcome chains differ from here
    // on, so the majority decides after the next heartbeats.
    if (mismatches.length > 0 && !this.differs) {
      this.#options.log.error(
        { index: mismatches[0] },
        'an entry had a different outcome here than on its leader',
      );
    }
    this.mismatches += mismatches.length;
    if (replaced) this.quarantine.moved();
    const { own } = this.#comparison;
    for (const { index, chain } of marks) own.add({ index, chain: hex(chain) });
    own.add({ index: appliedIndex, chain: hex(outcomeChain) });
  }

  /** Whether apply must pause after this entry for a content check. */
  pausesAfter({ kind, data }: Entry): boolean {
    return kind === 'barrier' && this.#hasher.isAwaited(data);
  }

  /** Called when apply has paused at the entry of a content check. */
  paused(index: LogIndex, resume: () => void): void {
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
    const leads = softState.role === 'leader';
    const isFromLeader = softState.leader === nodeId(from);
    const done = (isDone: boolean) => Promise.resolve({ done: isDone });
    return (
      serveCall(prepareCheck, method, payload, reply, async ({ id }) => ({
        done: isFromLeader && (await this.#hasher.prepare(id)),
      })) ||
      serveCall(collectCheck, method, payload, reply, ({ id }) => this.#collected(id)) ||
      serveCall(requestQuarantine, method, payload, reply, ({ reason, index }) => {
        const isNew = index > this.#knownWrong && !this.history.isHere;
        if (isFromLeader && isNew) this.#beginQuarantine(reason, index);
        return done(isFromLeader);
      }) ||
      serveCall(requestSnapshot, method, payload, reply, () => {
        const canSend = leads && this.isFit;
        if (canSend) this.#options.sendSnapshot(from);
        return done(canSend);
      }) ||
      serveCall(requestReport, method, payload, reply, async ({ check, waitMs }) => ({
        report: leads ? await this.#ownReport(check, waitMs) : '',
      })) ||
      serveCall(requestDigests, method, payload, reply, async ({ from: first, through }) => ({
        entries:
          leads && through - first < digestEntriesMax
            ? await digestsOf(consensus.log, first, through, this.quarantine.suspectIndex)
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
      return { kind: 'report', report: await this.#ownReport(check, waitMs) };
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

  /** Called when the leader finds its database damaged. It steps down if another voter can lead. */
  damaged(recipient: string): void {
    this.#policy.stepDownIfPossible(this.#names().voters, recipient, this.outcomes.index);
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
    this.#options.changed();
  }

  async #collected(id: string) {
    const part = await this.#hasher.collect(id);
    if (part.content !== undefined) this.quarantine.checked();
    return part;
  }

  #tick(): void {
    const { consensus, effects } = this.#options;
    const { role, term, leader } = consensus.raft.softState;
    if (term !== this.#term) this.#comparison.forgetOthers();
    this.#term = term;
    const leads = role === 'leader';
    this.#stall.tick(leads ? undefined : leader);
    this.quarantine.keep();
    this.history.tick();
    if (leads) this.#tickAsLeader();
    else {
      this.#policy.tickAsFollower();
      this.#content = undefined;
      if (leader !== undefined && isNodeName(leader) && !this.history.isHere) {
        if (
          this.quarantine.shouldRequestSnapshot(effects.clock.monotonicMs(), this.outcomes.index)
        ) {
          void callPeer(this.#options.transport, leader, requestSnapshot, {}, callTimeoutMs);
        }
      }
    }
    if (this.isFit !== this.#isUnfit) return;
    this.#isUnfit = !this.isFit;
    this.#options.changed();
  }

  #tickAsLeader(): void {
    const { consensus, self } = this.#options;
    const { stuckThrough } = this.#stall;
    const { all, voters } = this.#names();
    if (this.quarantine.mark !== undefined) {
      this.#policy.transferLeadership(voters);
    } else if (stuckThrough !== undefined) {
      const past = (name: string) => this.#comparison.appliedIndexOf(name) >= stuckThrough;
      this.#policy.transferLeadership(voters.filter(past));
    } else {
      const result = this.#comparison.result(self, voters, all);
      this.#policy.tick(result, consensus.raft.commitIndex);
      this.#maybeCheck();
    }
  }

  #names(): { readonly all: readonly string[]; readonly voters: readonly string[] } {
    const { consensus, members } = this.#options;
    const all = members.all.map(({ name }) => name);
    return { all, voters: [...votingNames(consensus.raft.membership)] };
  }

  #maybeCheck(): void {
    const { checkHours, effects } = this.#options;
    // A new cluster runs its first check after one full interval.
    if (this.quarantine.checkedMs === 0) this.quarantine.checked();
    if (checkIsDue(this.quarantine.checkedMs, effects.clock.wallMs(), checkHours)) {
      this.quarantine.checked();
      void this.#check();
    }
  }

  /** Starts a content check, or joins the running one. */
  #check(): Promise<void> {
    this.#checking ??= this.#runCheck().finally(() => {
      this.#checking = undefined;
    });
    return this.#checking;
  }

  async #runCheck(): Promise<void> {
    const { self, consensus, transport, effects, drain, log } = this.#options;
    const { raft } = consensus;
    const { term } = raft.softState;
    const end = await checkContent({
      self,
      raft,
      transport,
      drain,
      random: effects.random,
      hasher: this.#hasher,
      members: () => this.#names(),
      wallMs: () => effects.clock.wallMs(),
    });
    this.#contentError = end.kind === 'failed' ? end.reason : '';
    if (end.kind === 'failed') {
      log.warn({ reason: end.reason }, 'a content check was not finished');
      return;
    }
    const { index, tookMs, result } = end.report;
    log.info({ index, tookMs, result: result.kind }, 'a content check ended');
    this.quarantine.checked();
    this.#content = end.report;
    if (raft.softState.term === term) this.#policy.act('content', result, index);
  }

  async #ownReport(check: boolean, waitMs: number): Promise<string> {
    const { self, consensus } = this.#options;
    if (check) {
      let timer: NodeJS.Timeout | undefined;
      const late = new Promise((resolve) => {
        timer = setTimeout(resolve, Math.min(waitMs, hashMsMax));
      });
      await Promise.race([this.#check(), late]);
      clearTimeout(timer);
    }
    const { all, voters } = this.#names();
    return reportText({
      leader: self,
      term: consensus.raft.softState.term,
      outcomes: this.#comparison.result(self, voters, all),
      compared: all.map((name) => this.#comparison.describe(self, name)),
      content: this.#content,
      contentError: this.#contentError,
      running: this.#checking !== undefined,
    });
  }
}
