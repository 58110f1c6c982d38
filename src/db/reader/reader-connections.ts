// The connections of a reader process. One that holds a snapshot between calls, for a read-only
// transaction or for the rest of a large result, is set aside under an id, and another serves the
// next read.

import { randomUUID } from 'node:crypto';
import {
  openReader,
  type Reader,
  type ReaderOptions,
  type ReadReply,
  type ReadRequest,
} from './sqlite-reader.ts';

/** A chunk of results. `snapshot` is set for as long as its connection is set aside. */
export type ReadChunk = ReadReply & { readonly snapshot?: string };

/** Opening a connection takes several milliseconds, so this many unused ones are kept. */
const freeMax = 16;

/** The page cache of each connection but the first, which has SQLite's default. */
const smallCacheKib = 1024;

export class ReaderConnections {
  readonly #options: ReaderOptions;
  readonly #first: Reader;
  /** In order of preference. */
  readonly #free: Reader[];
  readonly #bySnapshot = new Map<string, Reader>();
  /** False once a request has changed the state of a connection. The process must then end. */
  isIntact = true;

  /** @throws CodedError as `openReader` */
  constructor(options: ReaderOptions) {
    this.#options = options;
    this.#first = openReader(options);
    this.#free = [this.#first];
  }

  /** A connection that sees the latest commit. */
  get free(): Reader {
    this.#free[0] ??= openReader({ ...this.#options, cacheKib: smallCacheKib });
    return this.#free[0];
  }

  get holdsSnapshots(): boolean {
    return this.#bySnapshot.size > 0;
  }

  /** The connection of a snapshot, or without an id a free one. Undefined if it has ended. */
  find(snapshot: string | undefined): Reader | undefined {
    return snapshot === undefined ? this.free : this.#bySnapshot.get(snapshot);
  }

  /** Starts a read, in `snapshot` if that is given. Undefined if the snapshot has ended. */
  read(request: ReadRequest, snapshot?: string): ReadChunk | undefined {
    const reader = this.find(snapshot);
    return reader && this.#settle(reader, reader.read(request), snapshot);
  }

  /** Continues the read in a snapshot. Undefined if that has ended. */
  readMore(snapshot: string): ReadChunk | undefined {
    const reader = this.#bySnapshot.get(snapshot);
    return reader && this.#settle(reader, reader.readMore(), snapshot);
  }

  /** Ends a snapshot, unless it has ended already. */
  release(snapshot: string): void {
    const reader = this.#bySnapshot.get(snapshot);
    if (reader === undefined) return;
    this.#bySnapshot.delete(snapshot);
    reader.release();
    if (reader === this.#first) this.#free.unshift(reader);
    else if (this.#free.length < freeMax) this.#free.push(reader);
    else reader.close();
  }

  emptyCaches(): void {
    for (const reader of this.#free) reader.emptyCaches();
    for (const reader of this.#bySnapshot.values()) reader.emptyCaches();
  }

  close(): void {
    for (const reader of [...this.#free, ...this.#bySnapshot.values()]) reader.close();
  }

  #settle(reader: Reader, reply: ReadReply, snapshot: string | undefined): ReadChunk {
    this.isIntact &&= reader.isIntact();
    if (!reader.keepsSnapshot) {
      if (snapshot !== undefined) this.release(snapshot);
      return reply;
    }
    if (snapshot === undefined) this.#free.shift();
    const id = snapshot ?? randomUUID();
    this.#bySnapshot.set(id, reader);
    return { ...reply, snapshot: id };
  }
}
