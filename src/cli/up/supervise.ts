// Runs a node as a child process and restarts it with backoff. The node exits when its standard
// input closes, so it cannot outlive the supervisor.

import { type ChildProcess, spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { extraCaEnvironment, proxyEnvironment } from '#config/process-environment.ts';
import { backoffMs } from '#io/timers.ts';
import { runtimeEnvironment, runtimeOptions, smallYoungGeneration } from '#ipc/child.ts';

const program = fileURLToPath(new URL('../main.ts', import.meta.url));

const retry = { firstMs: 200, maxMs: 5000 };
/** A node that has run this long is restarted without delay. */
const healthyMs = 10_000;

export interface NodeFiles {
  readonly name: string;
  readonly config: string;
  /** The path of the log file. */
  readonly log: string;
}

export interface SupervisorEvents {
  readonly onStarted: (node: NodeFiles, pid: number) => void;
  readonly onExited: (node: NodeFiles, reason: string, restarts: boolean) => void;
}

export interface SupervisedNode<Layout extends NodeFiles> {
  readonly layout: Layout;
  readonly pid: number;
  /** The exit reason, if the node will not be restarted. */
  readonly exitReason: string | undefined;
  /** The number of exits within ten seconds of starting. */
  readonly earlyExits: number;
  /** Sends SIGTERM, and SIGKILL after `graceMs`. Resolves when the node has exited. */
  stop(graceMs: number): Promise<void>;
}

/** Starts and supervises a node. `openLog` returns the file descriptor for its output. */
export const superviseNode = <Layout extends NodeFiles>(
  layout: Layout,
  restart: boolean,
  openLog: (path: string) => number,
  events: SupervisorEvents,
  runOptions: readonly string[] = [],
): SupervisedNode<Layout> => {
  let child: ChildProcess | undefined;
  let stopping = false;
  let exitReason: string | undefined;
  let earlyExits = 0;
  let failures = 0;
  let timer: NodeJS.Timeout | undefined;
  const log = openLog(layout.log);

  const start = (): void => {
    const startMs = performance.now();
    const newChild = spawn(
      process.execPath,
      [
        ...runtimeOptions,
        smallYoungGeneration,
        program,
        'run',
        '--config',
        layout.config,
        '--supervised',
        ...runOptions,
      ],
      {
        stdio: ['pipe', log, log],
        env: {
          PATH: '/usr/bin:/bin',
          ...runtimeEnvironment,
          ...extraCaEnvironment(),
          ...proxyEnvironment(),
        },
        // Ctrl-C must reach only the supervisor, which then stops the nodes cleanly.
        detached: true,
      },
    );
    child = newChild;
    newChild.once('error', (error) => {
      exitReason = error.message;
      events.onExited(layout, error.message, false);
    });
    newChild.once('exit', (code, signal) => {
      child = undefined;
      if (stopping) return;
      const reason = signal === null ? `exit code ${code ?? 0}` : signal;
      if (!restart) {
        exitReason = reason;
        events.onExited(layout, reason, false);
        return;
      }
      const isEarly = performance.now() - startMs <= healthyMs;
      if (isEarly) earlyExits += 1;
      failures = isEarly ? failures + 1 : 0;
      events.onExited(layout, reason, true);
      timer = setTimeout(start, backoffMs(retry, failures));
    });
    if (newChild.pid !== undefined) events.onStarted(layout, newChild.pid);
  };

  start();
  return {
    layout,
    get pid() {
      return child?.pid ?? 0;
    },
    get earlyExits() {
      return earlyExits;
    },
    get exitReason() {
      return exitReason;
    },
    stop: async (graceMs) => {
      stopping = true;
      clearTimeout(timer);
      const running = child;
      if (running === undefined) return;
      const exit = new Promise<void>((resolve) => running.once('exit', () => resolve()));
      running.kill('SIGTERM');
      const killTimer = setTimeout(() => running.kill('SIGKILL'), graceMs);
      await exit;
      clearTimeout(killTimer);
    },
  };
};
