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
const sha256 = (bytes: Uint8Array, length = digestBytes): Buffer =>
  Buffer.from(hash('sha256', bytes, 'binary').slice(0, length), 'binary');

/** Holds the input of a hash, unless that is longer. */
const scratch = new DataView(new ArrayBuffer(4096));

/** Collects the records of one entry. */
export class OutcomeChain {
  readonly #records: { code: string; rowsAffected: number; lastInsertId: bigint }[] = [];
  #length = headBytes;

  /** A statement's record; `code` is '' for success. */
  record(code: string, rowsAffected: number, lastInsertId: bigint): void {
    this.#records.push({ code, rowsAffected, lastInsertId });
    this.#length += 1 + code.length + 16;
  }

  /** An 8-byte digest of this entry's records. The leader stores its own in the entry. */
  digest(): Buffer {
    return sha256(new Uint8Array(this.#encode().buffer, headBytes, this.#length - headBytes), 8);
  }

  /** The chain after this entry, which has `index` and follows the chain `previous`. */
  link(previous: Buffer, index: number): Buffer {
    const view = this.#encode();
    const bytes = new Uint8Array(view.buffer, 0, this.#length);
    bytes.set(previous);
    view.setBigUint64(digestBytes, BigInt(index));
    return sha256(bytes);
  }

  /** The records, after space for the head. */
  #encode(): DataView {
    const length = this.#length;
    const view = length <= scratch.byteLength ? scratch : new DataView(new ArrayBuffer(length));
    let offset = headBytes;
    for (const { code, rowsAffected, lastInsertId } of this.#records) {
      view.setUint8(offset++, code.length);
      for (let at = 0; at < code.length; at++) view.setUint8(offset++, code.charCodeAt(at));
      // Rows affected are at most 2^31 - 1: the high half is zero.
      view.setUint32(offset, 0);
      view.setUint32(offset + 4, rowsAffected);
      view.setBigInt64(offset + 8, lastInsertId);
      offset += 16;
    }
    return view;
  }
}

/** The outcomes of an entry that runs no statement. `code` is '' for success. */
export const chainOf = (code: string): OutcomeChain => {
  const chain = new OutcomeChain();
  chain.record(code, 0, 0n);
  return chain;
};
