// Writes that may take long are tried out before they reach the log: the leader's writer runs them
// between batches and undoes them. One that passes its deadline is answered by killing the writer
// (it starts again within a tenth of a second or so); nothing was proposed. A committed entry would
// stop every node instead, and again after every restart.
//
// A trial is worth something only if the entry does the very same. So the database stands still
// from before the trial until its writes are in the log, with the time and the seed that they were
// tried under. That costs a round of replication, which all that wait share.
import { decodeCommand, requestIdOf } from '#command/command-codec.ts';
import { encodeProposal } from '#command/proposal-codec.ts';
import type { BackendRefusal, ProposeReply } from '#http/backend.ts';
import { writerSilenceMs } from '#limits.ts';
import type { Logger } from './logger.ts';
import type { Penalties } from './penalties.ts';
import { type Proposals, refused, type Stamp } from './proposals.ts';
import { runDeadline } from './run-deadline.ts';
import type { FrontProposal } from './seams/front-seam.ts';

/** From the moment the writer begins; what it says before is flushed by then. */
const deadlineMsFirst = 500;
/** Many short statements are no reason to refuse them on a slow machine: so much more for each. */
const deadlineMsEach = 0.1;

/** Writes waiting to be tried out: each may take half a second. */
const waitingMax = 256;
/** Small writes of slow users, behind those: most are quick, and none is refused lightly. */
const suspectsMax = 1024;

/** Commands that go to the writer together; their bytes, unless the first has more. */
const togetherMax = 64;
const togetherBytesMax = 1024 * 1024;

/** The writer rests three times as long as it rehearsed: at most a quarter of its time. */
const restFactor = 3;
/** And as long as others were held back before, up to this: half of the time theirs flow. */
const heldMsMax = 100;
/** It does not rest for less: quick ones follow each other. */
const restMsMin = 5;

/** A writer, as far as rehearsals need it. */
export interface RehearsingWriter {
  /** `started` for each that it begins, `done` once: false when it died before the end. */
  rehearse(
    commands: readonly Uint8Array[],
    started: () => void,
    done: (ended: boolean, trouble?: string) => void,
  ): void;
  /** Processor time that its process has used, milliseconds; undefined where nobody knows. */
  processorMs(): number | undefined;
  /** SIGKILL; whoever keeps writers starts another one. */
  abandon(): void;
}

/** What rehearsals need of the node. */
export interface RehearsalsContext {
  readonly writer: () => RehearsingWriter | undefined;
  /** This node leads and takes proposals; otherwise there is nothing to try out. */
  readonly open: () => boolean;
  readonly proposals: Pick<Proposals, 'submit' | 'submitTried' | 'logTimeMs' | 'featureLevel'>;
  /** See `OpenTransactions.standStill`. */
  readonly standStill: (use: (stands: boolean, release: () => void) => void) => void;
  readonly seed: () => Uint8Array;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  readonly penalties: Penalties;
  /** Whether a small write may take long all the same. */
  readonly suspects: (proposal: FrontProposal) => boolean;
  readonly log: Logger;
}

interface Waiting {
  readonly user: string;
  readonly proposal: FrontProposal;
  readonly deadlineMs: number;
  readonly reply: (reply: ProposeReply) => void;
}

interface Tried {
  readonly write: Waiting;
  readonly stamp: Stamp;
}

const tooExpensive = (message: string): BackendRefusal =>
  refused('statement_too_expensive', message);

/** Tries writes out, and proposes those that pass. */
export class Rehearsals {
  readonly #context: RehearsalsContext;
  /** Those that are being tried out as well. Who takes one from here answers it. */
  readonly #waiting: Waiting[] = [];
  #running = false;
  /** For how long the writer has still to rest. */
  #owedMs = 0;
  /** How many writes passed, and how many were killed. */
  passed = 0;
  killed = 0;

  constructor(context: RehearsalsContext) {
    this.#context = context;
  }

  /** Whether a proposal would be tried out now. */
  tries(proposal: FrontProposal): boolean {
    return proposal.rehearse || this.#context.suspects(proposal);
  }

  /** Proposes at once what needs no trial; else after it, or answers with the refusal. */
  submit(proposal: FrontProposal, reply: Waiting['reply']): void {
    // Who does not lead refuses the proposal itself.
    if (this.tries(proposal) && this.#context.open()) this.#enqueue(proposal, reply);
    else this.#context.proposals.submit(proposal, reply);
  }

  #enqueue(proposal: FrontProposal, reply: Waiting['reply']): void {
    const { user, statements } = decodeCommand(proposal.command);
    const deadlineMs = Math.ceil(deadlineMsFirst + statements.length * deadlineMsEach);
    const penalty = this.#penaltyOf(user);
    if (penalty !== undefined) {
      reply(penalty);
      return;
    }
    const alike = this.#waiting.filter((one) => one.proposal.rehearse === proposal.rehearse);
    if (alike.length >= (proposal.rehearse ? waitingMax : suspectsMax)) {
      reply(refused('queue_full', 'too many long writes wait to be tried out; try again'));
      return;
    }
    const at = proposal.rehearse ? alike.length : this.#waiting.length;
    this.#waiting.splice(at, 0, { user, proposal, deadlineMs, reply });
    this.#next();
  }

