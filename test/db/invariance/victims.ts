// Writer processes that are killed at random moments. Each successor resumes at the applied index.

import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { CommittedEntry } from '#db/writer/writer.ts';
import { testProgramOptions } from '#test/support/programs.ts';
import type { AuthorizedLog } from './authorized-log.ts';
import type { Draw } from './draw.ts';
import { drawBatches, type ScheduledBatch } from './random-schedule.ts';

/** A request to a victim, which responds `done` when the log is applied. */
export interface VictimTask {
  readonly directory: string;
  readonly foreignKeys: boolean;
  /** Enables change capture. */
  readonly captured: boolean;
  readonly entries: readonly CommittedEntry[];
  readonly batches: readonly ScheduledBatch[];
}

const program = fileURLToPath(new URL('./victim-main.ts', import.meta.url));

/** A different time zone, locale and CPU from those of the reference process. */
const otherEnvironment = {
  TZ: 'Asia/Kathmandu',
  LC_ALL: 'tr_TR.UTF-8',
  GLIBC_TUNABLES: 'glibc.cpu.hwcaps=-AVX2,-FMA,-FMA4,-AVX512F',
};

const start = (): ChildProcess =>
  fork(program, {
    execArgv: testProgramOptions,
    serialization: 'advanced',
    env: { ...process.env, ...otherEnvironment },
  });

/** The next message, or undefined if the process exits first. */
const nextMessage = (victim: ChildProcess): Promise<string | undefined> =>
  new Promise((resolve) => {
    const settle = (result: string | undefined): void => {
      victim.off('message', onMessage);
      victim.off('exit', onExit);
      resolve(result);
    };
    const onMessage = (message: unknown): void => settle(String(message));
    const onExit = (): void => settle(undefined);
    victim.on('message', onMessage);
    victim.on('exit', onExit);
  });

/** Keeps a spare process ready, so that a kill does not wait for startup. */
export class Victims {
  #current = start();
  #next = start();
  /** How many were killed in the middle of a log, and how many had finished it first. */
  kills = 0;
  late = 0;
  /** The typical time to apply a log. Kills are scheduled within it. */
  #typicalMs = 30;
  readonly #killPercent: number;

  /** `killPercent` is the chance that an attempt is killed. */
  constructor(killPercent: number) {
    this.#killPercent = killPercent;
  }

  /** Applies a log, resuming after each kill. */
  async apply(
    directory: string,
    { foreignKeys, entries }: AuthorizedLog,
    draw: Draw,
    captured = false,
  ): Promise<void> {
    const task = {
      directory,
      foreignKeys,
      captured,
      entries,
      batches: drawBatches(draw, entries.length),
    };
    while (draw.chance(this.#killPercent)) {
      if (await this.#runTask(task, draw.below(1000) / 1000)) {
        this.late += 1;
        return;
      }
    }
    await this.#runTask(task, undefined);
  }

  /** Kills both processes. */
  close(): void {
    this.#current.kill('SIGKILL');
    this.#next.kill('SIGKILL');
  }

  /** Whether the log was applied before the kill, which comes after a share of the usual time. */
  async #runTask(task: VictimTask, share: number | undefined): Promise<boolean> {
    const victim = this.#current;
    const startedMs = performance.now();
    victim.send(task);
    const timer =
      share === undefined
        ? undefined
        : setTimeout(() => victim.kill('SIGKILL'), share * this.#typicalMs);
    const reply = await nextMessage(victim);
    clearTimeout(timer);
    if (reply !== undefined && reply !== 'done') throw new Error(`a writer failed: ${reply}`);
    const done = reply === 'done';
    if (done) this.#typicalMs += (performance.now() - startedMs - this.#typicalMs) / 8;
    else if (share === undefined) throw new Error('a writer exited unexpectedly');
    if (!victim.killed) return true;
    if (done) await once(victim, 'exit');
    if (!done) this.kills += 1;
    this.#current = this.#next;
    this.#next = start();
    return done;
  }
}
