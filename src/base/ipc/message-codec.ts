// Messages between processes, as MessagePack. Only plain data is decoded, and only a bounded amount
// of it, because the sender may have been hijacked.

// This entry point omits the optional native module, which is no faster for small messages.
import { Packr, Unpackr } from 'msgpackr/pack';
import { CodedError } from '#base/errors.ts';
import { messageValuesMax, resultFrameBytesMax } from '#base/limits.ts';

/** The receiver keeps the field names of 64 records, so they must be small. */
const recordFieldsMax = 255;
const fieldNameCharactersMax = 64;

/**
 * A record names its fields only the first time on a channel. It cannot omit one, so an object with
 * an undefined property is sent as a map, which takes twice as long.
 */
const fitsRecord = (object: Record<string, unknown>): boolean => {
  let fields = 0;
  for (const name in object) {
    if (object[name] === undefined || name.length > fieldNameCharactersMax) return false;
    fields += 1;
  }
  return fields <= recordFieldsMax;
};

/**
 * All packers share a buffer, which grows to four times the size of a message and never shrinks. So
 * it is replaced after a large message. After a chunk of bulk data, that waits until no more
 * follow: a new buffer for each would make V8 collect four times as often.
 */
const [reusedBytesMax, chunkBytesMax] = [256 * 1024, 1280 * 1024];
const chunkPauseMs = 1000;
const freshBufferBytes = 8 * 1024;

const shrinkBuffer = (): void => new Packr().useBuffer(Buffer.allocUnsafeSlow(freshBufferBytes));

let shrinkTimer: NodeJS.Timeout | undefined;

const shrinkBufferAfter = (frameBytes: number): void => {
  if (frameBytes > chunkBytesMax) shrinkBuffer();
  else if (frameBytes > reusedBytesMax)
    shrinkTimer = shrinkTimer?.refresh() ?? setTimeout(shrinkBuffer, chunkPauseMs).unref();
};

export const messageTooLarge = (): CodedError =>
  new CodedError(
    'result_too_large',
    'This request needs too large a message between the processes of the node; split it',
  );

export const isMessageTooLarge = (error: unknown): error is CodedError =>
  error instanceof CodedError && error.code === 'result_too_large';

/** The encoder and decoder of one end of a channel. */
export class MessageCodec {
  readonly #isPortable: boolean;
  readonly #unpacker = new Unpackr({ sequential: true, mapsAsObjects: true });
  #packer: Packr;

  /** @param isPortable encodes only standard MessagePack */
  constructor(isPortable: boolean) {
    this.#isPortable = isPortable;
    this.#packer = this.#createPacker();
  }

  /**
   * @param isChecked the receiver uses `decodeUntrusted`
   * @throws CodedError `result_too_large` for a message that would end the channel
   */
  encode(message: unknown, isChecked = false): Buffer {
    try {
      const frame = this.#packer.pack(message);
      shrinkBufferAfter(frame.length);
      // Each value takes at least a byte, so those of a short frame need not be counted.
      const hasTooManyValues = isChecked && frame.length > messageValuesMax && !isPlainData(frame);
      if (hasTooManyValues || frame.length > resultFrameBytesMax) throw messageTooLarge();
      return frame;
    } catch (error) {
      // The packer would refer to records of this message, which the other end has not seen.
      this.#packer = this.#createPacker();
      throw error;
    }
  }

  /** Decodes a message from a process that is trusted. */
  decode(frame: Buffer): unknown {
    return this.#unpacker.unpack(frame);
  }

  /** Undefined unless the frame is one value of plain data. The codec is unusable afterwards. */
  decodeUntrusted(frame: Buffer): unknown {
    try {
      return isPlainData(frame) ? this.decode(frame) : undefined;
    } catch {
      return undefined;
    }
  }

  #createPacker(): Packr {
    const values = { skipValues: [undefined], encodeUndefinedAsNil: true, useToJSON: false };
    return new Packr({ ...values, sequential: true, useRecords: !this.#isPortable && fitsRecord });
  }
}

const token = {
  fixedArray: 0x90,
  fixedString: 0xa0,
  nil: 0xc0,
  fixedExtension: 0xd4,
  string8: 0xd9,
  array16: 0xdc,
} as const;

/** The type of msgpackr's extension that defines a record. */
const recordExtension = 0x72;

/**
 * Whether the frame has a bounded number of values, and no extension but records. msgpackr has no
 * option for either: a byte can become an object, and its extensions build cycles, errors, regular
 * expressions and huge integers. It does check declared lengths, and renames `__proto__`.
 *
 * @throws RangeError if the frame ends within a value
 */
const isPlainData = (frame: Buffer): boolean => {
  let offset = 0;
  for (let values = 0; offset < frame.length && values < messageValuesMax; values += 1) {
    const isExtension = frame[offset] === token.fixedExtension;
    offset = isExtension ? skipRecordDefinition(frame, offset) : skipToken(frame, offset);
  }
  return offset === frame.length;
};

/** The offset after a scalar or the header of a container. Infinity for any other token. */
const skipToken = (frame: Buffer, offset: number): number => {
  const first = frame[offset] ?? 0;
  const next = offset + 1;
  if (first < token.fixedString || first >= 0xe0) return next;
  if (first < token.nil) return next + first - token.fixedString;
  switch (first) {
    case token.nil:
    case 0xc2: // false
    case 0xc3: // true
      return next;
    case 0xcc: // uint 8
    case 0xd0: // int 8
      return next + 1;
    case 0xcd: // uint 16
    case 0xd1: // int 16
    case token.array16:
    case 0xde: // map 16
      return next + 2;
    case 0xce: // uint 32
    case 0xd2: // int 32
    case 0xdd: // array 32
    case 0xdf: // map 32
      return next + 4;
    case 0xcb: // float 64
    case 0xcf: // uint 64
    case 0xd3: // int 64
      return next + 8;
    case 0xc4: // bin 8
    case token.string8:
      return next + 1 + frame.readUInt8(next);
    case 0xc5: // bin 16
    case 0xda: // str 16
      return next + 2 + frame.readUInt16BE(next);
    case 0xc6: // bin 32
    case 0xdb: // str 32
      return next + 4 + frame.readUInt32BE(next);
    default:
      return Number.POSITIVE_INFINITY;
  }
};

/** A definition is the extension, an ID and an array of names. Infinity for anything else. */
const skipRecordDefinition = (frame: Buffer, start: number): number => {
  const header = frame.readUInt8(start + 3);
  const fields = header === token.array16 ? frame.readUInt16BE(start + 4) : header & 0x0f;
  const isArray = header === token.array16 || header - fields === token.fixedArray;
  if (frame[start + 1] !== recordExtension || !isArray || fields > recordFieldsMax)
    return Number.POSITIVE_INFINITY;
  let offset = skipToken(frame, start + 3);
  for (let field = 0; field < fields; field += 1) {
    const first = frame.readUInt8(offset);
    const isShortName = first === token.string8 || (first & 0xe0) === token.fixedString;
    if (!isShortName) return Number.POSITIVE_INFINITY;
    offset = skipToken(frame, offset);
  }
  return offset;
};
