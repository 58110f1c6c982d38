// Detects a stopped or hung child. Its pipe stays open, so it must be pinged.
import { watchProgress } from '#base/io/hang-detection.ts';

const pingIntervalMs = 1000;

/**
 * Pings once a second, until a ping rejects. Calls `onSilent` if the child works or stalls for
 * `silentMs` without a response. Time in which it waits for a core does not count.
 *
 * @param onStalled see `watchProgress`
 */
export const watchLiveness = (
  pid: number,
  ping: () => Promise<unknown>,
  silentMs: number,
  onSilent: () => void,
  onStalled?: () => void,
): void => {
  const limits = { cpuMs: silentMs, stalledMs: silentMs };
  const check = (): void => {
    const stopWatching = watchProgress(pid, limits, onSilent, onStalled);
    ping()
      .finally(stopWatching)
      .then(schedule, () => undefined);
  };
  const schedule = (): unknown => setTimeout(check, pingIntervalMs).unref();
  schedule();
};
