// Runs TLS handshakes in a share of the process's time, with addresses taking turns.
//
// The client chooses when each step of its handshake arrives. Pacing the starts is therefore not
// enough: hundreds of clients could send their costly step at the same moment. So a lane keeps its
// sockets from being read, except for a few in each turn of the event loop.
import type { Socket } from 'node:net';
import { RoundRobin } from '#io/round-robin.ts';
import { SocketPool } from '#io/socket-pool.ts';
import { setReading } from './socket-input.ts';

/** The most connections of a lane in each stage. */
export interface LaneSizes {
  readonly waiting: number;
  readonly authenticating: number;
  /** Handshakes whose input is read in one turn of the event loop, besides a new one. */
  readonly reading: number;
}

/** The TLS bytes that a client has sent, and the source whose turns it takes. */
export interface FirstBytes {
  /** The result of `sourceOf`. */
  readonly source: string;
  readonly bytes: Buffer;
}

/**
 * Parsed certificates take up to 60 times their size. Only this many connections may stay that
 * have sent more than `lightBytesMax` of a handshake, or have completed one without being trusted.
 */
const heavyConnectionsMax = 32;
const lightBytesMax = 3 * 1024;
/** A lane gets this share of the time, and can save up `burstMs` of it. */
const timeShare = 1 / 3;
const burstMs = 100;
/** A longer turn has other causes. Charging all of it would make handshakes time out. */
const chargeMsMax = 3 * burstMs;
/** What an honest handshake and its login cost. A lane gets it back, so only failures slow it. */
const refundMs = 5;
/** A handshake is not evicted for a waiting one before this age, or none would ever finish. */
const patienceMs = 1000;
/** More handshakes at once slow each other down enough to need a longer timeout. */
const stormSize = 16;

const threadCpuMs = (): number => {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
};

interface Handshake {
  readonly socket: Socket;
  readonly source: string;
  readonly startedMs: number;
  /** The socket's `bytesRead` at the end of its last turn. */
  bytesRead: number;
  isComplete: boolean;
}

export class Lane {
  /** When it last had more than `stormSize` handshakes, by `performance.now`. */
  lastStormMs = -Infinity;
  readonly #start: (socket: Socket) => void;
  readonly #waiting: SocketPool<Socket>;
  readonly #authenticating: SocketPool<Socket>;
  readonly #heavy: SocketPool<Socket>;
  readonly #firstBytes = new WeakMap<Socket, FirstBytes>();
  readonly #handshakes = new WeakMap<Socket, Handshake>();
  /** Unfinished handshakes that are not read in this turn. */
  readonly #paused = new RoundRobin<Handshake>();
  /** Those that are. */
  readonly #reading: Handshake[] = [];
  readonly #readingMax: number;
  /** CPU time that handshakes may still use. No socket is read while it is negative. */
  #creditMs = burstMs;
  #lastTurn = { wallMs: 0, cpuMs: 0 };
  #nextTurn: 'none' | 'immediate' | NodeJS.Timeout = 'none';

  /**
   * @param start hands a TCP socket to the TLS server
   * @param evict closes a socket to make room for another
   */
  constructor(sizes: LaneSizes, start: (socket: Socket) => void, evict: (socket: Socket) => void) {
    this.#start = start;
    this.#readingMax = sizes.reading;
    this.#waiting = new SocketPool(sizes.waiting, evict);
    this.#authenticating = new SocketPool(sizes.authenticating, evict);
    this.#heavy = new SocketPool(heavyConnectionsMax, evict);
  }

  isWaiting(socket: Socket): boolean {
    return this.#waiting.has(socket);
  }

  /** Adds a socket, or updates the bytes of one that waits. */
  enqueue(socket: Socket, first: FirstBytes): void {
    this.#firstBytes.set(socket, first);
    this.#waiting.admit(socket, first.source);
    this.#hurry();
  }

