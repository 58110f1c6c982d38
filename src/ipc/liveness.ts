// Detects a stopped or hung child. Its pipe stays open, so it must be pinged.
import type { Channel } from './channel.ts';

const checkIntervalMs = 1000;

/**
 * Pings once a second and calls `onSilent` once after `checksMax` checks without a response.
 * Counting checks instead of time tolerates pauses of the whole machine.
 */
export const watchLiveness = (
  channel: Pick<Channel, 'closed'>,
  ping: () => Promise<unknown>,
  checksMax: number,
  onSilent: () => void,
): void => {
  let checks = 0;
  const reset = (): void => {
    checks = 0;
  };
  const timer = setInterval(() => {
    checks += 1;
    if (channel.closed || checks > checksMax) clearInterval(timer);
    if (channel.closed) return;
    if (checks > checksMax) onSilent();
    else if (checks === 1) ping().then(reset, reset);
  }, checkIntervalMs).unref();
};
