// The outcome chain: what this replica did, as one digest per applied index. Replicas compare it at
// equal index; a difference says that one of them computed something else. Codes go in, messages
// do not: their wording may change with a version.
//
// chain(index) = SHA-256(chain(index - 1), index u64, records), a record per statement: length u8
// of the result code's name and its bytes (0: success), rows affected i64, last insert id i64.
import { hash } from 'node:crypto';

/**
 * The chain is told for every entry whose index is a multiple of this, besides the last one of a
 * batch: batches differ between replicas, and chains can only be compared at equal index.
 */
export const outcomeMarkStride = 256;

/** The outcome chain after an entry. */
export interface OutcomeMark {
  readonly index: number;
  /** 32 bytes. */
  readonly chain: Uint8Array;
}

const digestBytes = 32;
const headBytes = digestBytes + 8;

// Asking for a buffer allocates memory outside the pool, at three times the cost.
const sha256 = (bytes: Buffer): Buffer => Buffer.from(hash('sha256', bytes, 'binary'), 'binary');

const viewOf = (bytes: Buffer): DataView =>
  new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);

/** Collects the records of one entry. */
export class OutcomeChain {
  #bytes = Buffer.allocUnsafe(128);
  // A view writes 64-bit integers several times faster than the buffer's own methods.
  #view = viewOf(this.#bytes);
  #length = headBytes;

  /** A statement's record; `code` is '' for success. */
  record(code: string, rowsAffected: number, lastInsertId: bigint): void {
    this.#reserve(1 + code.length + 16);
    this.#view.setUint8(this.#length, code.length);
    this.#length += 1;
    if (code !== '') this.#length += this.#bytes.write(code, this.#length, 'latin1');
    // Rows affected are at most 2^31 - 1: the high half is zero.
    this.#view.setUint32(this.#length, 0);
    this.#view.setUint32(this.#length + 4, rowsAffected);
    this.#view.setBigInt64(this.#length + 8, lastInsertId);
    this.#length += 16;
  }

  /** 8 bytes that stand for the records alone. An entry carries its leader's. */
  digest(): Buffer {
    return sha256(this.#bytes.subarray(headBytes, this.#length)).subarray(0, 8);
  }

  /** The chain after this entry, which has `index` and follows the chain `previous`. */
  link(previous: Buffer, index: number): Buffer {
    this.#bytes.set(previous);
    this.#view.setBigUint64(digestBytes, BigInt(index));
    return sha256(this.#bytes.subarray(0, this.#length));
  }

  #reserve(bytes: number): void {
    if (this.#length + bytes <= this.#bytes.length) return;
    const grown = Buffer.allocUnsafe(2 * (this.#length + bytes));
    this.#bytes.copy(grown, 0, 0, this.#length);
    this.#bytes = grown;
    this.#view = viewOf(grown);
  }
}