  #penaltyOf(user: string): BackendRefusal | undefined {
    const seconds = this.#context.penalties.secondsLeft(user);
    if (seconds === 0) return undefined;
    return tooExpensive(`a write of this user ran too long; the next may be tried in ${seconds} s`);
  }

  /** The requests of all that is tried out, or waits for it. */
  requestIds(): ReadonlySet<string> {
    return new Set(this.#waiting.map(({ proposal }) => requestIdOf(proposal.command)));
  }

  /**
   * Refuses what of a request is tried out or waits for it; false: there is nothing. What the
   * writer is at ends by its own deadline, and is not proposed.
   */
  kill(id: string, why: BackendRefusal): boolean {
    const ended = this.#waiting.filter(
      ({ proposal }) => id !== '' && requestIdOf(proposal.command) === id,
    );
    for (const write of ended) if (this.#take(write)) write.reply(why);
    return ended.length > 0;
  }

  /** Refuses all, whatever comes of a trial that is under way. */
  close(why: BackendRefusal): void {
    for (const { reply } of this.#waiting.splice(0)) reply(why);
  }

  /** False: it was answered meanwhile. */
  #take(write: Waiting): boolean {
    const at = this.#waiting.indexOf(write);
    if (at >= 0) this.#waiting.splice(at, 1);
    return at >= 0;
  }

  /** The next that are to be tried out still. */
  #choose(): readonly Tried[] {
    const { proposals, seed } = this.#context;
    const { logTimeMs: timeMs, featureLevel } = proposals;
    const chosen: Tried[] = [];
    let bytes = 0;
    for (const write of [...this.#waiting]) {
      // What was sent along with one that was killed meanwhile must not kill the next writer.
      const penalty = this.#penaltyOf(write.user);
      if (penalty !== undefined || !this.tries(write.proposal)) {
        this.#take(write);
        if (penalty === undefined) proposals.submit(write.proposal, write.reply);
        else write.reply(penalty);
        continue;
      }
      bytes += write.proposal.command.length;
      if (chosen.length >= (bytes > togetherBytesMax ? 1 : togetherMax)) break;
      chosen.push({ write, stamp: { timeMs, featureLevel, seed: seed() } });
    }
    return chosen;
  }

  #next(): void {
    if (this.#running || this.#waiting.length === 0) return;
    this.#running = true;
    const sinceMs = this.#context.now();
    this.#context.standStill((stands, release) => {
      this.#owedMs += Math.min(heldMsMax, this.#context.now() - sinceMs);
      const writer = this.#context.writer();
      if (writer === undefined)
        this.close(refused('not_ready', 'the writer is starting; try again'));
      if (!stands) this.close(refused('not_ready', 'the database lags behind the log; try again'));
      const chosen = this.#choose();
      if (writer === undefined || chosen.length === 0) {
        release();
        this.#rest(0);
      } else this.#try(writer, chosen, release);
    });
  }

  #try(writer: RehearsingWriter, chosen: readonly Tried[], release: () => void): void {
    const { now } = this.#context;
    let stands = true;
    const patience = setTimeout(() => {
      stands = false;
      release();
    }, writerSilenceMs).unref();
    let [sinceMs, begun] = [now(), 0];
    let isOverdue = false;
    let inTime: (() => void) | undefined;
    const started = (): void => {
      const write = chosen[begun]?.write;
      if (write === undefined || isOverdue) return;
      if (begun === 0) sinceMs = now();
      begun += 1;
      inTime?.();
      const run = { ms: write.deadlineMs, now, processorMs: () => writer.processorMs() };
      inTime = runDeadline(run, () => {
        isOverdue = true;
        this.killed += 1;
        this.#punish(write.user);
        // Not when the writer is gone: that takes as long as it has memory to give back.
        if (this.#take(write)) write.reply(overdue(run.ms));
        writer.abandon();
      });
    };
    const commands = chosen.map(({ write, stamp }) =>
      encodeProposal({ ...stamp, command: write.proposal.command }),
    );
    writer.rehearse(commands, started, (ended, trouble = '') => {
      inTime?.();
      clearTimeout(patience);
      const ranMs = Math.min(now() - sinceMs, writerSilenceMs);
      const refusal = ended && begun > 0 && !isOverdue ? troubleOf(trouble) : restarted();
      const tried = chosen.slice(0, Math.max(1, begun));
      if (refusal !== undefined) {
        const last = tried.pop()?.write;
        if (last !== undefined && this.#take(last)) last.reply(refusal);
      }
      if (stands) {
        this.#propose(tried);
        release();
      }
      this.#rest(ranMs);
    });
  }

  /** Those behind one that does not get into the log have seen its rows: they are tried anew. */
  #propose(passed: readonly Tried[]): void {
    for (const { write, stamp } of passed) {
      if (!this.#take(write)) return;
      this.passed += 1;
      if (!this.#context.proposals.submitTried(write.proposal, stamp, write.reply)) return;
    }
  }

  #punish(user: string): void {
    const { penalties, log } = this.#context;
    const lengthMs = penalties.punish(user);
    log.warn({ user, lengthMs }, 'a write ran too long in its rehearsal; the writer is replaced');
  }

  #rest(ranMs: number): void {
    this.#owedMs += ranMs * restFactor;
    if (this.#owedMs < restMsMin) {
      this.#goOn();
      return;
    }
    setTimeout(() => this.#goOn(), this.#owedMs).unref();
    this.#owedMs = 0;
  }

  #goOn(): void {
    this.#running = false;
    this.#next();
  }
}

const overdue = (deadlineMs: number): BackendRefusal =>
  tooExpensive(
    `the write ran longer than ${deadlineMs} ms when it was tried out; nothing was applied. ` +
      'Split it, or ask for the permission heavy',
  );

const restarted = (): BackendRefusal => refused('not_ready', 'the writer was restarted; try again');

/** What the writer takes for an error of its machine may be the write's own, on every node. */
const troubleOf = (trouble: string): BackendRefusal | undefined =>
  trouble === ''
    ? undefined
    : tooExpensive(`the write met "${trouble}" when it was tried out; nothing was applied`);
