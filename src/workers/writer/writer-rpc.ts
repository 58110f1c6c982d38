// The IPC messages between the node and its writer process, which handles them in order.
import { deserialize, serialize } from 'node:v8';
import type {
  AppliedBatch,
  CommittedEntry,
  ExecutedRequest,
  HeldBegin,
  HeldFinish,
  HeldStep,
  ReapResult,
  RefusedRequest,
  RequestResult,
  StepResult,
  WriteBatch,
  WriteRequest,
  Writer,
} from '#db/writer/writer.ts';
import { invariant } from '#invariant.ts';
import {
  type ChannelCodec,
  type ChannelEvent,
  cloneCodec,
  emptyCodec,
  jsonCodec,
  type Method,
} from '#ipc/channel.ts';
import { slabAllocator } from '#protocol/slab-allocator.ts';
import { WireReader, WireWriter, wireType } from '#protocol/wire.ts';
import type { Membership } from '#raft/membership.ts';
import type { EntryKind } from '#raft/types.ts';
import type { Sample } from '#telemetry/exposition.ts';

/** Shared by all encoders: the channel copies the bytes, and encoders do not nest. */
const scratch = new WireWriter();

/** What a writer needs to open the database. */
export interface WriterStart {
  readonly directory: string;
  readonly cluster: string;
  /** The node's setting, which must match the cluster's. */
  readonly foreignKeys: boolean;
  /** Maximum size of retained changes. 0 disables capture. */
  readonly changeBytes: number;
  /** `db.maxRows` and `db.maxBytes`; their defaults unless given. */
  readonly resultLimits?: { readonly rowsMax: number; readonly bytesMax: number };
  /** The generation to switch to before opening, if any. */
  readonly generation: string | undefined;
}

/** The state of the opened database, or the reason for failure. */
export type WriterStarted =
  | {
      readonly kind: 'open';
      /** The name of the generation in use. */
      readonly generation: string;
      readonly appliedIndex: number;
      readonly appliedTerm: number;
      readonly schemaIndex: number;
      /** Hexadecimal. */
      readonly outcomeChain: string;
      readonly membership: Membership;
      /** The encoded cluster record, base64; empty before the first. */
      readonly clusterRecord: string;
    }
  | {
      readonly kind: 'failed';
      readonly code: string;
      readonly message: string;
      readonly hint: string;
    };

/** A fatal error of the writer, caused by the machine or the node's configuration. */
export interface WriterFailure {
  readonly code: string;
  readonly message: string;
  readonly hint: string;
}

const kinds: readonly EntryKind[] = ['command', 'configuration', 'barrier'];

const entriesCodec: ChannelCodec<readonly CommittedEntry[]> = {
  encode: (entries) => {
    const out = scratch;
    for (const entry of entries) {
      out.varintField(1, entry.index);
      out.varintField(2, entry.term);
      out.varintField(3, kinds.indexOf(entry.kind));
      out.varintField(4, entry.render);
      out.bytesField(5, entry.data);
    }
    return out.lend();
  },
  decode: (bytes) => {
    // One copy for the whole batch: entries outlive the frame they came in.
    const input = new WireReader(Buffer.from(bytes));
    const entries: CommittedEntry[] = [];
    while (!input.done) {
      const index = readNumber(input, 1);
      const term = readNumber(input, 2);
      const kind = kinds[readNumber(input, 3)];
      const render = readNumber(input, 4);
      invariant(kind !== undefined, 'an entry sent to the writer must have a known kind');
      expectTag(input, 5, wireType.bytes);
      entries.push({ index, term, kind, render, data: input.bytes() });
    }
    return entries;
  },
};