  /**
   * Records that a socket's handshake has succeeded. That can only happen in a turn in which the
   * socket is read. The lane must not pause it at the end of that turn, as nothing would resume it.
   */
  complete(socket: Socket, isTrusted: boolean): void {
    const handshake = this.#handshakes.get(socket);
    if (handshake === undefined) return;
    handshake.isComplete = true;
    if (!isTrusted && this.#authenticating.has(socket)) this.#heavy.admit(socket, handshake.source);
    this.#hurry();
  }

  /** The socket no longer counts, and is never evicted. */
  release(socket: Socket): void {
    this.#authenticating.delete(socket);
    this.#heavy.delete(socket);
  }

  refund(): void {
    this.#creditMs += refundMs;
  }

  close(): void {
    this.#waiting.destroyAll();
    this.#authenticating.destroyAll();
  }

  #hurry(): void {
    if (this.#nextTurn === 'immediate') return;
    if (this.#nextTurn !== 'none') clearTimeout(this.#nextTurn);
    this.#nextTurn = 'immediate';
    setImmediate(() => this.#turn());
  }

  #sleep(ms: number): void {
    this.#nextTurn = setTimeout(() => this.#turn(), ms).unref();
  }

  #turn(): void {
    this.#nextTurn = 'none';
    this.#chargeLastTurn();
    this.#pauseAll();
    if (this.#waiting.size + this.#paused.size === 0) return;
    if (this.#creditMs < 0) {
      this.#sleep(-this.#creditMs / timeShare);
      return;
    }
    this.#resumeNext();
    if (this.#startNext()) this.#hurry();
    else this.#sleep(1);
  }

  /**
   * OpenSSL's time cannot be measured by itself, so a turn in which it had input is charged in
   * full. Other turns are free, or stalled handshakes would make the lane pay for all requests.
   */
  #chargeLastTurn(): void {
    const now = { wallMs: performance.now(), cpuMs: threadCpuMs() };
    const hadInput = this.#reading.some(({ socket, bytesRead }) => socket.bytesRead > bytesRead);
    const spentMs = hadInput ? Math.min(now.cpuMs - this.#lastTurn.cpuMs, chargeMsMax) : 0;
    const earnedMs = (now.wallMs - this.#lastTurn.wallMs) * timeShare;
    this.#creditMs = Math.min(burstMs, this.#creditMs + earnedMs - spentMs);
    this.#lastTurn = now;
  }

  #pauseAll(): void {
    for (const handshake of this.#reading.splice(0)) {
      const { socket, source, isComplete } = handshake;
      if (isComplete || socket.destroyed) continue;
      setReading(socket, false);
      handshake.bytesRead = socket.bytesRead;
      this.#paused.add(source, handshake);
      if (socket.bytesRead > lightBytesMax) this.#heavy.admit(socket, source);
    }
    if (this.#paused.size > stormSize) this.lastStormMs = performance.now();
  }

  #resumeNext(): void {
    while (this.#reading.length < this.#readingMax) {
      const handshake = this.#paused.shift();
      if (handshake === undefined) return;
      this.#reading.push(handshake);
      setReading(handshake.socket, true);
    }
  }

  /** Returns whether a handshake was started. */
  #startNext(): boolean {
    const { victim } = this.#authenticating;
    const victimStartedMs = (victim && this.#handshakes.get(victim)?.startedMs) ?? -Infinity;
    const startedMs = performance.now();
    if (startedMs - victimStartedMs < patienceMs) return false;
    let socket = this.#waiting.shift();
    while (socket?.destroyed === true) socket = this.#waiting.shift();
    const first = socket && this.#firstBytes.get(socket);
    if (socket === undefined || first === undefined) return false;
    this.#firstBytes.delete(socket);
    const handshake = { socket, source: first.source, startedMs, bytesRead: 0, isComplete: false };
    this.#handshakes.set(socket, handshake);
    this.#authenticating.admit(socket, first.source);
    this.#reading.push(handshake);
    socket.once('close', () => this.#paused.delete(handshake));
    this.#start(socket);
    // The queue has already read these bytes. Node passes them to OpenSSL in the next tick.
    socket.unshift(first.bytes);
    return true;
  }
}
