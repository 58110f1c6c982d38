// Tells systemd how a node stands (sd_notify), when systemd asked for it. Node.js has no datagram
// sockets of the UNIX family, so systemd's own command carries the word; a service then needs
// NotifyAccess=all, because the word comes from another process than the service's first.
import { spawn } from 'node:child_process';

const command = '/usr/bin/systemd-notify';

/** Assignments as sd_notify(3) has them. */
export type Word = 'READY=1' | 'STOPPING=1' | 'WATCHDOG=1';

/**
 * How long the command may take. A machine that starts is busy, and a service that systemd never
 * hears to be ready is ended; the other words come again, or are of no use later.
 */
const patienceMs: Readonly<Record<Word, number>> = {
  'READY=1': 60_000,
  'STOPPING=1': 5000,
  'WATCHDOG=1': 5000,
};

/**
 * Says it; resolves when systemd has it. Without `NOTIFY_SOCKET` nobody asked, and nothing is done.
 *
 * @param onFailed told what went wrong: a word that does not arrive is no reason to end
 */
export const notifySystemd = (
  word: Word,
  environment: Readonly<Record<string, string | undefined>>,
  onFailed: (reason: string) => void,
): Promise<void> => {
  const socket = environment['NOTIFY_SOCKET'];
  if (socket === undefined || socket === '') return Promise.resolve();
  return new Promise((resolve) => {
    const child = spawn(command, [word], {
      stdio: 'ignore',
      env: { NOTIFY_SOCKET: socket },
      timeout: patienceMs[word],
    });
    child.once('error', (error) => {
      onFailed(error.message);
      resolve();
    });
    child.once('exit', (code) => {
      if (code !== 0) onFailed(`${command} ended with ${code}`);
      resolve();
    });
  });
};

// Tells systemd's watchdog that the node's loop turns (sd_watchdog_enabled(3)). It is fed only for
// turns of the loop that ticks, logs and votes: timers that still fire prove nothing, and systemd
// ends and starts again what is silent for too long.

/** What it needs of the process. */
export interface WatchdogOptions {
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly pid: number;
  /** How often the node's loop went round so far. */
  readonly turns: () => number;
  readonly feed: () => void;
}

/**
 * How often to feed it, milliseconds: half of what systemd waits. Undefined: nobody asked for it,
 * or asked another process.
 */
export const watchdogEveryMs = (
  environment: WatchdogOptions['environment'],
  pid: number,
): number | undefined => {
  const { WATCHDOG_USEC: microseconds = '', WATCHDOG_PID: meant = '' } = environment;
  if (!/^[1-9]\d{0,15}$/.test(microseconds)) return undefined;
  if (meant !== '' && meant !== String(pid)) return undefined;
  return Math.max(1, Math.floor(Number(microseconds) / 2000));
};

/** One look: feeds when the loop went round since the last one. */
export const watchdogLook = ({
  turns,
  feed,
}: Pick<WatchdogOptions, 'turns' | 'feed'>): (() => void) => {
  let seen = turns();
  return () => {
    const now = turns();
    if (now === seen) return;
    seen = now;
    feed();
  };
};

/** Feeds it until the process ends, when systemd asked for that. */
export const startWatchdog = (options: WatchdogOptions): void => {
  const everyMs = watchdogEveryMs(options.environment, options.pid);
  if (everyMs === undefined) return;
  // The longest that a timer takes; nobody waits for 24 days.
  setInterval(watchdogLook(options), Math.min(everyMs, 2 ** 31 - 1)).unref();
};
