// Framing over a byte stream: [length of the rest, u32 LE][kind u8][payload]. Frames sent in one
// turn of the event loop are batched into one write. The length of an incoming frame is checked
// before it is buffered, against a limit that is small until the peer is admitted.
import { keepaliveIntervalMs } from './limits.ts';

/** The subset of a socket that a link uses. */
export interface ByteStream {
  readonly writableLength: number;
  write(bytes: Buffer): boolean;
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

const headerBytes = 5;

const writeFrame = (bytes: Buffer, offset: number, kind: number, payload: Uint8Array): number => {
  bytes.writeUInt32LE(payload.length + 1, offset);
  bytes[offset + 4] = kind;
  bytes.set(payload, offset + headerBytes);
  return offset + headerBytes + payload.length;
};

/** Encodes a single frame. */
export const frameOf = (kind: number, payload: Uint8Array): Buffer => {
  const bytes = Buffer.allocUnsafe(headerBytes + payload.length);
  writeFrame(bytes, 0, kind, payload);
  return bytes;
};

/** The framing of one connection, both directions. */
export class FrameLink {
  readonly #stream: ByteStream;
  readonly #options: FrameLinkOptions;
  #frameBytesMax: number;
  #queued: { readonly kind: number; readonly payload: Uint8Array }[] = [];
  #queuedBytes = 0;
  #stopped = false;
  #partialChunks: Buffer[] = [];
  #partialBytes = 0;
  #neededBytes = 4;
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
    stream.on('data', (chunk) => this.#receive(chunk));
  }

  /** Bytes that are queued here or wait in the stream. */
  get unsentBytes(): number {
    return this.#queuedBytes + this.#stream.writableLength;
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

  /** Raises the frame size limit once the peer is admitted. */
  raiseFrameLimit(frameBytesMax: number): void {
    this.#frameBytesMax = frameBytesMax;
  }

  /** Queues a frame; the caller must not modify `payload` afterwards. */
  send(kind: number, payload: Uint8Array): void {
    if (this.#stopped) return;
    this.#sentMs = this.#options.monotonicMs();
    this.#queued.push({ kind, payload });
    this.#queuedBytes += headerBytes + payload.length;
    if (this.#queued.length === 1) setImmediate(() => this.flush());
  }

  /** Writes all queued frames now. */
  flush(): void {
    if (this.#stopped || this.#queued.length === 0) return;
    const bytes = Buffer.allocUnsafe(this.#queuedBytes);
    let offset = 0;
    for (const { kind, payload } of this.#queued) offset = writeFrame(bytes, offset, kind, payload);
    this.#queued = [];
    this.#queuedBytes = 0;
    this.#flushes += 1;
    this.#stream.write(bytes);
  }

  /** Stops reading and writing, and discards buffered data. */
  stop(): void {
    this.#stopped = true;
    this.#queued = [];
    this.#queuedBytes = 0;
    this.#partialChunks = [];
    this.#partialBytes = 0;
    this.#partialSinceMs = undefined;
  }

  #receive(chunk: Buffer): void {
    if (this.#stopped) return;
    this.#receivedMs = this.#options.monotonicMs();
    this.#countedMs = this.#receivedMs;
    this.#silentMs = 0;
    let bytes = chunk;
    if (this.#partialBytes > 0) {
      this.#partialChunks.push(chunk);
      this.#partialBytes += chunk.length;
      if (this.#partialBytes < this.#neededBytes) return;
      bytes = Buffer.concat(this.#partialChunks, this.#partialBytes);
      this.#partialChunks = [];
      this.#partialBytes = 0;
    }
    this.#partialSinceMs = undefined;
    const consumed = this.#consume(bytes);
    if (consumed > 0) this.#options.onChunkEnd();
    if (this.#stopped || consumed === bytes.length) return;
    this.#partialChunks = [bytes.subarray(consumed)];
    this.#partialBytes = bytes.length - consumed;
    this.#partialSinceMs = this.#receivedMs;
  }

  /** Delivers the complete frames and returns the number of bytes consumed. */
  #consume(bytes: Buffer): number {
    let offset = 0;
    this.#neededBytes = 4;
    while (bytes.length - offset >= 4) {
      const length = bytes.readUInt32LE(offset);
      if (length < 1 || length > this.#frameBytesMax) {
        this.#options.onBroken(`a frame of ${length} bytes is outside 1..${this.#frameBytesMax}`);
        return offset;
      }
      const end = offset + 4 + length;
      if (end > bytes.length) {
        this.#neededBytes = end - offset;
        return offset;
      }
      const kind = bytes[offset + 4] ?? 0;
      if (!this.#options.onFrame(kind, bytes.subarray(offset + headerBytes, end))) {
        this.stop();
        return end;
      }
      offset = end;
    }
    return offset;
  }
}
