// Frames over a byte stream. All frames sent in one event loop turn share one write.
//
// A frame is a payload after its length, a little-endian u32.
import { InvariantError } from '#invariant.ts';

/** A socket or a child's pipe. */
export interface ByteStream {
  /** Bytes still buffered in this process. */
  readonly writableLength: number;
  /** True if the stream closed, possibly before listeners were attached. */
  readonly destroyed?: boolean;
  /** Calls `onWritten` asynchronously once the kernel has accepted the bytes. */
  write(bytes: Buffer, onWritten?: () => void): boolean;
  on(event: 'data', listener: (chunk: Buffer) => void): unknown;
  on(event: 'close', listener: () => void): unknown;
  on(event: 'error', listener: (error: Error) => void): unknown;
  destroy(): unknown;
}

/** Settings of a link. */
export interface LinkOptions {
  readonly frameBytesMax: number;
  /**
   * Delays the flush until event loop turns add no more frames. No timer is used, so an idle
   * process waits only microseconds. Useful when each batch is expensive for the receiver.
   */
  readonly gathers?: boolean;
  /** Close the link if a handler throws. For sockets that other programs can open. */
  readonly closesOnError?: boolean;
  /** `payload` is a view into the received chunk. */
  readonly onFrame: (payload: Buffer) => void;
  /** Called after all frames of a chunk were dispatched, so that replies can be batched. */
  readonly onBatchEnd?: () => void;
  /** Called once; `reason` is undefined for an orderly end. */
  readonly onClose: (reason: Error | undefined) => void;
}

const lengthBytes = 4;
const initialBytes = 64 * 1024;
/** A buffer that grew beyond this size is released after the write. */
const reusedBytesMax = 1024 * 1024;

/** Limits of `gathers`: about 100 small writes, and a number of turns. */
const gatheredBytesMax = 24 * 1024;
const gatheredTurnsMax = 32;
/** A request is read in one turn and may be passed on at the end of the next. */
const quietTurnsMax = 2;

/** An open link. Not for use after `close`. */
export class Link {
  readonly #stream: ByteStream;
  readonly #options: LinkOptions;
  #out = Buffer.allocUnsafeSlow(initialBytes);
  #outLength = 0;
  /** Set while a flush is scheduled. */
  #scheduledFlush: NodeJS.Immediate | undefined;
  #closed = false;
  /** A full-size buffer for a partially received frame, and the bytes received so far. */
  #partialFrame: Buffer | undefined;
  #partialBytes = 0;
  /** The number of incomplete writes. */
  #pendingWrites = 0;
  #onDrained: (() => void) | undefined;

