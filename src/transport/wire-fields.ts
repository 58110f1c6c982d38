// Strict field-level parsing of peer messages. A known field must have the right wire type and may
// repeat only if declared so. Unknown fields are skipped, to allow rolling upgrades.

import { CodedError } from '#errors.ts';
import { isNodeName, type NodeName } from '#identity/names.ts';
import { WireReader, wireType } from '#protocol/wire.ts';

export type FieldType = 'varint' | 'bytes' | 'repeated';

/** The error for malformed input, caught by {@link tryDecode}. */
export const decodeError = (reason: string): CodedError => new CodedError('bad_request', reason);

/** A decoded value, or why there is none. */
export type Decoded<T> =
  | { readonly kind: 'ok'; readonly value: T }
  | { readonly kind: 'broken'; readonly reason: string };

/** Runs a decoder and converts `bad_request` errors to a result. Other errors propagate. */
export const tryDecode = <T>(decode: () => T): Decoded<T> => {
  try {
    return { kind: 'ok', value: decode() };
  } catch (error) {
    if (error instanceof CodedError && error.code === 'bad_request') {
      return { kind: 'broken', reason: error.message };
    }
    throw error;
  }
};

/** The fields of one message. */
export class WireFields {
  readonly #varints = new Map<number, number>();
  readonly #bytes = new Map<number, Buffer[]>();

  /**
   * @param types the known fields by number
   * @param repeatedMax most elements of one repeated field
   * @throws CodedError `bad_request`
   */
  constructor(
    payload: Uint8Array,
    types: Readonly<Record<number, FieldType>>,
    repeatedMax: number,
  ) {
    const reader = new WireReader(payload);
    while (!reader.done) {
      const tag = reader.tag();
      const field = Math.floor(tag / 8);
      const type = types[field];
      if (type === undefined) {
        reader.skip(tag);
        continue;
      }
      if (tag % 8 !== (type === 'varint' ? wireType.varint : wireType.bytes)) {
        throw decodeError(`field ${field} has wire type ${tag % 8}`);
      }
      if (type === 'varint') {
        if (this.#varints.has(field)) throw decodeError(`field ${field} occurs twice`);
        this.#varints.set(field, reader.varint());
        continue;
      }
      const values = this.#bytes.get(field) ?? [];
      if (values.length >= (type === 'repeated' ? repeatedMax : 1)) {
        throw decodeError(`field ${field} occurs too often`);
      }
      values.push(reader.bytes());
      this.#bytes.set(field, values);
    }
  }

  /** A number; 0 when absent. */
  varint(field: number): number {
    return this.#varints.get(field) ?? 0;
  }

  /** A flag; false when absent. */
  flag(field: number): boolean {
    const value = this.varint(field);
    if (value > 1) throw decodeError(`field ${field} is not a boolean`);
    return value === 1;
  }

  /** Bytes, a view into the payload; empty when absent. */
  bytes(field: number): Buffer {
    return this.#bytes.get(field)?.[0] ?? Buffer.alloc(0);
  }

  /** Every element of a repeated field, views into the payload. */
  repeated(field: number): readonly Buffer[] {
    return this.#bytes.get(field) ?? [];
  }

  /** A required node name. */
  nodeName(field: number): NodeName {
    return decodeNodeName(this.bytes(field));
  }
}

/** A node's name from its bytes. */
export const decodeNodeName = (bytes: Buffer): NodeName => {
  const text = bytes.toString('latin1');
  if (!isNodeName(text)) throw decodeError('a node name is missing or malformed');
  return text;
};

/** @throws CodedError `bad_request` unless the text is short printable ASCII */
export const requirePrintableText = (text: string, lengthMax: number): string => {
  if (text.length <= lengthMax && /^[\x20-\x7e]*$/.test(text)) return text;
  throw decodeError(`a field is not printable text of at most ${lengthMax} characters`);
};
