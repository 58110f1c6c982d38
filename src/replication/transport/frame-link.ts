// Framing over a byte stream: [length of the rest, u32 LE][kind u8][payload]. Frames sent in one
// turn of the event loop are batched into one write. The length of an incoming frame is checked
// before it is buffered, against a limit that is small until the peer is admitted.

import { FrameQueue, FrameSplitter } from '#base/io/frames.ts';
import { countBulk } from '#base/io/garbage-collector.ts';
import { keepaliveIntervalMs } from './limits.ts';

/** The subset of a socket that a link uses. */
export interface ByteStream {
  readonly writableLength: number;
  write(bytes: Uint8Array): boolean;
  on(event: 'data', listener: (chunk: Buffer) => void): unknown;
}

export interface FrameLinkOptions {
  /** The frame size limit until {@link FrameLink.raiseFrameLimit}. */
  readonly frameBytesMax: number;
  /** The callback may keep `payload`. Returning false stops the link permanently. */
  readonly onFrame: (kind: number, payload: Buffer) => boolean;
  /** Called after the last complete frame of each chunk. */
  readonly onChunkEnd: () => void;
  /** Called for an invalid frame length. The owner must close the stream. */
  readonly onBroken: (reason: string) => void;
  readonly monotonicMs: () => number;
}

/** Encodes a single frame. */
export const frameOf = (kind: number, payload: Uint8Array): Buffer => {
  const queue = new FrameQueue();
  queue.push(payload, kind);
  return queue.take();
};

/** The framing of one connection, both directions. */
export class FrameLink {
  readonly #stream: ByteStream;
  readonly #options: FrameLinkOptions;
  #frameBytesMax: number;
  readonly #queue = new FrameQueue();
  readonly #splitter: FrameSplitter;
  #stopped = false;
  /** When the first byte of the frame that is still incomplete arrived; undefined when none is. */
  #partialSinceMs: number | undefined;
  #receivedMs: number;
  /** Idle time accumulated up to #countedMs. */
  #silentMs = 0;
  #countedMs: number;
  #sentMs: number;
  #flushes = 0;

  constructor(stream: ByteStream, options: FrameLinkOptions) {
    this.#stream = stream;
    this.#options = options;
    this.#frameBytesMax = options.frameBytesMax;
    this.#receivedMs = options.monotonicMs();
    this.#countedMs = this.#receivedMs;
    this.#sentMs = this.#receivedMs;
    this.#splitter = new FrameSplitter({
      acceptsLength: (length) => this.#acceptsLength(length),
      onFrame: (content) => {
        if (!options.onFrame(content.readUInt8(0), content.subarray(1))) this.stop();
        return !this.#stopped;
      },
    });
    stream.on('data', (chunk) => this.#receive(chunk));
  }

  /** Bytes that are queued here or wait in the stream. */
  get unsentBytes(): number {
    return this.#queue.bytes + this.#stream.writableLength;
  }

  /** The number of writes. Frames queued at a lower count have been written to the stream. */
  get flushes(): number {
    return this.#flushes;
  }

  /** The monotonic time at which data last arrived. */
  get receivedMs(): number {
    return this.#receivedMs;
  }

  /**
   * The time since data last arrived, accumulated over periodic calls. Each call adds at most one
   * keepalive interval, because a pause of this machine may have paused the peer too.
   */
  silentMs(nowMs: number): number {
    const sinceMs = Math.max(0, nowMs - this.#countedMs);
    this.#silentMs += Math.min(sinceMs, keepaliveIntervalMs);
    this.#countedMs = nowMs;
    return this.#silentMs;
  }

  /** When something was last queued. */
  get sentMs(): number {
    return this.#sentMs;
  }

  /** When the first byte of the incomplete frame arrived, or undefined if there is none. */
  get partialSinceMs(): number | undefined {
    return this.#partialSinceMs;
  }

  /** How much of the incomplete frame has arrived, or 0 if there is none. */
  get partialBytes(): number {
    return this.#splitter.partialBytes;
  }

  /** Raises the frame size limit once the peer is admitted. */
  raiseFrameLimit(frameBytesMax: number): void {
    this.#frameBytesMax = frameBytesMax;
  }

  /** Queues a frame; the caller must not modify `payload` afterwards. */
  send(kind: number, payload: Uint8Array): void {
    if (this.#stopped) return;
    this.#sentMs = this.#options.monotonicMs();
    if (this.#queue.bytes === 0) setImmediate(() => this.flush());
    this.#queue.push(payload, kind);
  }

  /** Writes all queued frames now. */
  flush(): void {
    if (this.#queue.bytes === 0) return;
    this.#flushes += 1;
    countBulk(this.#queue.bytes);
    this.#queue.writeTo(this.#stream);
  }

  /** Stops reading and writing, and discards buffered data. */
  stop(): void {
    this.#stopped = true;
    this.#queue.clear();
    this.#splitter.stop();
    this.#partialSinceMs = undefined;
  }

  #receive(chunk: Buffer): void {
    countBulk(chunk.length);
    if (this.#stopped) return;
    this.#receivedMs = this.#options.monotonicMs();
    this.#countedMs = this.#receivedMs;
    this.#silentMs = 0;
    if (this.#splitter.push(chunk) > 0) {
      this.#partialSinceMs = undefined;
      this.#options.onChunkEnd();
    }
    if (this.#splitter.isInFrame) this.#partialSinceMs ??= this.#receivedMs;
  }

  #acceptsLength(length: number): boolean {
    if (length >= 1 && length <= this.#frameBytesMax) return true;
    this.#options.onBroken(`a frame of ${length} bytes is outside 1..${this.#frameBytesMax}`);
    return false;
  }
}
