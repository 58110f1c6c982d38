// What a client still sends when its answer is there already. A connection that is closed with
// bytes unread is reset, and the client never reads why its request was refused.
import type { IncomingMessage } from 'node:http';
import {
  unreadBodyMsMax,
  unreadBurstBytes,
  unreadBytesPerMs,
  unreadRefillBytesPerMs,
} from './front-limits.ts';

/**
 * The bodies that pass by at one front. They share a pace, or decrypting them would be all that is
 * done; each user has a token bucket: a mistake now and then passes quickly, a flood does not.
 */
export class UnreadBodies {
  readonly #nowMs: () => number;
  #passing = 0;
  /** By user: as many as auth files have named. */
  readonly #buckets = new Map<string, { readonly bytes: number; readonly atMs: number }>();

  /** @param nowMs a monotonic clock */
  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Lets the rest of a body pass by, for a while; `done` is called once, then or at its end. */
  passBy(message: IncomingMessage, user: string, done: () => void): void {
    let [over, bytes] = [false, 0];
    this.#passing += 1;
    const finish = (): void => {
      if (over) return;
      over = true;
      this.#passing -= 1;
      clearTimeout(timer);
      done();
    };
    const timer = setTimeout(finish, unreadBodyMsMax);
    message.once('end', finish);
    message.once('close', finish);
    message.on('data', (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes < unreadBytesPerMs) return;
      message.pause();
      setTimeout(() => message.resume(), this.#pauseMsBehind(user, bytes)).unref();
      bytes = 0;
    });
    message.resume();
  }

  #pauseMsBehind(user: string, bytes: number): number {
    const now = this.#nowMs();
    const before = this.#buckets.get(user) ?? { bytes: unreadBurstBytes, atMs: now };
    const refilled = before.bytes + (now - before.atMs) * unreadRefillBytesPerMs;
    // No debt outlasts the bodies that made it.
    const debtMax = unreadBodyMsMax * unreadRefillBytesPerMs;
    const left = Math.max(-debtMax, Math.min(unreadBurstBytes, refilled) - bytes);
    this.#buckets.set(user, { bytes: left, atMs: now });
    return Math.max(this.#passing, -left / unreadRefillBytesPerMs);
  }
}
