// Detects a stopped or hung child. Its pipe stays open, so it must be pinged.
import type { Channel, Method } from './channel.ts';

const checkEveryMs = 1000;

/**
 * Pings once a second and calls `onSilent` once after `checksMax` checks without a response.
 * Counting checks instead of time tolerates pauses of the whole machine.
 */
export const watchResponses = (
  channel: Channel,
  question: Method<undefined, undefined>,
  checksMax: number,
  onSilent: () => void,
): void => {
  let looks = 0;
  const timer = setInterval(() => {
    looks += 1;
    if (channel.closed || looks > checksMax) clearInterval(timer);
    if (channel.closed) return;
    if (looks > checksMax) onSilent();
    else if (looks === 1) {
      channel.call(question, undefined, () => {
        looks = 0;
      });
    }
  }, checkEveryMs).unref();
};
