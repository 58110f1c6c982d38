// Writes that may take long are tried out before they reach the log: the leader's writer runs them
// between batches and undoes them. One that passes its deadline is answered by killing the writer
// (it starts again within a tenth of a second or so); nothing was proposed. A committed entry would
// stop every node instead, and again after every restart.
import { decodeCommand, requestIdOf } from '#command/command-codec.ts';
import { encodeProposal } from '#command/proposal-codec.ts';
import type { BackendRefusal } from '#http/backend.ts';
import type { Logger } from './logger.ts';
import type { Penalties } from './penalties.ts';
import { refused } from './proposals.ts';
import { runDeadline } from './run-deadline.ts';
import type { FrontProposal } from './seams/front-seam.ts';

/** From the moment the writer begins; what it says before is flushed by then. */
const deadlineMsFirst = 500;
/** Many short statements are no reason to refuse them on a slow machine: so much more for each. */
const deadlineMsEach = 0.1;

/** Writes waiting to be tried out: each may take half a second. */
const waitingMax = 64;
/** Small writes of slow users, behind those: most are quick, and none is refused lightly. */
const suspectsMax = 1024;

/** The writer rests three times as long as it rehearsed: at most a quarter of its time. */
const restFactor = 3;
/** It does not rest for less: quick ones follow each other. */
const restMsMin = 5;

