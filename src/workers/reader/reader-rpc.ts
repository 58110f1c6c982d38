// The IPC messages between an API server and its readers.

import type { ChangesPage, ChangesRange } from '#db/changes/read-changes.ts';
import type { AuthorizeReply, ContentHash } from '#db/reader/reader.ts';
import {
  type ChannelCodec,
  type ChannelEvent,
  emptyCodec,
  jsonCodec,
  type Method,
} from '#ipc/channel.ts';
import type { AuthorizeRequest, SeenSchema } from '#protocol/authorization.ts';
import { noBytes } from '#protocol/protobuf.ts';
import { WireReader, WireWriter, wireType } from '#protocol/wire.ts';

/** Shared by all encoders: the channel copies the bytes, and encoders do not nest. */
const scratch = new WireWriter();

/** What a reader needs to open the database. */
export interface ReaderStart {
  readonly directory: string;
  /** `compat.doubleQuotedStrings`. */
  readonly doubleQuotedStrings: boolean;
}

/** A read: statements as an encoded Command. */
export interface ReaderRead {
  readonly render: number;
  readonly rowsMax: number;
  readonly bytesMax: number;
  readonly command: Uint8Array;
}

/** The result of a read. If `intact` is false, the reader must be replaced. */
export interface ReaderRows extends SeenSchema {
  readonly intact: boolean;
  readonly appliedIndex: number;
  readonly microseconds: number;
  readonly error: string;
  readonly json: Buffer;
}

const readCodec: ChannelCodec<ReaderRead> = {
  encode: (read) => {
    const out = scratch;
    out.varintField(1, read.render);
    out.varintField(2, read.rowsMax);
    out.varintField(3, read.bytesMax);
    out.bytesField(4, read.command);
    return out.lend();
  },
  decode: (bytes) => {
    const input = new WireReader(bytes);
    let [render, rowsMax, bytesMax] = [0, 0, 0];
    let command: Uint8Array = noBytes;
    while (!input.done) {
      const tag = input.tag();
      if (tag === 8 + wireType.varint) render = input.varint();
      else if (tag === 16 + wireType.varint) rowsMax = input.varint();
      else if (tag === 24 + wireType.varint) bytesMax = input.varint();
      else if (tag === 32 + wireType.bytes) command = input.bytes();
      else input.skip(tag);
    }
    return { render, rowsMax, bytesMax, command };
  },
};

const rowsCodec: ChannelCodec<ReaderRows> = {
  encode: (rows) => {
    const out = scratch;
    out.varintField(1, rows.intact ? 1 : 0);
    out.varintField(2, rows.appliedIndex);
    out.varintField(3, rows.microseconds);
    out.stringField(4, rows.error);
    out.bytesField(5, rows.json);
    out.varintField(6, rows.schemaIndex);
    return out.lend();
  },
  decode: (bytes) => {
    const input = new WireReader(bytes);
    let intact = false;
    let [appliedIndex, schemaIndex, microseconds] = [0, 0, 0];
    let error = '';
    let json: Buffer = noBytes;
    while (!input.done) {
      const tag = input.tag();
      if (tag === 8 + wireType.varint) intact = input.varint() === 1;
      else if (tag === 16 + wireType.varint) appliedIndex = input.varint();
      else if (tag === 24 + wireType.varint) microseconds = input.varint();
      else if (tag === 32 + wireType.bytes) error = input.string();
      // No copy: it can be large, and the response is built from it immediately.
      else if (tag === 40 + wireType.bytes) json = input.bytes();
      else if (tag === 48 + wireType.varint) schemaIndex = input.varint();
      else input.skip(tag);
    }
    return { intact, appliedIndex, schemaIndex, microseconds, error, json };
  },
};

/** The first message: opens the database. An empty `error` means success. */
export const startReader: Method<ReaderStart, { readonly error: string }> = {
  kind: 1,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Deduplicates results. A dump has one per row, each ten times the size of the row. */
const authorizationsCodec: ChannelCodec<AuthorizeReply> = {
  encode: ({ schemaIndex, authorizations, indexLiterals }) => {
    const distinct = new Map<string, number>();
    const indexes = authorizations.map((authorization) => {
      const text = JSON.stringify(authorization);
      if (!distinct.has(text)) distinct.set(text, distinct.size);
      return distinct.get(text);
    });
    const all = [...distinct.keys()].join();
    const literals = JSON.stringify(indexLiterals);
    return Buffer.from(`[${schemaIndex},[${indexes.join()}],[${all}],${literals}]`);
  },
  decode: (bytes) => {
    const [schemaIndex, indexes, distinct, indexLiterals] = JSON.parse(bytes.toString('utf8')) as [
      number,
      readonly number[],
      AuthorizeReply['authorizations'],
      readonly string[],
    ];
    return {
      schemaIndex,
      authorizations: indexes.flatMap((index) => distinct[index] ?? []),
      indexLiterals,
    };
  },
};

/** Authorizes texts that the API server has not cached for this schema. */
export const authorizeTexts: Method<AuthorizeRequest, AuthorizeReply> = {
  kind: 2,
  request: jsonCodec(),
  reply: authorizationsCodec,
};

/** Runs a read in one snapshot. */
export const runRead: Method<ReaderRead, ReaderRows> = {
  kind: 3,
  request: readCodec,
  reply: rowsCodec,
};

/** Reads captured changes. Null if this node has captured none. */
export const readChanges: Method<ChangesRange, ChangesPage | null> = {
  kind: 8,
  request: jsonCodec(),
  reply: jsonCodec(),
};

export type HashedContent =
  | { readonly kind: 'content'; readonly content: ContentHash }
  | { readonly kind: 'failed'; readonly reason: string };

/** Hashes all user data in one read transaction. Emits `snapshotOpen` first. */
export const hashContent: Method<undefined, HashedContent> = {
  kind: 5,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** The read transaction for hashing is open and includes all entries up to this index. */
export const snapshotOpen: ChannelEvent<{ readonly appliedIndex: number }> = {
  kind: 6,
  value: jsonCodec(),
};

/** Reports a fatal SQLite error, after which the reader exits. */
export const readerFailed: ChannelEvent<string> = { kind: 9, value: jsonCodec() };
