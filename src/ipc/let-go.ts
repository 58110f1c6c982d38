// How a node parts with a child that works on files of its own: the pipe is closed, the child
// tidies up and ends, and one that does not is killed.

import type { Channel } from './channel.ts';
import type { Child } from './child.ts';

/** Lets the child go, once however often it is called; it is killed after `killAfterMs`. */
export const letGo = (
  child: Pick<Child, 'kill' | 'ended'>,
  channel: Pick<Channel, 'close'>,
  killAfterMs: number,
): (() => void) => {
  let released = false;
  return () => {
    if (released) return;
    released = true;
    const timer = setTimeout(() => child.kill(), killAfterMs);
    void child.ended.then(() => clearTimeout(timer));
    channel.close();
  };
};
