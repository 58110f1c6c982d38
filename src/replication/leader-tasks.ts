// The periodic background work of a node, most of which only the leader does. A task has one run at
// a time, is retried after a failure, and gives up its run and its alarms with the leadership.
// Tasks have no timers: the Raft clock ticks them, so they never wake an idle node.
import { CodedError, describeFailure } from '#base/errors.ts';
import type { Clock } from '#base/io/clock.ts';
import { formatTime } from '#base/io/time-text.ts';
import { type Backoff, backoffMs } from '#base/io/timers.ts';
import type { AlarmName } from '#base/telemetry/alarm-table.ts';
import type { Alarms } from '#base/telemetry/alarms.ts';
import type { Logger } from '#base/telemetry/logger.ts';

export interface LeaderTaskOptions {
  /** Whether this node should run the task now, typically because it leads. By default, always. */
  readonly mayRun?: () => boolean;
  /** A run that is due waits for this. It is asked with each tick, so it must be cheap. */
  readonly isReady?: () => boolean;
  /** Returns the milliseconds until the next run. If `signal` aborts, it should end soon. */
  readonly run: (signal: AbortSignal) => Promise<number> | number;
  /** The delay of the first run, from each time that `mayRun` becomes true. */
  readonly firstDelayMs?: number;
  /** A run that takes longer fails. */
  readonly timeoutMs?: number;
  /** The delays after runs that threw; a second by default. */
  readonly retry?: Backoff;
  /** The start of the message for a failed run. A colon and the reason follow. */
  readonly failure: string;
  /** A failure raises the first of these, or is logged if there is none. `run` clears them. */
  readonly alarms?: readonly AlarmName[];
  /** Called when `mayRun` becomes false, or the task is stopped. */
  readonly onYield?: () => void;
}

interface TaskContext {
  readonly alarms: Pick<Alarms, 'raise' | 'clear'>;
  readonly clock: Pick<Clock, 'monotonicMs' | 'wallMs'>;
  readonly log: Pick<Logger, 'warn'>;
}

/** A busy follower's clock beats with every append, which is too often to check every task. */
const tickMsMin = 50;

export class LeaderTasks implements Disposable {
  readonly #context: TaskContext;
  readonly #tasks: LeaderTask[] = [];
  #nextTickMs = 0;

  constructor(context: TaskContext) {
    this.#context = context;
  }

  /** Nothing of `options` is called before the next tick. */
  add(options: LeaderTaskOptions): LeaderTask {
    const task = new LeaderTask(options, this.#context);
    this.#tasks.push(task);
    return task;
  }

  /** Call it several times a second. */
  tick(): void {
    const nowMs = this.#context.clock.monotonicMs();
    if (nowMs < this.#nextTickMs) return;
    this.#nextTickMs = nowMs + tickMsMin;
    for (const task of this.#tasks) task.tick(nowMs);
  }

  [Symbol.dispose](): void {
    for (const task of this.#tasks) task.stop();
  }
}

/** All of its times are monotonic. */
export class LeaderTask {
  isRunning = false;
  /** The start of the current or last run. */
  startMs = 0;
  consecutiveFailures = 0;
  totalFailures = 0;
  /** As `/status` shows it. */
  lastFailure: { readonly error: string; readonly at: string } | null = null;
  readonly #options: LeaderTaskOptions;
  readonly #context: TaskContext;
  #state: 'elsewhere' | 'here' | 'stopped' = 'elsewhere';
  #dueMs = 0;
  #cancellation = new AbortController();

  constructor(options: LeaderTaskOptions, context: TaskContext) {
    this.#options = options;
    this.#context = context;
  }

  /**
   * Makes the next run due by the monotonic time `ms`. A run in progress does not count, because it
   * may have begun before the change that the caller wants handled.
   */
  runBy(ms: number): void {
    this.#dueMs = Math.min(this.#dueMs, ms);
  }

  /** As `runBy`, without waiting for a tick. */
  runNow(): void {
    this.runBy(0);
    this.tick(this.#context.clock.monotonicMs());
  }

  /** Reports a failure, without changing the schedule. */
  report(error: string): void {
    const { alarms, clock, log } = this.#context;
    const alarm = this.#options.alarms?.[0];
    if (alarm !== undefined) alarms.raise(alarm, error);
    else if (this.consecutiveFailures === 0 || error !== this.lastFailure?.error) log.warn(error);
    this.lastFailure = { error, at: formatTime(clock.wallMs()) };
  }

  tick(nowMs: number): void {
    const { mayRun, isReady, firstDelayMs = 0, timeoutMs = Infinity } = this.#options;
    if (this.#state === 'stopped') return;
    if (mayRun?.() === false) {
      if (this.#state === 'here') this.#yield('elsewhere');
      return;
    }
    if (this.#state === 'elsewhere') this.#dueMs = nowMs + firstDelayMs;
    this.#state = 'here';
    if (!this.isRunning) {
      if (nowMs >= this.#dueMs && isReady?.() !== false) void this.#run(nowMs);
    } else if (nowMs - this.startMs > timeoutMs && !this.#cancellation.signal.aborted) {
      this.#cancellation.abort();
      this.#fail(new CodedError('timeout', `it took over ${timeoutMs / 60_000} minutes`));
    }
  }

  stop(): void {
    this.#yield('stopped');
  }

  #yield(state: 'elsewhere' | 'stopped'): void {
    const { alarms = [], onYield } = this.#options;
    this.#state = state;
    this.#cancellation.abort();
    this.consecutiveFailures = 0;
    onYield?.();
    // Only a run clears the alarms, so on a node that no longer runs the task they would stay.
    if (state === 'elsewhere') for (const name of alarms) this.#context.alarms.clear(name);
  }

  async #run(nowMs: number): Promise<void> {
    if (this.#cancellation.signal.aborted) this.#cancellation = new AbortController();
    const { signal } = this.#cancellation;
    this.isRunning = true;
    this.startMs = nowMs;
    // From here on `runBy` can only lower this, so a request during the run is not overwritten.
    this.#dueMs = Infinity;
    try {
      const delayMs = await this.#options.run(signal);
      if (signal.aborted) return;
      this.consecutiveFailures = 0;
      this.runBy(this.#context.clock.monotonicMs() + delayMs);
    } catch (error) {
      if (!signal.aborted) this.#fail(error);
    } finally {
      this.isRunning = false;
    }
  }

  #fail(error: unknown): void {
    const { failure, retry = { firstMs: 1000 } } = this.#options;
    this.report(`${failure}: ${describeFailure(error)}`);
    this.consecutiveFailures += 1;
    this.totalFailures += 1;
    this.runBy(this.#context.clock.monotonicMs() + backoffMs(retry, this.consecutiveFailures));
  }
}