  constructor(stream: ByteStream, options: LinkOptions) {
    this.#stream = stream;
    this.#options = options;
    stream.on('data', (chunk) => {
      try {
        this.#receive(chunk);
      } catch (error) {
        if (options.closesOnError !== true || error instanceof InvariantError) throw error;
        this.close();
      }
    });
    stream.on('error', (error) => this.#end(error));
    stream.on('close', () => this.#end(undefined));
    if (stream.destroyed === true) setImmediate(() => this.#end(undefined));
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** Whether frames are queued for the next flush. */
  get hasQueuedFrames(): boolean {
    return this.#outLength > 0;
  }

  /** Queues a frame with a copy of `payload`. */
  send(payload: Uint8Array): void {
    if (this.#closed) return;
    this.#reserve(lengthBytes + payload.length);
    const offset = this.#out.writeUInt32LE(payload.length, this.#outLength);
    this.#out.set(payload, offset);
    this.#outLength = offset + payload.length;
    this.#scheduledFlush ??= setImmediate(this.#onTurnEnd, 1, 0, 0);
  }

  /** Writes all queued frames at once. Returns whether the stream accepted everything. */
  flush(): boolean {
    clearImmediate(this.#scheduledFlush);
    this.#scheduledFlush = undefined;
    if (this.#closed || this.#outLength === 0) return this.#stream.writableLength === 0;
    // The stream retains the buffer until it is written, so pass an exact-size copy. Allocating a
    // full-size buffer every turn would add GC pressure.
    let bytes: Buffer;
    if (this.#out.length > reusedBytesMax) {
      bytes = this.#out.subarray(0, this.#outLength);
      this.#out = Buffer.allocUnsafeSlow(initialBytes);
    } else {
      bytes = Buffer.allocUnsafe(this.#outLength);
      this.#out.copy(bytes, 0, 0, this.#outLength);
    }
    this.#outLength = 0;
    this.#pendingWrites += 1;
    this.#stream.write(bytes, this.#onWritten);
    return this.#stream.writableLength === 0;
  }

  /** Calls `done` once the data left over by {@link flush} has been written. */
  whenDrained(done: () => void): void {
    this.#onDrained = done;
  }

  /** Closes the link immediately, discarding unflushed frames. */
  close(): void {
    this.#stream.destroy();
    this.#end(undefined);
  }

  readonly #onTurnEnd = (turns: number, quietBefore: number, bytesBefore: number): void => {
    const bytes = this.#outLength;
    const quietTurns = bytes > bytesBefore ? 0 : quietBefore + 1;
    const canGather = bytes < gatheredBytesMax && turns < gatheredTurnsMax;
    if (this.#options.gathers === true && canGather && quietTurns < quietTurnsMax) {
      this.#scheduledFlush = setImmediate(this.#onTurnEnd, turns + 1, quietTurns, bytes);
    } else this.flush();
  };

  readonly #onWritten = (): void => {
    this.#pendingWrites -= 1;
    if (this.#pendingWrites > 0) return;
    const done = this.#onDrained;
    this.#onDrained = undefined;
    done?.();
  };

  #end(reason: Error | undefined): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#partialFrame = undefined;
    this.#options.onClose(reason);
  }

  #reserve(bytes: number): void {
    const offset = this.#outLength;
    if (offset + bytes > this.#out.length) {
      const grown = Buffer.allocUnsafeSlow(Math.max(this.#out.length * 2, offset + bytes));
      this.#out.copy(grown, 0, 0, offset);
      this.#out = grown;
    }
  }

  #receive(chunk: Buffer): void {
    const partialFrame = this.#partialFrame;
    let bytes = chunk;
    let consumed = 0;
    if (partialFrame !== undefined) {
      const copiedBytes = chunk.copy(partialFrame, this.#partialBytes);
      this.#partialBytes += copiedBytes;
      if (this.#partialBytes < partialFrame.length) return;
      this.#partialFrame = undefined;
      bytes = chunk.subarray(copiedBytes);
      // The length prefix is now complete, so the frame size is known.
      if (partialFrame.length === lengthBytes) bytes = Buffer.concat([partialFrame, bytes]);
      else consumed = this.#consume(partialFrame);
      if (this.#closed) return;
    }
    const consumedFromChunk = this.#consume(bytes);
    if (this.#closed) return;
    if (consumedFromChunk < bytes.length)
      this.#bufferPartialFrame(bytes.subarray(consumedFromChunk));
    if (consumed + consumedFromChunk > 0) this.#options.onBatchEnd?.();
  }

  /** Buffers a partial frame. Its length, if present, has been validated. */
  #bufferPartialFrame(start: Buffer): void {
    const hasLength = start.length >= lengthBytes;
    const length = hasLength ? lengthBytes + start.readUInt32LE(0) : lengthBytes;
    // Copy chunks as they arrive, to spread the cost of a large frame over several turns.
    this.#partialFrame = Buffer.allocUnsafe(length);
    this.#partialBytes = start.copy(this.#partialFrame);
  }

  /** Dispatches complete frames and returns the bytes consumed. */
  #consume(bytes: Buffer): number {
    let offset = 0;
    while (bytes.length - offset >= lengthBytes) {
      const length = bytes.readUInt32LE(offset);
      if (length > this.#options.frameBytesMax) {
        this.#stream.destroy();
        this.#end(new Error(`a frame of ${length} bytes exceeds ${this.#options.frameBytesMax}`));
        return offset;
      }
      const end = offset + lengthBytes + length;
      if (end > bytes.length) return offset;
      this.#options.onFrame(bytes.subarray(offset + lengthBytes, end));
      if (this.#closed) return end;
      offset = end;
    }
    return offset;
  }
}
