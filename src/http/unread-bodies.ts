// What a client still sends when its answer is there already. A connection that is closed with
// bytes unread is reset, and the client never reads why its request was refused.
import type { IncomingMessage } from 'node:http';
import { unreadBodyMsMax, unreadBytesPerMs } from './front-limits.ts';

/** Bodies that pass by now: they share one pace, or decrypting them would be all that is done. */
let passing = 0;

/** Lets the rest of a body pass by, for a while; `done` is called once, then or when all is in. */
export const passBy = (message: IncomingMessage, done: () => void): void => {
  let [over, bytes] = [false, 0];
  passing += 1;
  const finish = (): void => {
    if (over) return;
    over = true;
    passing -= 1;
    clearTimeout(timer);
    done();
  };
  const timer = setTimeout(finish, unreadBodyMsMax);
  message.once('end', finish);
  message.once('close', finish);
  message.on('data', (chunk: Buffer) => {
    bytes += chunk.length;
    if (bytes < unreadBytesPerMs) return;
    bytes = 0;
    message.pause();
    setTimeout(() => message.resume(), passing).unref();
  });
  message.resume();
};
