// Passes the input of a WebSocket to ws, one frame at a time.
//
// By itself, ws parses everything that it was given, even after a pause or the end of the
// connection, and reports nothing of a message before its last fragment. Here input waits as plain
// bytes instead, each frame is charged, and what is left at the end of the connection is dropped.
import type { Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { socketChunkBytesMin } from '#http/limits.ts';
import { holdInput, releaseInput } from '#security/tls/socket-input.ts';
import { nextSlice, sliceMs } from '#service/time-slices.ts';
import { FrameBoundaries } from './frame-boundaries.ts';
import { type InputBudgets, inputCostUs } from './input-budget.ts';

/** While more than this waits, the connection is not read. */
const waitingBytesMax = 16 * 1024;
/** Messages that are served in one turn share their calls to other processes, and one write. */
const framesPerTurn = 64;
/** Much of a message's work comes after its frame is parsed, where the clock does not show it. */
const bytesPerTurn = 16 * 1024;

/** When this turn of the event loop first fed a socket. The process has one loop. */
let turnStartMs: number | undefined;

const endTurn = (): void => {
  turnStartMs = undefined;
};

const currentTurn = (): number => {
  if (turnStartMs === undefined) {
    turnStartMs = performance.now();
    setImmediate(endTurn);
  }
  return turnStartMs;
};

export interface FrameFeedOptions {
  /** ws must be listening to it already, and must not have had any input. */
  readonly socket: Socket;
  readonly budgets: InputBudgets;
  readonly owner: { readonly user: string };
  /** Called before ws gets a frame, or the part of one that has arrived. */
  readonly onPart: (bytes: number, frame: FrameBoundaries) => void;
  /** Called once, when no further message can come. */
  readonly onEnd: () => void;
  readonly onError: (error: unknown) => void;
}

export class FrameFeed {
  readonly #options: FrameFeedOptions;
  readonly #parse: (part: Buffer) => void;
  readonly #frame = new FrameBoundaries();
  #waiting: Buffer[] = [];
  #waitingBytes = 0;
  #state: 'flowing' | 'paused' | 'ended' = 'flowing';
  #isFeeding = false;
  /** What the socket has had in the turn that began at `startMs`. */
  #turn = { startMs: -1, frames: 0, bytes: 0, hasFinalFrame: false };

  constructor(options: FrameFeedOptions) {
    const { socket } = options;
    this.#options = options;
    const listeners = socket.listeners('data') as ((chunk: Buffer) => void)[];
    this.#parse = (part) => {
      for (const listener of listeners) listener.call(socket, part);
    };
    socket.removeAllListeners('data');
    socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    socket.once('end', () => this.end()).once('close', () => this.end());
  }

  get isPaused(): boolean {
    return this.#state === 'paused';
  }

  pause(): void {
    if (this.#state === 'flowing') this.#state = 'paused';
  }

  resume(): void {
    if (this.#state !== 'paused') return;
    this.#state = 'flowing';
    // The caller must not get a message in the middle of its own work.
    queueMicrotask(() => void this.#feed());
  }

  /** Discards all further input. It is still read, to notice when the client closes. */
  end(): void {
    if (this.#state === 'ended') return;
    this.#state = 'ended';
    this.#waiting = [];
    releaseInput(this.#options.socket, this);
    this.#options.onEnd();
  }

  #receive(chunk: Buffer): void {
    const { socket, budgets } = this.#options;
    budgets.spendOnRecord(socket, chunk.length);
    if (this.#state === 'ended') return;
    this.#waiting.push(chunk);
    this.#waitingBytes += chunk.length;
    void this.#feed();
    if (this.#isFull) holdInput(socket, this);
  }

  get #isFull(): boolean {
    const { length } = this.#waiting;
    return length > 0 && this.#waitingBytes + length * socketChunkBytesMin > waitingBytesMax;
  }

  async #feed(): Promise<void> {
    if (this.#isFeeding) return;
    const { socket, budgets, owner, onError } = this.#options;
    this.#isFeeding = true;
    try {
      while (this.#feedOneTurn()) {
        await nextTurn();
        if (budgets.isUsedUp(socket)) await nextSlice(owner.user);
      }
    } catch (error) {
      this.end();
      onError(error);
    }
    this.#isFeeding = false;
  }

  /** Returns whether input has to wait for the next turn. */
  #feedOneTurn(): boolean {
    const { socket, budgets, onPart } = this.#options;
    const frame = this.#frame;
    for (
      let chunk = this.#waiting[0];
      chunk && this.#state === 'flowing';
      chunk = this.#waiting[0]
    ) {
      const startMs = currentTurn();
      if (this.#turn.startMs !== startMs)
        this.#turn = { startMs, frames: 0, bytes: 0, hasFinalFrame: false };
      if (this.#isTurnOver(chunk)) return true;
      const part = this.#takePart(chunk);
      this.#turn.bytes += part.length;
      onPart(part.length, frame);
      this.#parse(part);
      if (!frame.isComplete) continue;
      budgets.spend(socket, inputCostUs.frame);
      if (frame.isClose) this.end();
      this.#turn.frames += 1;
      this.#turn.hasFinalFrame ||= frame.isFinal;
    }
    return false;
  }

  /**
   * Every socket gets one message in each turn. Further ones need a login, the user's budget, and
   * time in the one slice that all sockets share.
   */
  #isTurnOver(next: Buffer): boolean {
    const { socket, budgets, owner } = this.#options;
    const { startMs, frames, bytes, hasFinalFrame } = this.#turn;
    if (frames >= framesPerTurn) return true;
    if (!hasFinalFrame) return false;
    // A control frame has a turn to itself, so that the messages before a close frame are served.
    if (this.#frame.isControl || this.#frame.isControlNext(next)) return true;
    if (owner.user === '' || bytes >= bytesPerTurn || budgets.isUsedUp(socket)) return true;
    return performance.now() - startMs >= sliceMs;
  }

  /** Removes the next bytes that wait, at most up to the end of their frame. */
  #takePart(chunk: Buffer): Buffer {
    const length = this.#frame.advance(chunk);
    if (length === chunk.length) this.#waiting.shift();
    else this.#waiting[0] = chunk.subarray(length);
    this.#waitingBytes -= length;
    if (!this.#isFull) releaseInput(this.#options.socket, this);
    return chunk.subarray(0, length);
  }
}
