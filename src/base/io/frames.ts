// Frames over a byte stream, between processes and between nodes. A frame is its content after its
// length, a little-endian u32. Between nodes, the content starts with a byte for its kind.

const lengthBytes = 4;

/** From this size on, a write of its own costs less than a copy of the payload. */
const separateBytesMin = 128 * 1024;

interface Frame {
  readonly payload: Uint8Array;
  readonly kind: number | undefined;
}

interface FrameSink {
  write(bytes: Uint8Array, onWritten?: () => void): unknown;
}

const headerBytesOf = ({ kind }: Frame): number => lengthBytes + (kind === undefined ? 0 : 1);

/** Encodes frames into `bytes`, which may end after the last header. */
const encodeFrames = (frames: readonly Frame[], bytes: Buffer): Buffer => {
  let offset = 0;
  for (const { payload, kind } of frames) {
    offset = bytes.writeUInt32LE(payload.length + (kind === undefined ? 0 : 1), offset);
    if (kind !== undefined) offset = bytes.writeUInt8(kind, offset);
    if (offset < bytes.length) bytes.set(payload, offset);
    offset += payload.length;
  }
  return bytes;
};

/** Collects frames for one write. */
export class FrameQueue {
  /** The size of the queued frames, with their lengths. */
  bytes = 0;
  #frames: Frame[] = [];

  /** `payload` must not change until it has been written. */
  push(payload: Uint8Array, kind?: number): void {
    const frame = { payload, kind };
    this.#frames.push(frame);
    this.bytes += headerBytesOf(frame) + payload.length;
  }

  /** Returns the encoded frames, and empties the queue. */
  take(): Buffer {
    const bytes = encodeFrames(this.#frames, Buffer.allocUnsafe(this.bytes));
    this.clear();
    return bytes;
  }

  /** Writes the frames, and empties the queue. `onWritten` goes with the last write. */
  writeTo(sink: FrameSink, onWritten?: () => void): void {
    if (this.bytes < separateBytesMin) {
      sink.write(this.take(), onWritten);
      return;
    }
    const frames = this.#frames;
    this.clear();
    let [first, joinedBytes] = [0, 0];
    for (const [at, frame] of frames.entries()) {
      const isSeparate = frame.payload.length >= separateBytesMin;
      const isLast = at === frames.length - 1;
      joinedBytes += headerBytesOf(frame) + (isSeparate ? 0 : frame.payload.length);
      if (!isSeparate && !isLast) continue;
      const joined = encodeFrames(frames.slice(first, at + 1), Buffer.allocUnsafe(joinedBytes));
      if (isSeparate) sink.write(joined);
      sink.write(isSeparate ? frame.payload : joined, isLast ? onWritten : undefined);
      [first, joinedBytes] = [at + 1, 0];
    }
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