const appliedCodec: ChannelCodec<AppliedBatch> = {
  encode: (batch) => {
    const out = scratch;
    out.varintField(1, batch.appliedIndex);
    out.varintField(2, batch.appliedTerm);
    out.varintField(3, batch.schemaIndex);
    out.bytesField(4, batch.outcomeChain);
    out.varintField(7, batch.marks.length);
    for (const { index, chain } of batch.marks) {
      out.varintField(8, index);
      out.bytesField(9, chain);
    }
    out.varintField(10, batch.replaced ? 1 : 0);
    out.varintField(11, batch.mismatches.length);
    for (const index of batch.mismatches) out.varintField(12, index);
    out.stringField(13, batch.blocked?.reason ?? '');
    for (const { index, outcome } of batch.outcomes) {
      out.varintField(5, index);
      out.bytesField(6, outcome);
    }
    return out.lend();
  },
  decode: (bytes) => {
    const input = new WireReader(Buffer.from(bytes));
    const appliedIndex = readNumber(input, 1);
    const appliedTerm = readNumber(input, 2);
    const schemaIndex = readNumber(input, 3);
    expectTag(input, 4, wireType.bytes);
    const outcomeChain = input.bytes();
    const marks = Array.from({ length: readNumber(input, 7) }, () => {
      const index = readNumber(input, 8);
      expectTag(input, 9, wireType.bytes);
      return { index, chain: input.bytes() };
    });
    const replaced = readNumber(input, 10) === 1;
    const mismatches = Array.from({ length: readNumber(input, 11) }, () => readNumber(input, 12));
    expectTag(input, 13, wireType.bytes);
    const reason = input.string();
    const outcomes: { index: number; outcome: Buffer }[] = [];
    while (!input.done) {
      const index = readNumber(input, 5);
      expectTag(input, 6, wireType.bytes);
      outcomes.push({ index, outcome: input.bytes() });
    }
    return {
      appliedIndex,
      appliedTerm,
      schemaIndex,
      outcomeChain,
      marks,
      outcomes,
      replaced,
      mismatches,
      ...(reason !== '' && { blocked: { index: appliedIndex + 1, reason } }),
    };
  },
};

const batchCodec: ChannelCodec<WriteBatch> = {
  encode: ({ term, firstIndex, requests }) => {
    scratch.varintField(1, term);
    scratch.varintField(2, firstIndex);
    for (const request of requests) {
      scratch.varintField(3, request.ticket);
      scratch.varintField(4, request.timeMs);
      scratch.varintField(5, request.render);
      scratch.bytesField(6, request.seed);
      scratch.bytesField(7, request.command);
    }
    return scratch.lend();
  },
  decode: (bytes) => {
    const input = new WireReader(Buffer.from(bytes));
    const term = readNumber(input, 1);
    const firstIndex = readNumber(input, 2);
    const requests: WriteRequest[] = [];
    while (!input.done) {
      requests.push({
        ticket: readNumber(input, 3),
        timeMs: readNumber(input, 4),
        render: readNumber(input, 5),
        seed: readBytes(input, 6),
        command: readBytes(input, 7),
      });
    }
    return { term, firstIndex, requests };
  },
};

/** Entries stay in the node's cache, and must not retain the message that they came in. */
const allocateEntry = slabAllocator();

const copyOfEntry = (data: Buffer): Buffer => {
  const copy = allocateEntry(data.length);
  data.copy(copy);
  return copy;
};

const resultsCodec: ChannelCodec<readonly RequestResult[]> = {
  encode: (results) => {
    for (const result of results) {
      scratch.varintField(1, result.kind === 'executed' ? 1 : 0);
      if (result.kind === 'executed') {
        scratch.bytesField(2, result.data);
        scratch.bytesField(3, result.outcome);
        scratch.varintField(5, result.wallMs);
      } else scratch.bytesField(4, serialize(result));
    }
    return scratch.lend();
  },
  decode: (bytes) => {
    const input = new WireReader(Buffer.from(bytes));
    const results: RequestResult[] = [];
    while (!input.done) {
      results.push(
        readNumber(input, 1) === 1
          ? {
              kind: 'executed',
              data: copyOfEntry(readBytes(input, 2)),
              outcome: readBytes(input, 3),
              wallMs: readNumber(input, 5),
            }
          : (deserialize(readBytes(input, 4)) as RequestResult),
      );
    }
    return results;
  },
};

const readBytes = (input: WireReader, field: number): Buffer => {
  expectTag(input, field, wireType.bytes);
  return input.bytes();
};

