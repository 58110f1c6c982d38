// A child that lives and says nothing: stopped, or caught in a loop. Its pipe stays open, so only a
// question finds it.
import type { Channel, Method } from './channel.ts';

const lookEveryMs = 1000;

/**
 * Asks once a second while the IPC channel is open, and calls `onSilent`, once, when a question has
 * had no answer for `looksMax` looks. Looks count, not time: when the machine stands still, both
 * do.
 */
export const watchResponses = (
  channel: Channel,
  question: Method<undefined, undefined>,
  looksMax: number,
  onSilent: () => void,
): void => {
  let looks = 0;
  const timer = setInterval(() => {
    looks += 1;
    if (channel.closed || looks > looksMax) clearInterval(timer);
    if (channel.closed) return;
    if (looks > looksMax) onSilent();
    else if (looks === 1) {
      channel.call(question, undefined, () => {
        looks = 0;
      });
    }
  }, lookEveryMs).unref();
};
