// Frames over a byte stream. All frames sent in one event loop turn share one write.
import { InvariantError } from '#base/invariant.ts';
import { FrameQueue, FrameSplitter } from '#base/io/frames.ts';
import { countBulk } from '#base/io/garbage-collector.ts';

/** A socket or a child's pipe. */
export interface ByteStream {
  /** Bytes still buffered in this process. */
  readonly writableLength: number;
  /** True if the stream closed, possibly before listeners were attached. */
  readonly destroyed?: boolean;
  /** Calls `onWritten` asynchronously once the kernel has accepted the bytes. */
  write(bytes: Uint8Array, onWritten?: () => void): boolean;
  on(event: 'data', listener: (chunk: Buffer) => void): unknown;
  on(event: 'close', listener: () => void): unknown;
  on(event: 'error', listener: (error: Error) => void): unknown;
  destroy(): unknown;
  pause?(): unknown;
  resume?(): unknown;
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
  /** Called before the link closes because a frame of this length exceeds `frameBytesMax`. */
  readonly onOversized?: (length: number) => void;
  /** Called after all frames of a chunk were dispatched, so that replies can be batched. */
  readonly onBatchEnd?: () => void;
  /** Called once; `reason` is undefined for an orderly end. */
  readonly onClose: (reason: Error | undefined) => void;
}

/** Limits of `gathers`: about 100 small writes, and a number of turns. */
const gatheredBytesMax = 24 * 1024;
const gatheredTurnsMax = 32;
/** A request is read in one turn and may be passed on at the end of the next. */
const quietTurnsMax = 2;

/** An open link. Not for use after `close`. */
export class Link {
  readonly #stream: ByteStream;
  readonly #options: LinkOptions;
  readonly #queue = new FrameQueue();
  readonly #splitter: FrameSplitter;
  /** Set while a flush is scheduled. */
  #scheduledFlush: NodeJS.Immediate | undefined;
  #closed = false;
  /** The number of incomplete writes. */
  #pendingWrites = 0;
  #onDrained: (() => void) | undefined;

  constructor(stream: ByteStream, options: LinkOptions) {
    this.#stream = stream;
    this.#options = options;
    this.#splitter = new FrameSplitter({
      acceptsLength: (length) => this.#acceptsLength(length),
      onFrame: (payload) => {
        options.onFrame(payload);
        return !this.#closed;
      },
    });
    stream.on('data', (chunk) => {
      countBulk(chunk.length);
      try {
        if (this.#splitter.push(chunk) > 0 && !this.#closed) options.onBatchEnd?.();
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
    return this.#queue.bytes > 0;
  }

  /** The size of the frames that the kernel has not accepted yet. */
  get unsentBytes(): number {
    return this.#queue.bytes + this.#stream.writableLength;
  }

  /** Queues a frame. The caller must not modify `payload` afterwards. */
  send(payload: Uint8Array): void {
    if (this.#closed) return;
    this.#queue.push(payload);
    this.#scheduledFlush ??= setImmediate(this.#onTurnEnd, 1, 0, 0);
  }

  /** Writes all queued frames at once. Returns whether the stream accepted everything. */
  flush(): boolean {
    clearImmediate(this.#scheduledFlush);
    this.#scheduledFlush = undefined;
    if (this.#closed || this.#queue.bytes === 0) return this.#stream.writableLength === 0;
    this.#pendingWrites += 1;
    countBulk(this.#queue.bytes);
    this.#queue.writeTo(this.#stream, this.#onWritten);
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
    const bytes = this.#queue.bytes;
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
    this.#splitter.stop();
    this.#options.onClose(reason);
  }

  #acceptsLength(length: number): boolean {
    const { frameBytesMax } = this.#options;
    if (length <= frameBytesMax) return true;
    this.#options.onOversized?.(length);
    this.#stream.destroy();
    this.#end(new Error(`a frame of ${length} bytes exceeds ${frameBytesMax}`));
    return false;
  }
}