/** A writer, as far as rehearsals need it. */
export interface RehearsingWriter {
  /** `started` when the writer begins, `done` once: false when it died before the end. */
  rehearse(
    data: Uint8Array,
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
  /** Called after a verdict: what was proposed is to be sent. */
  readonly afterwards: () => void;
  readonly seed: () => Uint8Array;
  /** Milliseconds since 1970, and monotonic milliseconds. */
  readonly wallMs: () => number;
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
  /** Called once. */
  readonly done: (refusal: BackendRefusal | undefined) => void;
}

const tooExpensive = (message: string): BackendRefusal =>
  refused('statement_too_expensive', message);

/** Tries writes out, one at a time. */
export class Rehearsals {
  readonly #context: RehearsalsContext;
  readonly #waiting: Waiting[] = [];
  #running = false;
  /** The one that is tried out; undefined while the writer rests. */
  #current: Waiting | undefined;
  #timer: NodeJS.Timeout | undefined;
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
  admit(
    proposal: FrontProposal,
    reply: (refusal: BackendRefusal) => void,
    propose: () => void,
  ): void {
    // Who does not lead refuses the proposal itself.
    if (!this.tries(proposal) || !this.#context.open()) {
      propose();
      return;
    }
    this.#enqueue(proposal, (refusal) => {
      if (refusal === undefined) propose();
      else reply(refusal);
      this.#context.afterwards();
    });
  }

  #enqueue(proposal: FrontProposal, done: (refusal: BackendRefusal | undefined) => void): void {
    const { user, statements } = decodeCommand(proposal.command);
    const deadlineMs = Math.ceil(deadlineMsFirst + statements.length * deadlineMsEach);
    const penalty = this.#penaltyOf(user);
    if (penalty !== undefined) {
      done(penalty);
      return;
    }
    const alike = this.#waiting.filter((one) => one.proposal.rehearse === proposal.rehearse);
    if (alike.length >= (proposal.rehearse ? waitingMax : suspectsMax)) {
      done(refused('queue_full', 'too many long writes wait to be tried out; try again'));
      return;
    }
    let open = true;
    const once: Waiting['done'] = (refusal) => {
      if (open) done(refusal);
      open = false;
    };
    const at = proposal.rehearse ? alike.length : this.#waiting.length;
    this.#waiting.splice(at, 0, { user, proposal, deadlineMs, done: once });
    this.#next();
  }

  #penaltyOf(user: string): BackendRefusal | undefined {
    const seconds = this.#context.penalties.secondsLeft(user);
    if (seconds === 0) return undefined;
    return tooExpensive(`a write of this user ran too long; the next may be tried in ${seconds} s`);
  }

  /** The requests of all that is tried out, or waits for it. */
  requestIds(): ReadonlySet<string> {
    const all = this.#current === undefined ? this.#waiting : [this.#current, ...this.#waiting];
    return new Set(all.map(({ proposal }) => requestIdOf(proposal.command)));
  }

  /**
   * Refuses what of a request is tried out or waits for it; false: there is nothing. What the
   * writer is at ends by its own deadline, and is not proposed.
   */
  kill(id: string, why: BackendRefusal): boolean {
    const all = this.#current === undefined ? this.#waiting : [this.#current, ...this.#waiting];
    const ended = all.filter(({ proposal }) => id !== '' && requestIdOf(proposal.command) === id);
    for (const waiting of ended) {
      const at = this.#waiting.indexOf(waiting);
      if (at >= 0) this.#waiting.splice(at, 1);
      waiting.done(why);
    }
    return ended.length > 0;
  }

  /** Refuses what waits: the node stops, or does not lead any more. */
  close(why: BackendRefusal): void {
    for (const { done } of this.#waiting.splice(0)) done(why);
  }

  /** The next that is to be tried out still. */
  #take(): Waiting | undefined {
    for (let next = this.#waiting.shift(); next !== undefined; next = this.#waiting.shift()) {
      // What was sent along with one that was killed meanwhile must not kill the next writer.
      const penalty = this.#penaltyOf(next.user);
      if (penalty === undefined && this.tries(next.proposal)) return next;
      next.done(penalty);
    }
    return undefined;
  }

  #next(): void {
    if (this.#running) return;
    const next = this.#take();
    if (next === undefined) return;
    const writer = this.#context.writer();
    if (writer === undefined) {
      next.done(refused('not_ready', 'the writer is starting; try again'));
      return;
    }
    this.#running = true;
    this.#current = next;
    this.#try(writer, next);
  }

  #try(writer: RehearsingWriter, { user, proposal, deadlineMs, done }: Waiting): void {
    const { seed, wallMs, now } = this.#context;
    const data = encodeProposal({ timeMs: wallMs(), seed: seed(), command: proposal.command });
    let startedMs = now();
    let overdue = false;
    let inTime: (() => void) | undefined;
    writer.rehearse(
      data,
      () => {
        startedMs = now();
        const run = { ms: deadlineMs, now, processorMs: () => writer.processorMs() };
        inTime = runDeadline(run, () => {
          overdue = true;
          this.#punish(user);
          writer.abandon();
        });
      },
      (ended, trouble = '') => {
        inTime?.();
        const ranMs = now() - startedMs;
        if (overdue) this.killed += 1;
        else this.passed += 1;
        this.#current = undefined;
        done(verdictOf(ended, overdue ? deadlineMs : undefined) ?? troubleOf(trouble));
        this.#rest(ranMs);
      },
    );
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
    this.#timer = setTimeout(() => this.#goOn(), this.#owedMs);
    this.#timer.unref();
    this.#owedMs = 0;
  }

  #goOn(): void {
    this.#running = false;
    this.#next();
  }
}

/** `overdueMs`: the deadline that it has passed. */
const verdictOf = (ended: boolean, overdueMs: number | undefined): BackendRefusal | undefined => {
  if (overdueMs !== undefined) {
    return tooExpensive(
      `the write ran longer than ${overdueMs} ms when it was tried out; nothing was applied. ` +
        'Split it, or ask for the permission heavy',
    );
  }
  return ended ? undefined : refused('not_ready', 'the writer was restarted; try again');
};

/** What the writer takes for an error of its machine may be the write's own, on every node. */
const troubleOf = (trouble: string): BackendRefusal | undefined =>
  trouble === ''
    ? undefined
    : tooExpensive(`the write met "${trouble}" when it was tried out; nothing was applied`);
