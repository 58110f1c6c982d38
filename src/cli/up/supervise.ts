// Runs a node as a child process and restarts it with backoff. The node exits when its standard
// input closes, so it cannot outlive the supervisor.

import { type ChildProcess, spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { extraCaEnvironment } from '#config/process-environment.ts';
import { runtimeEnvironment, runtimeOptions, smallYoungGeneration } from '#ipc/child.ts';

const program = fileURLToPath(new URL('../main.ts', import.meta.url));

const pauseMsMin = 200;
const pauseMsMax = 5000;
/** A node that has run this long is restarted without delay. */
const healthyMs = 10_000;

export interface WatchedNode {
  readonly name: string;
  readonly config: string;
  /** The path of the log file. */
  readonly log: string;
}

export interface SupervisorEvents {
  readonly onStarted: (node: WatchedNode, pid: number) => void;
  readonly onDied: (node: WatchedNode, how: string, restartsInMs: number | undefined) => void;
}

export interface SupervisedNode<Watched extends WatchedNode> {
  readonly layout: Watched;
  readonly pid: number;
  /** The exit reason, if the node will not be restarted. */
  readonly ended: string | undefined;
  /** The number of exits within ten seconds of starting. */
  readonly diedEarly: number;
  /** Sends SIGTERM, and SIGKILL after `graceMs`. Resolves when the node has exited. */
  stop(graceMs: number): Promise<void>;
}

/** Starts and supervises a node. `openLog` returns the file descriptor for its output. */
export const superviseNode = <Watched extends WatchedNode>(
  layout: Watched,
  restart: boolean,
  openLog: (path: string) => number,
  events: SupervisorEvents,
): SupervisedNode<Watched> => {
  let child: ChildProcess | undefined;
  let stopping = false;
  let ended: string | undefined;
  let diedEarly = 0;
  let pauseMs = pauseMsMin;
  let timer: NodeJS.Timeout | undefined;
  const log = openLog(layout.log);

  const start = (): void => {
    const since = performance.now();
    const started = spawn(
      process.execPath,
      [
        ...runtimeOptions,
        smallYoungGeneration,
        program,
        'run',
        '--config',
        layout.config,
        '--supervised',
      ],
      {
        stdio: ['pipe', log, log],
        env: { PATH: '/usr/bin:/bin', ...runtimeEnvironment, ...extraCaEnvironment() },
        // Ctrl-C must reach only the supervisor, which then stops the nodes cleanly.
        detached: true,
      },
    );
    child = started;
    started.once('error', (error) => {
      ended = error.message;
      events.onDied(layout, error.message, undefined);
    });
    started.once('exit', (code, signal) => {
      child = undefined;
      if (stopping) return;
      const how = signal === null ? `exit code ${code ?? 0}` : signal;
      if (!restart) {
        ended = how;
        events.onDied(layout, how, undefined);
        return;
      }
      if (performance.now() - since > healthyMs) pauseMs = 0;
      else diedEarly += 1;
      events.onDied(layout, how, pauseMs);
      timer = setTimeout(start, pauseMs);
      pauseMs = Math.min(Math.max(pauseMsMin, pauseMs * 2), pauseMsMax);
    });
    if (started.pid !== undefined) events.onStarted(layout, started.pid);
  };

  start();
  return {
    layout,
    get pid() {
      return child?.pid ?? 0;
    },
    get diedEarly() {
      return diedEarly;
    },
    get ended() {
      return ended;
    },
    stop: async (graceMs) => {
      stopping = true;
      clearTimeout(timer);
      const running = child;
      if (running === undefined) return;
      const gone = new Promise<void>((resolve) => running.once('exit', () => resolve()));
      running.kill('SIGTERM');
      const force = setTimeout(() => running.kill('SIGKILL'), graceMs);
      await gone;
      clearTimeout(force);
    },
  };
};
