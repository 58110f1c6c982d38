// Frames over a byte stream, between processes and between nodes. A frame is its content after its
// length, a little-endian u32. Between nodes, the content starts with a byte for its kind.

const lengthBytes = 4;

/** Collects frames for one write. */
export class FrameQueue {
  /** The size of the queued frames, with their lengths. */
  bytes = 0;
  #frames: { readonly payload: Uint8Array; readonly kind: number | undefined }[] = [];

  /** `payload` must not change until it is taken. */
  push(payload: Uint8Array, kind?: number): void {
    this.#frames.push({ payload, kind });
    this.bytes += lengthBytes + (kind === undefined ? 0 : 1) + payload.length;
  }

  /** Returns the encoded frames, and empties the queue. */
  take(): Buffer {
    const bytes = Buffer.allocUnsafe(this.bytes);
    let offset = 0;
    for (const { payload, kind } of this.#frames) {
      offset = bytes.writeUInt32LE(payload.length + (kind === undefined ? 0 : 1), offset);
      if (kind !== undefined) offset = bytes.writeUInt8(kind, offset);
      bytes.set(payload, offset);
      offset += payload.length;
    }
    this.clear();
    return bytes;
  }

  clear(): void {
    this.#frames = [];
    this.bytes = 0;
  }
}

/** Returning false from either function stops the splitter for good. */
export interface FrameReceiver {
  /** Called before anything of the frame is buffered. */
  readonly acceptsLength: (length: number) => boolean;
  /** `content` is a view into a chunk, unless the frame arrived in several. */
  readonly onFrame: (content: Buffer) => boolean;
}

/** Cuts the chunks of a stream into frames. */
export class FrameSplitter {
  readonly #receiver: FrameReceiver;
  #isStopped = false;
  /** The start of a length that was cut. */
  #cutLength: Buffer | undefined;
  /** Chunks are copied as they arrive, to spread the cost of a large frame over several turns. */
  #cutFrame: { readonly content: Buffer; filledBytes: number } | undefined;

  constructor(receiver: FrameReceiver) {
    this.#receiver = receiver;
  }

  /** Whether a frame has begun and is not complete. */
  get isInFrame(): boolean {
    return this.#cutLength !== undefined || this.#cutFrame !== undefined;
  }

  /** How much has arrived of the content of that frame. */
  get partialBytes(): number {
    return this.#cutFrame?.filledBytes ?? 0;
  }

  /** Delivers the frames that `chunk` completes, and returns their number. */
  push(chunk: Buffer): number {
    const bytes = this.#cutLength === undefined ? chunk : Buffer.concat([this.#cutLength, chunk]);
    this.#cutLength = undefined;
    let frames = 0;
    let offset = 0;
    if (this.#cutFrame !== undefined) {
      const { content } = this.#cutFrame;
      offset = bytes.copy(content, this.#cutFrame.filledBytes);
      this.#cutFrame.filledBytes += offset;
      if (this.#cutFrame.filledBytes < content.length) return 0;
      this.#cutFrame = undefined;
      frames += 1;
      if (!this.#receiver.onFrame(content)) this.stop();
    }
    while (!this.#isStopped && offset < bytes.length) {
      const start = offset + lengthBytes;
      if (start > bytes.length) {
        this.#cutLength = bytes.subarray(offset);
        break;
      }
      const length = bytes.readUInt32LE(offset);
      offset = start + length;
      if (!this.#receiver.acceptsLength(length)) this.stop();
      else if (offset > bytes.length) {
        const content = Buffer.allocUnsafe(length);
        this.#cutFrame = { content, filledBytes: bytes.copy(content, 0, start) };
      } else {
        frames += 1;
        if (!this.#receiver.onFrame(bytes.subarray(start, offset))) this.stop();
      }
    }
    return frames;
  }

  /** Discards buffered data, and ignores all further chunks. */
  stop(): void {
    this.#isStopped = true;
    this.#cutLength = undefined;
    this.#cutFrame = undefined;
  }
}
