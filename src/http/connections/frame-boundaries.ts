// Finds where WebSocket frames end (RFC 6455, 5.2). ws checks whether they are valid.

const headerBytesMin = 2;
const headerBytesMax = 14;
const maskBytes = 4;
/** In the first byte of a header. */
const finalBit = 0x80;
const controlBit = 0x08;
const opcodeBits = 0x0f;
const closeOpcode = 0x08;
/** In the second byte. Two of the lengths mean that a longer field follows. */
const maskBit = 0x80;
const lengthBits = 0x7f;
const lengthFieldBytes: Readonly<Record<number, number>> = { 126: 2, 127: 8 };

/** Follows the input of one connection. Its properties describe the frame of the last `advance`. */
export class FrameBoundaries {
  readonly #header = Buffer.alloc(headerBytesMax);
  #headerBytes = 0;
  /** Undefined until the header is complete. */
  #payloadBytesLeft: number | undefined;

  get isComplete(): boolean {
    return this.#payloadBytesLeft === 0;
  }

  /** It is a control frame, or the last one of a message. */
  get isFinal(): boolean {
    return (this.#header.readUInt8(0) & finalBit) !== 0;
  }

  get isControl(): boolean {
    return (this.#header.readUInt8(0) & controlBit) !== 0;
  }

  get isClose(): boolean {
    return (this.#header.readUInt8(0) & opcodeBits) === closeOpcode;
  }

  /** Whether `input`, which comes next, begins a control frame. */
  isControlNext(input: Buffer): boolean {
    return this.isComplete && (input.readUInt8(0) & controlBit) !== 0;
  }

  /** Consumes `input` up to the end of one frame, and returns the number of bytes consumed. */
  advance(input: Buffer): number {
    if (this.isComplete) {
      this.#headerBytes = 0;
      this.#payloadBytesLeft = undefined;
    }
    let offset = 0;
    while (this.#payloadBytesLeft === undefined) {
      if (offset === input.length) return offset;
      this.#header[this.#headerBytes++] = input.readUInt8(offset++);
      this.#payloadBytesLeft = this.#payloadLength();
    }
    const payloadBytes = Math.min(this.#payloadBytesLeft, input.length - offset);
    this.#payloadBytesLeft -= payloadBytes;
    return offset + payloadBytes;
  }

  /** Undefined while a part of the header is missing. */
  #payloadLength(): number | undefined {
    const second = this.#header.readUInt8(1);
    const fieldBytes = lengthFieldBytes[second & lengthBits] ?? 0;
    const wholeBytes = headerBytesMin + fieldBytes + (second & maskBit ? maskBytes : 0);
    if (this.#headerBytes < wholeBytes) return undefined;
    if (fieldBytes === 0) return second & lengthBits;
    return fieldBytes === 2
      ? this.#header.readUInt16BE(headerBytesMin)
      : Number(this.#header.readBigUInt64BE(headerBytesMin));
  }
}
