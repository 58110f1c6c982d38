// Replicas that prove they agree: what each did is compared in the answers to heartbeats, what each
// holds now and then and when somebody asks; who differs stops serving. Joins the parts of this
// directory to the node. Decides nothing that needs a quorum to be safe: the worst it does is to
// serve no reads, to hand leadership over, and to take the leader's data.

import { Buffer } from 'node:buffer';
import { type Members, votingNames } from '#cluster/membership/members.ts';
import type { AppliedBatch } from '#db/writer/writer.ts';
import { isNodeName, type NodeName } from '#identity/node-name.ts';
import type { NodeEffects } from '#io/effects.ts';
import type { BackendRefusal, ReportReply } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { Entry } from '#raft/entry.ts';
import type { LogIndex } from '#raft/log-index.ts';
import type { Message } from '#raft/message.ts';
import { nodeId } from '#raft/node-id.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { Consensus } from '#replication/consensus.ts';
import { Alarms } from '#telemetry/alarms.ts';
import type { Logger } from '#telemetry/logger.ts';
import type { CallResponse, Transport } from '#transport/transport.ts';
import {
  answerCall,
  askForDigests,
  askForReport,
  askForSnapshot,
  askPeer,
  collectCheck,
  orderQuarantine,
  prepareCheck,
} from './calls.ts';
import { Comparison } from './comparison.ts';
import { type CheckReport, checkContent } from './content-check.ts';
import { ContentHasher } from './content-hasher.ts';
import { answerMsMax, digestEntriesMax, hashMsMax, lookEveryMs } from './limits.ts';
import { LostHistory } from './lost-history.ts';
import { decodeNote, encodeNote } from './outcome-chain.ts';
import { Policy } from './policy.ts';
import { Quarantine } from './quarantine.ts';
import { reportText } from './report.ts';
import { digestsOf, Stall } from './stall.ts';

/** What it needs of the node. */
export interface AgreementOptions {
  readonly self: NodeName;
  readonly directory: string;
  /** Hours between content checks, 0: none but those that are asked for. */
  readonly checkHours: number;
  readonly consensus: Consensus;
  readonly transport: Transport;
  readonly members: Members;
  readonly feed: () => ApplyFeed;
  /** What keeps this machine from applying anything; empty: nothing is known to. */
  readonly trouble: () => string;
  readonly log: Logger;
  readonly effects: NodeEffects;
  /** Sends a snapshot of this node's data, whatever the log says. */
  readonly sendSnapshot: (to: NodeName) => void;
  /** Works off what the core has to say. */
  readonly drain: () => void;
  /** Whether the node is to be shown as ready may have changed. */
  readonly changed: () => void;
}

/** How far a replica is, and what it did. */
export interface AppliedOutcomes {
  readonly index: number;
  /** The outcome chain, hexadecimal. */
  readonly chain: string;
}

const hourMs = 3_600_000;
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

/** Whether the weekly check is due; 0 hours: never. */
export const checkIsDue = (checkedMs: number, nowMs: number, hours: number): boolean =>
  hours > 0 && nowMs - checkedMs >= hours * hourMs;

/** See the head of this file. */
export class ConsistencyChecker {
  readonly alarms: Alarms;
  readonly quarantine: Quarantine;
  readonly history: LostHistory;
  /** Entries whose outcomes here differed from their leader's. */
  mismatches = 0;
  readonly #options: AgreementOptions;
  readonly #comparison = new Comparison();
  readonly #hasher: ContentHasher;
  readonly #policy: Policy;
  readonly #stall: Stall;
  readonly #timer: NodeJS.Timeout;
  #term = -1;
  #isUnfit = false;
  /** What is found wrong up to this entry was known: a late word must not mark mended data. */
  #knownWrong = -1;
  #content: CheckReport | undefined;
  #contentError = '';
  #checking: Promise<void> | undefined;

  constructor(options: AgreementOptions) {
    this.#options = options;
    const { self, directory, consensus, transport, effects, drain, log, trouble } = options;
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
    this.#stall = new Stall({ feed, log: consensus.log, transport, quarantine, alarms, trouble });
    this.#timer = setInterval(() => this.#look(), lookEveryMs);
  }

  /** Whether what is here may be read and what is asked for be proposed. */
  get isFit(): boolean {
    return this.quarantine.mark === undefined && !this.#stall.isStalled && !this.history.isHere;
  }

