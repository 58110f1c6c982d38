// Turns a person's file into text, by WHATWG's rule: a byte order mark chooses UTF-16, as
// PowerShell writes it, and anything else must be UTF-8. Other encodings are refused, because a
// guess would store the wrong characters without a word.
import { getBOMEncoding, legacyHookDecode, TextDecoder } from '@exodus/bytes/encoding-lite.js';
import { CodedError } from '#base/errors.ts';

/** Makes the error for a line that is not text. `reason` follows a subject, as in "line 3 ...". */
export type DecodingFault = (line: number, reason: string) => Error;

const conversionFrom = (encoding: string): string =>
  `convert it with: iconv -f ${encoding} -t UTF-8 FILE > NEW_FILE`;

const invalidReason = `is not valid UTF-8 or UTF-16; if the file is in Windows-1252 or Latin-1, ${conversionFrom('WINDOWS-1252')}`;
const nulReason = `has a NUL character; if the file is UTF-16 without a byte order mark, ${conversionFrom('UTF-16LE')}`;

/** Bounds the search for invalid bytes, and the strings that a large chunk becomes. */
const pieceBytes = 64 * 1024;

const decoderFor = (start: Uint8Array): InstanceType<typeof TextDecoder> =>
  new TextDecoder(getBOMEncoding(start) ?? 'utf-8', { fatal: true });

/** Decodes a file whose chunks may be cut anywhere. */
export class FileDecoder {
  readonly #fault: DecodingFault;
  /** A decoder that fails does not say where, so a second one stays a chunk behind to find that. */
  #decoders: readonly [ahead: Decoder, behind: Decoder] | undefined;
  /** A first byte, which may be half of a byte order mark. */
  #held: Uint8Array = new Uint8Array();
  #line = 1;

  constructor(fault: DecodingFault) {
    this.#fault = fault;
  }

  /**
   * Yields the text of the next chunk, or without one, that at the end of the file.
   *
   * @throws the error of `fault`, after yielding the text before the invalid bytes
   */
  *decode(chunk?: Uint8Array): Generator<string> {
    if (chunk === undefined) return yield* this.#decodePiece(new Uint8Array(), false);
    for (let at = 0; at < chunk.length; at += pieceBytes)
      yield* this.#decodePiece(chunk.subarray(at, at + pieceBytes), true);
  }

  *#decodePiece(piece: Uint8Array, stream: boolean): Generator<string> {
    let bytes = piece;
    if (this.#decoders === undefined) {
      if (this.#held.length > 0) bytes = Buffer.concat([this.#held, bytes]);
      this.#held = Uint8Array.from(bytes.subarray(0, 1));
      if (bytes.length < 2 && stream) return;
      this.#decoders = [decoderFor(bytes), decoderFor(bytes)];
    }
    const [ahead, behind] = this.#decoders;
    const text = tryDecoding(ahead, bytes, stream);
    if (text !== undefined) behind.decode(bytes, { stream });
    yield this.#countLines(text ?? textBeforeFault(behind, bytes));
    if (text === undefined) throw this.#fault(this.#line, invalidReason);
  }

  #countLines(text: string): string {
    // UTF-16 without its mark, and UTF-32, can be valid UTF-8 or UTF-16.
    if (this.#line === 1 && /^[^\n\0]*\0/.test(text)) throw this.#fault(1, nulReason);
    for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) this.#line += 1;
    return text;
  }
}

type Decoder = ReturnType<typeof decoderFor>;

const tryDecoding = (decoder: Decoder, bytes: Uint8Array, stream: boolean): string | undefined => {
  try {
    return decoder.decode(bytes, { stream });
  } catch {
    return undefined;
  }
};

const textBeforeFault = (decoder: Decoder, bytes: Uint8Array): string => {
  let text = '';
  for (let at = 0; at < bytes.length; at++) {
    const next = tryDecoding(decoder, bytes.subarray(at, at + 1), true);
    if (next === undefined) break;
    text += next;
  }
  return text;
};

/** The text of a stream. @throws the error of `fault`, after the text before the invalid bytes */
export async function* textOfStream(
  chunks: AsyncIterable<Uint8Array>,
  fault: DecodingFault,
): AsyncGenerator<string> {
  const decoder = new FileDecoder(fault);
  for await (const chunk of chunks) yield* decoder.decode(chunk);
  yield* decoder.decode();
}

/**
 * The text of a whole file, without its byte order mark.
 *
 * @param name what the error calls the file
 * @throws CodedError `bad_request`, which never quotes the file
 */
export const textOf = (bytes: Uint8Array, name: string): string => {
  const decoder = new FileDecoder(
    (line, reason) => new CodedError('bad_request', `${name}: line ${line} ${reason}`),
  );
  return [...decoder.decode(bytes), ...decoder.decode()].join('');
};

/** The start of a file, only for recognizing it: bytes that are not text become U+FFFD. */
export const previewOf = (start: Uint8Array): string => legacyHookDecode(start);
