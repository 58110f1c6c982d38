// Gives the Raft core its ticks. While the core has nothing to do for some ticks, they are given
// together, so that an idle node wakes up only for heartbeats.
//
// However long the process was paused, only the ticks that it meant to sleep count. A follower
// would otherwise campaign after a pause, before it had read the heartbeats that wait in its
// socket.
import { EventEmitter } from 'node:events';
import type { Clock } from '#base/io/clock.ts';
import type { Message } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import { raftTickMs } from './consensus.ts';
import type { RaftDriver } from './raft-driver.ts';

/** More than the default interval of heartbeats, so a follower's timer rarely fires. */
const sleepMsMax = 150;

export interface RaftClockOptions {
  readonly raft: Pick<Raft, 'tick' | 'idleTicks' | 'softState'>;
  readonly driver: Pick<RaftDriver, 'on' | 'drain'>;
  /** While it returns false, the core's time stands still. */
  readonly shouldTick: () => boolean;
  readonly electionMs: number;
  readonly clock: Pick<Clock, 'monotonicMs'>;
}

/** Emits `beat` at least every 150 ms, and at least four times per election timeout. */
export class RaftClock extends EventEmitter<{ beat: [] }> implements Disposable {
  /** The number of beats so far. */
  beatCount = 0;
  readonly #options: RaftClockOptions;
  readonly #ticksMax: number;
  #timer: NodeJS.Timeout | undefined;
  /** The length of the current sleep in ticks, and the monotonic time at which it began. */
  #ticks = 0;
  #sinceMs = 0;
  #isStopped = false;

  constructor(options: RaftClockOptions) {
    super();
    this.#options = options;
    const { driver, electionMs } = options;
    this.#ticksMax = Math.max(1, Math.floor(Math.min(sleepMsMax, electionMs / 4) / raftTickMs));
    // A change of role and a message from the leader reset the core's timers, so the sleep starts
    // again too. Ticks from before the reset would otherwise make the next timeout come early.
    driver.on('role', () => this.#sleep());
    driver.on('received', (messages) => {
      if (messages.some(this.#isLeaderContact)) this.#beat();
    });
    driver.on('commit', () => this.#wakeIfBusy());
    this.#sleep();
  }

  [Symbol.dispose](): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  readonly #isLeaderContact = ({ kind, from, term }: Message): boolean => {
    const { softState } = this.#options.raft;
    const isFromLeader = from === softState.leader && term === softState.term;
    return isFromLeader && (kind === 'append' || kind === 'heartbeat');
  };

  readonly #wake = (): void => {
    const { raft, driver, shouldTick } = this.#options;
    if (shouldTick()) {
      for (let tick = 0; tick < this.#ticks; tick++) raft.tick();
    }
    driver.drain();
    this.#beat();
  };

  #beat(): void {
    this.#sleep();
    this.beatCount += 1;
    this.emit('beat');
  }

  #sleep(): void {
    const { raft, clock } = this.#options;
    this.#sinceMs = clock.monotonicMs();
    this.#ticks = Math.min(raft.idleTicks, this.#ticksMax);
    this.#wakeAfter(this.#ticks * raftTickMs);
  }

  /**
   * Ends a longer sleep at the next tick, if the core needs every tick again. A busy leader
   * announces its commit index on ticks, so followers would otherwise wait for the next heartbeat.
   */
  #wakeIfBusy(): void {
    const { raft, clock } = this.#options;
    if (this.#ticks === 1 || raft.idleTicks > 1) return;
    const sleptMs = clock.monotonicMs() - this.#sinceMs;
    const ticks = Math.floor(sleptMs / raftTickMs) + 1;
    if (ticks >= this.#ticks) return;
    this.#ticks = ticks;
    this.#wakeAfter(Math.ceil(ticks * raftTickMs - sleptMs));
  }

  #wakeAfter(ms: number): void {
    clearTimeout(this.#timer);
    if (!this.#isStopped) this.#timer = setTimeout(this.#wake, ms);
  }
}