  /** The data here is known not to be what the others have. */
  get differs(): boolean {
    return this.quarantine.mark !== undefined || this.#policy.differsItself;
  }

  /** Why no proposal is taken; undefined: for all this directory knows, they are. */
  get closed(): BackendRefusal | undefined {
    if (this.differs) {
      return refused('not_ready', 'the data of this node is not that of the others; try again');
    }
    if (this.#stall.isStalled) {
      return refused('not_ready', 'the database does not finish an earlier write; try again later');
    }
    return undefined;
  }

  /** How far this replica is, and what it did. */
  get outcomes(): AppliedOutcomes {
    return this.#comparison.own.last ?? { index: 0, chain: '' };
  }

  /** A writer is there; the database may be another one. */
  started(index: number, chain: string): void {
    if (this.quarantine.mark !== undefined) this.#knownWrong = Math.max(index, this.outcomes.index);
    this.#comparison.own.forget();
    this.#comparison.own.add({ index, chain });
    this.quarantine.replaced();
    // Its entry may have come with the snapshot, or before the writer died: apply will not pause
    // there.
    this.#hasher.close();
  }

  /** Entries were applied. */
  applied({ appliedIndex, outcomeChain, marks, replaced, mismatches }: AppliedBatch): void {
    // The node goes on, because the leader may be the faulty one. The outcome chains differ from
    // here on, so the next heartbeats let the majority decide.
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

  /** Whether apply pauses behind this entry: it is the one of a content check. */
  pausesAfter({ kind, data }: Entry): boolean {
    return kind === 'barrier' && this.#hasher.isAwaited(data);
  }

  /** The database stands at the entry of a content check. */
  paused(index: LogIndex, resume: () => void): void {
    this.#hasher.begin(index, resume);
  }

  /** Sends messages; every answer to a heartbeat says how this replica stands. */
  send(messages: readonly Message[]): void {
    this.#options.transport.send(messages.map((message) => this.#withNote(message)));
  }

  /** Messages of peers, as they are handed to the core. */
  heard(messages: readonly Message[]): void {
    const { softState } = this.#options.consensus.raft;
    if (softState.role !== 'leader') return;
    for (const message of messages) {
      if (message.kind !== 'heartbeat-reply' || message.note === undefined) continue;
      const note = message.term === softState.term ? decodeNote(message.note) : undefined;
      if (note !== undefined) this.#comparison.hear(message.from, note);
    }
  }

  /** A peer's call; false when it is not one of agreement's. */
  answer(
    from: NodeName,
    method: number,
    payload: Buffer,
    reply: (answer: CallResponse) => void,
  ): boolean {
    const { consensus } = this.#options;
    const { softState } = consensus.raft;
    const leads = softState.role === 'leader';
    const isFromLeader = softState.leader === nodeId(from);
    const done = (isDone: boolean) => Promise.resolve({ done: isDone });
    return (
      answerCall(prepareCheck, method, payload, reply, async ({ id }) => ({
        done: isFromLeader && (await this.#hasher.prepare(id)),
      })) ||
      answerCall(collectCheck, method, payload, reply, ({ id }) => this.#collected(id)) ||
      answerCall(orderQuarantine, method, payload, reply, ({ reason, index }) => {
        const isNews = index > this.#knownWrong && !this.history.isHere;
        if (isFromLeader && isNews) this.#begin(reason, index);
        return done(isFromLeader);
      }) ||
      answerCall(askForSnapshot, method, payload, reply, () => {
        const gives = leads && this.isFit;
        if (gives) this.#options.sendSnapshot(from);
        return done(gives);
      }) ||
      answerCall(askForReport, method, payload, reply, async ({ check, waitMs }) => ({
        report: leads ? await this.#ownReport(check, waitMs) : '',
      })) ||
      answerCall(askForDigests, method, payload, reply, async ({ from: first, through }) => ({
        entries:
          leads && through - first < digestEntriesMax
            ? await digestsOf(consensus.log, first, through, this.quarantine.doubtedIndex)
            : [],
        appliedIndex: this.outcomes.index,
      }))
    );
  }

  /** The report of `/consistency`; `check`: of a new content check, waited for so long. */
  async report(check: boolean, waitMs: number): Promise<ReportReply> {
    const { consensus, transport } = this.#options;
    const { role, leader } = consensus.raft.softState;
    if (role === 'leader') {
      return { kind: 'report', report: await this.#ownReport(check, waitMs) };
    }
    if (leader === undefined || !isNodeName(leader)) {
      return refused('no_leader', 'no node leads at the moment');
    }
    const deadlineMs = waitMs + answerMsMax;
    const answer = await askPeer(transport, leader, askForReport, { check, waitMs }, deadlineMs);
    if (answer === undefined || answer.report === '') {
      return refused('unreachable', `the leader ${leader} did not answer`);
    }
    return { kind: 'report', report: answer.report };
  }

  /** This node leads and has found its database damaged: it gives way, if anybody can take over. */
  damaged(needy: string): void {
    this.#policy.giveWay(this.#names().voters, needy, this.outcomes.index);
  }

  /** Gives up what is under way. */
  stop(): void {
    clearInterval(this.#timer);
    this.#hasher.close();
  }

  #withNote(message: Message): Message {
    if (message.kind !== 'heartbeat-reply') return message;
    const { own } = this.#comparison;
    const note = encodeNote({
      appliedIndex: own.last?.index ?? 0,
      marks: own.told,
      quarantined: this.quarantine.mark !== undefined,
    });
    return { ...message, note };
  }

  #begin(reason: string, index: number): void {
    this.quarantine.begin(reason, index);
    this.#options.changed();
  }

  async #collected(id: string) {
    const part = await this.#hasher.collect(id);
    if (part.content !== undefined) this.quarantine.checked();
    return part;
  }

  /** Once a second. */
  #look(): void {
    const { consensus, effects } = this.#options;
    const { role, term, leader } = consensus.raft.softState;
    if (term !== this.#term) this.#comparison.forgetOthers();
    this.#term = term;
    const leads = role === 'leader';
    this.#stall.look(leads ? undefined : leader);
    this.quarantine.keep();
    this.history.look();
    if (leads) this.#lookAsLeader();
    else {
      this.#policy.rest();
      this.#content = undefined;
      if (leader !== undefined && isNodeName(leader) && !this.history.isHere) {
        if (this.quarantine.shouldAsk(effects.clock.monotonicMs(), this.outcomes.index)) {
          void askPeer(this.#options.transport, leader, askForSnapshot, {}, answerMsMax);
        }
      }
    }
    if (this.isFit !== this.#isUnfit) return;
    this.#isUnfit = !this.isFit;
    this.#options.changed();
  }

  #lookAsLeader(): void {
    const { consensus, self } = this.#options;
    const { stuckThrough } = this.#stall;
    const { all, voters } = this.#names();
    if (this.quarantine.mark !== undefined) {
      this.#policy.handOver(voters);
    } else if (stuckThrough !== undefined) {
      const past = (name: string) => this.#comparison.appliedIndexOf(name) >= stuckThrough;
      this.#policy.handOver(voters.filter(past));
    } else {
      const verdict = this.#comparison.verdict(self, voters, all);
      this.#policy.look(verdict, consensus.raft.commitIndex);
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
    // Never yet: the first one comes when the cluster is as old as that.
    if (this.quarantine.checkedMs === 0) this.quarantine.checked();
    if (checkIsDue(this.quarantine.checkedMs, effects.clock.wallMs(), checkHours)) {
      this.quarantine.checked();
      void this.#check();
    }
  }

  /** One at a time; who asks meanwhile waits for the one that runs. */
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
      ...{ self, raft, transport, drain, random: effects.random, hasher: this.#hasher },
      members: () => this.#names(),
      wallMs: () => effects.clock.wallMs(),
    });
    this.#contentError = end.kind === 'failed' ? end.reason : '';
    if (end.kind === 'failed') {
      log.warn({ reason: end.reason }, 'a content check was not finished');
      return;
    }
    const { index, tookMs, verdict } = end.report;
    log.info({ index, tookMs, verdict: verdict.kind }, 'a content check ended');
    this.quarantine.checked();
    this.#content = end.report;
    if (raft.softState.term === term) this.#policy.act('content', verdict, index);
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
      outcomes: this.#comparison.verdict(self, voters, all),
      compared: all.map((name) => this.#comparison.describe(self, name)),
      content: this.#content,
      contentError: this.#contentError,
      running: this.#checking !== undefined,
    });
  }
}
