// Runs a node as a child process and restarts it with backoff. The node exits when its standard
// input closes, so it cannot outlive the supervisor.

import { type ChildProcess, spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { report, type StopRequest } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { backoffMs } from '#base/io/timers.ts';
import { runtimeEnvironment, runtimeOptions, smallYoungGeneration } from '#base/ipc/child.ts';
import { extraCaEnvironment, proxyEnvironment } from '#config/process-environment.ts';

const program = fileURLToPath(new URL('../main.ts', import.meta.url));

const retry = { firstMs: 200, maxMs: 5000 };
/** A node that has run this long is restarted without delay. */
const healthyMs = 10_000;
/** Startup has failed after this many exits. */
const exitsMax = 3;
/** A person or a test waits for a usual start. A long one need not be watched as closely. */
const poll = { usualStartMs: 3000, earlyMs: 15, laterMs: 100 };
const reminderIntervalMs = 60_000;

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
  /** It will not be restarted, or has exited repeatedly. */
  readonly hasFailed: boolean;
  /** `stop` has been called. */
  readonly isStopped: boolean;
  /** Sends `signal`, and SIGKILL after `graceMs`. Resolves when the node has exited. */
  stop(signal: 'SIGTERM' | 'SIGINT', graceMs: number): Promise<void>;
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
  let exitsLeft = restart ? exitsMax : 1;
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
      exitsLeft = 0;
      events.onExited(layout, error.message, false);
    });
    newChild.once('exit', (code, signal) => {
      child = undefined;
      if (stopping) return;
      const reason = signal === null ? `exit code ${code ?? 0}` : signal;
      exitsLeft -= 1;
      if (!restart) {
        events.onExited(layout, reason, false);
        return;
      }
      failures = performance.now() - startMs <= healthyMs ? failures + 1 : 0;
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
    get hasFailed() {
      return exitsLeft <= 0;
    },
    get isStopped() {
      return stopping;
    },
    stop: async (signal, graceMs) => {
      stopping = true;
      clearTimeout(timer);
      const running = child;
      if (running === undefined) return;
      const exit = new Promise<void>((resolve) => running.once('exit', () => resolve()));
      running.kill(signal);
      const killTimer = setTimeout(() => running.kill('SIGKILL'), graceMs);
      await exit;
      clearTimeout(killTimer);
    },
  };
};

/**
 * Polls a starting node until `probe` finds something. Resolves to undefined if interrupted. There
 * is no time limit: the machine may be slow, and the node may have a large database to receive.
 *
 * @throws CodedError `not_ready` if one of `nodes`, on which it may depend, fails to start
 */
export const waitForStart = async <Found>(
  { name, log }: NodeFiles,
  nodes: readonly SupervisedNode<NodeFiles>[],
  stop: StopRequest,
  probe: () => Promise<Found | false | undefined>,
): Promise<Found | undefined> => {
  const remind = (): void => report(`node ${name} is not ready yet; see ${log}`);
  const startMs = performance.now();
  const reminder = setInterval(remind, reminderIntervalMs);
  try {
    while (!stop.isRequested()) {
      const found = await probe();
      if (found) return found;
      const failed = nodes.find(({ hasFailed }) => hasFailed)?.layout;
      if (failed !== undefined) {
        const hint = `The reason is at the end of ${failed.log}`;
        throw new CodedError('not_ready', `node ${failed.name} failed to start`, { hint });
      }
      const isEarly = performance.now() - startMs < poll.usualStartMs;
      await new Promise((resolve) => setTimeout(resolve, isEarly ? poll.earlyMs : poll.laterMs));
    }
    return undefined;
  } finally {
    clearInterval(reminder);
  }
};