const expectTag = (input: WireReader, field: number, type: number): void => {
  const tag = input.tag();
  invariant(tag === field * 8 + type, 'both ends of an IPC channel must run the same version');
};

const readNumber = (input: WireReader, field: number): number => {
  expectTag(input, field, wireType.varint);
  return input.varint();
};

/** The first message: opens the database. */
export const startWriter: Method<WriterStart, WriterStarted> = {
  kind: 1,
  request: jsonCodec(),
  reply: jsonCodec(),
};

/** Applies entries in order. Calls may be pipelined. */
export const applyEntries: Method<readonly CommittedEntry[], AppliedBatch> = {
  kind: 2,
  request: entriesCodec,
  reply: appliedCodec,
};

/** The highest applied index that survives a power cut. */
export const getDurableIndex: Method<undefined, { readonly index: number }> = {
  kind: 3,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** See `Writer.usedBytes`. */
export const getUsedBytes: Method<undefined, number> = {
  kind: 19,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** See `Writer.reusableBytes`. */
export const getReusableBytes: Method<undefined, number> = { ...getUsedBytes, kind: 20 };

/** See `Writer.execute`. It may be sent right after `commitBatch`, without awaiting that reply. */
export const executeBatch: Method<WriteBatch, readonly RequestResult[]> = {
  kind: 6,
  request: batchCodec,
  reply: resultsCodec,
};

/** See `Writer.commit`. */
export const commitBatch: Method<undefined, AppliedBatch> = {
  kind: 7,
  request: emptyCodec,
  reply: appliedCodec,
};

/** See `Writer.rollback`. */
export const rollbackBatch: ChannelEvent<undefined> = { kind: 12, value: emptyCodec };

/** See `Writer.beginHeld`. */
export const beginHeld: ChannelEvent<HeldBegin> = { kind: 13, value: cloneCodec() };

/** See `Writer.stepHeld`. */
export const stepHeld: Method<HeldStep, StepResult> = {
  kind: 17,
  request: cloneCodec(),
  reply: cloneCodec(),
};

/** See `Writer.finishHeld`. */
export const finishHeld: Method<HeldFinish, ExecutedRequest | RefusedRequest> = {
  kind: 18,
  request: cloneCodec(),
  reply: cloneCodec(),
};

/** Closes the database. The writer exits after replying. */
export const stopWriter: Method<undefined, undefined> = {
  kind: 4,
  request: emptyCodec,
  reply: emptyCodec,
};

/** Reports a fatal error, after which the writer exits. */
export const writerFailed: ChannelEvent<WriterFailure> = {
  kind: 5,
  value: jsonCodec(),
};

/** The webhook has acknowledged the changes up to this index. */
export const changesSent: ChannelEvent<{ readonly index: number }> = {
  kind: 14,
  value: jsonCodec(),
};

/** Changes could not be captured: the stream has a gap. */
export const captureFailed: ChannelEvent<{ readonly reason: string }> = {
  kind: 15,
  value: jsonCodec(),
};

/** Deletes unused generations and, with `temporary`, unfinished snapshots. */
export const removeLeftovers: Method<{ readonly temporary: boolean }, undefined> = {
  kind: 9,
  request: jsonCodec(),
  reply: emptyCodec,
};

/** Deletes unused generations and checkpoints the WAL. */
export const reapDirectory: Method<undefined, ReapResult> = {
  kind: 10,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** The fingerprint of the SQL engine. */
export const getEngine: Method<undefined, { readonly engine: string }> = {
  kind: 16,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** The metrics of the writer process. */
export const writerSamples: Method<undefined, readonly Sample[]> = {
  kind: 11,
  request: emptyCodec,
  reply: jsonCodec(),
};

/** Converts the writer's state into its startup reply. */
export const createStartReply = (
  { state }: Pick<Writer, 'state'>,
  generation: string,
): WriterStarted => ({
  kind: 'open',
  generation,
  appliedIndex: state.appliedIndex,
  appliedTerm: state.appliedTerm,
  schemaIndex: state.schemaIndex,
  outcomeChain: Buffer.from(state.outcomeChain).toString('hex'),
  membership: state.membership,
  clusterRecord: state.clusterRecord,
});
