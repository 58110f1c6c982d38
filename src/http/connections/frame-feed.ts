// Passes the input of a WebSocket to ws, one frame at a time.
//
// By itself, ws parses everything that it was given, even after a pause or the end of the
// connection, and reports nothing of a message before its last fragment. Here input waits as plain
// bytes instead, each frame is charged, and what is left at the end of the connection is dropped.
import type { Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { socketChunkBytesMin } from '#http/limits.ts';
import { nextSlice } from '#http/time-slices.ts';
import { holdInput, releaseInput } from '#security/tls/socket-input.ts';
import { FrameBoundaries } from './frame-boundaries.ts';
import { type InputBudgets, inputCostUs } from './input-budget.ts';

/** While more than this waits, the connection is not read. */
const waitingBytesMax = 16 * 1024;
/** A socket gets one message or control frame in each turn, or this many fragments. */
const fragmentsPerTurn = 64;

export interface FrameFeedOptions {
  /** ws must be listening to it already, and must not have had any input. */
  readonly socket: Socket;
  readonly budgets: InputBudgets;
  readonly owner: { readonly user: string };
  /** Called before ws gets a frame, or the part of one that has arrived. */
  readonly onPart: (bytes: number, frame: FrameBoundaries) => void;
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

  constructor(options: FrameFeedOptions) {
    const { socket } = options;
    this.#options = options;
    const listeners = socket.listeners('data');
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
    this.#state = 'ended';
    this.#waiting = [];
    releaseInput(this.#options.socket, this);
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

  /** Returns whether the socket has used up its turn. */
  #feedOneTurn(): boolean {
    const { socket, budgets, onPart } = this.#options;
    const frame = this.#frame;
    for (let fragments = 0; fragments < fragmentsPerTurn; ) {
      const part = this.#state === 'flowing' ? this.#takePart() : undefined;
      if (part === undefined) return false;
      onPart(part.length, frame);
      this.#parse(part);
      if (!frame.isComplete) continue;
      budgets.spend(socket, inputCostUs.frame);
      if (frame.isClose) this.end();
      if (frame.isFinal) break;
      fragments += 1;
    }
    return true;
  }

  /** Removes the next bytes that wait, at most up to the end of their frame. */
  #takePart(): Buffer | undefined {
    const [chunk] = this.#waiting;
    if (chunk === undefined) return undefined;
    const length = this.#frame.advance(chunk);
    if (length === chunk.length) this.#waiting.shift();
    else this.#waiting[0] = chunk.subarray(length);
    this.#waitingBytes -= length;
    if (!this.#isFull) releaseInput(this.#options.socket, this);
    return chunk.subarray(0, length);
  }
}
