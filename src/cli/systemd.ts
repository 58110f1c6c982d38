// Readiness and watchdog notifications for systemd. Node.js has no UNIX datagram sockets, so they
// are sent through systemd-notify. The unit therefore needs NotifyAccess=all.
import { spawn } from 'node:child_process';

const command = '/usr/bin/systemd-notify';

/** See sd_notify(3). */
export type Notification = 'READY=1' | 'STOPPING=1' | 'WATCHDOG=1';

/** On a busy machine, a notification can take long, and systemd kills a service that sends none. */
const timeoutMs = 60_000;

/**
 * Sends a notification. Does nothing unless `NOTIFY_SOCKET` is set.
 *
 * @param onFailed receives the reason for a failure, which is never fatal
 */
export const notifySystemd = (
  notification: Notification,
  environment: Readonly<Record<string, string | undefined>>,
  onFailed: (reason: string) => void,
): Promise<void> => {
  const socket = environment['NOTIFY_SOCKET'];
  if (socket === undefined || socket === '') return Promise.resolve();
  return new Promise((resolve) => {
    const child = spawn(command, [notification], {
      stdio: 'ignore',
      env: { NOTIFY_SOCKET: socket },
      timeout: timeoutMs,
    });
    child.once('error', (error) => {
      onFailed(error.message);
      resolve();
    });
    child.once('exit', (code) => {
      if (code !== 0) onFailed(`${command} exited with code ${code}`);
      resolve();
    });
  });
};

export interface WatchdogOptions {
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly pid: number;
  /** The number of iterations of the node's main loop so far. */
  readonly tickCount: () => number;
  readonly feed: () => void;
}

/**
 * A sixth of the watchdog timeout in milliseconds, so that four notifications in a row can be lost.
 * Undefined if the watchdog is not enabled for this process. See sd_watchdog_enabled(3).
 */
export const watchdogIntervalMs = (
  environment: WatchdogOptions['environment'],
  pid: number,
): number | undefined => {
  const { WATCHDOG_USEC: microseconds = '', WATCHDOG_PID: watchedPid = '' } = environment;
  if (!/^[1-9]\d{0,15}$/.test(microseconds)) return undefined;
  if (watchedPid !== '' && watchedPid !== String(pid)) return undefined;
  return Math.max(1, Math.floor(Number(microseconds) / 6000));
};

/**
 * Returns a check that feeds the watchdog only if the main loop has advanced. A timer alone would
 * keep firing in a node that is stuck.
 */
export const createWatchdogCheck = ({
  tickCount,
  feed,
}: Pick<WatchdogOptions, 'tickCount' | 'feed'>): (() => void) => {
  let previous = tickCount();
  return () => {
    const current = tickCount();
    if (current === previous) return;
    previous = current;
    feed();
  };
};

/** Feeds the watchdog, if enabled, until the process exits. */
export const startWatchdog = (options: WatchdogOptions): void => {
  const intervalMs = watchdogIntervalMs(options.environment, options.pid);
  if (intervalMs === undefined) return;
  // Timers support at most 2^31 - 1 ms.
  setInterval(createWatchdogCheck(options), Math.min(intervalMs, 2 ** 31 - 1)).unref();
};
