// Runs TLS handshakes in a share of the process's time, with addresses taking turns.
//
// The client chooses when each step of its handshake arrives. Pacing the starts is therefore not
// enough: hundreds of clients could send their costly step at the same moment. So a lane keeps its
// sockets from being read, except for a few in each turn of the event loop.
import type { Socket } from 'node:net';
import { RoundRobin } from '#base/io/round-robin.ts';
import { SocketPool } from '#base/io/socket-pool.ts';
import { setReading } from './socket-input.ts';

/** The most connections of a lane in each stage. */
export interface LaneSizes {
  /** Connections that have sent their first bytes, and have no TLS state yet. */
  readonly waiting: number;
  /** Connections whose handshake has started, and that have not been released. */
  readonly authenticating: number;
  /** Handshakes whose input is read in one turn of the event loop, besides a new one. */
  readonly reading: number;
}

/** The TLS bytes that a client has sent before its handshake starts. */
export interface FirstBytes {
  /** The result of `sourceOf`. */
  readonly source: string;
  readonly bytes: Buffer;
}

/**
 * A connection is heavy if it may hold untrusted certificates: it has sent more than
 * `lightBytesMax` of a handshake, or has completed one without being trusted. Parsed certificates
 * take up to 60 times their size, so without a lower limit these connections could fill the memory.
 */
const heavyConnectionsMax = 32;
const lightBytesMax = 3 * 1024;
/** A lane gets this share of the time, and can save up `burstMs` of it. */
const timeShare = 1 / 3;
const burstMs = 100;
/**
 * The most that one turn is charged. The cost of a handshake is bounded, so a longer turn was spent
 * on other work. Charging all of it would stop the lane until honest handshakes time out.
 */
const chargeMsMax = 3 * burstMs;
/** About what an honest handshake and its login cost. See `refund`. */
const refundMs = 5;
/**
 * A handshake is not evicted for a waiting one before this age. In a flood, each would otherwise be
 * evicted by the next before it could finish.
 */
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

/**
 * A queue of handshakes with its own budget of CPU time. It works in turns: each charges the time
 * of the last turn, pauses the sockets that were read, and lets the next few be read.
 */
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
  /** The handshakes whose sockets are read in this turn. */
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
    this.#scheduleTurnNow();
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
    this.#scheduleTurnNow();
  }

  /** Frees the socket's place in the lane, which then neither evicts nor closes it. */
  release(socket: Socket): void {
    this.#authenticating.delete(socket);
    this.#heavy.delete(socket);
  }

  /** Gives back the time of a handshake that led to a login, so that users do not slow the lane. */
  refund(): void {
    this.#creditMs += refundMs;
  }

  /** Destroys every socket that was not released. */
  close(): void {
    this.#waiting.destroyAll();
    this.#authenticating.destroyAll();
  }

  #scheduleTurnNow(): void {
    if (this.#nextTurn === 'immediate') return;
    if (this.#nextTurn !== 'none') clearTimeout(this.#nextTurn);
    this.#nextTurn = 'immediate';
    setImmediate(() => this.#turn());
  }

  #scheduleTurnIn(ms: number): void {
    this.#nextTurn = setTimeout(() => this.#turn(), ms).unref();
  }

  #turn(): void {
    this.#nextTurn = 'none';
    this.#chargeLastTurn();
    this.#pauseAll();
    if (this.#waiting.size + this.#paused.size === 0) return;
    if (this.#creditMs < 0) {
      const untilRepaidMs = -this.#creditMs / timeShare;
      this.#scheduleTurnIn(untilRepaidMs);
      return;
    }
    this.#resumeNext();
    // No event reports input on a paused socket, so the lane has to poll. Without the delay, one
    // stalled handshake would keep the event loop spinning.
    if (this.#startNext()) this.#scheduleTurnNow();
    else this.#scheduleTurnIn(1);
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

  /** Whether starting a handshake would evict one that is younger than `patienceMs`. */
  #wouldEvictTooEarly(nowMs: number): boolean {
    const { victim } = this.#authenticating;
    const handshake = victim && this.#handshakes.get(victim);
    return handshake !== undefined && nowMs - handshake.startedMs < patienceMs;
  }

  /** Returns whether a handshake was started. */
  #startNext(): boolean {
    const startedMs = performance.now();
    if (this.#wouldEvictTooEarly(startedMs)) return false;
    let socket = this.#waiting.shift();
    // A destroyed socket stays in the pool until its 'close' event.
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
    // The queue has consumed these bytes, so OpenSSL would never see the ClientHello. Putting them
    // back after the start is in time: Node passes buffered input on in the next tick.
    socket.unshift(first.bytes);
    return true;
  }
}
