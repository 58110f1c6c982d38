// The outcome chain: a running digest of statement outcomes, which replicas compare at equal
// indexes to detect divergence. It covers result codes but not messages, whose wording may change
// between versions.
//
// chain(index) = SHA-256(chain(index - 1), index u64, records). Each statement's record is the
// length u8 and name of its result code (empty for success), rows affected i64, last insert id i64.
import { hash } from 'node:crypto';

/**
 * The chain is reported at multiples of this index as well as at the end of each batch, because
 * batch boundaries differ between replicas.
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

// Requesting the digest as a Buffer allocates outside the pool, at three times the cost.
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

  /** An 8-byte digest of this entry's records. The leader stores its own in the entry. */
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
