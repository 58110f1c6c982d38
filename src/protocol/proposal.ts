// The data of a `command` entry and its codec (proposal.proto): a command and the inputs that make
// its execution deterministic. `timeMs` never decreases from entry to entry.
import { invariant } from '#invariant.ts';
import type { Allocate } from './slab-allocator.ts';
import {
  checkFormat,
  formatVersion,
  malformedMessage,
  noBytes,
  tagOf,
  WireReader,
  WireWriter,
  wireType,
} from './wire.ts';

/** `data` of an entry of kind `command`, decoded. */
export interface Proposal {
  /** Milliseconds since 1970 UTC: the meaning of 'now' while this entry is applied. */
  readonly timeMs: number;
  /** 16 random bytes: the source of random() and randomblob() while this entry is applied. */
  readonly seed: Uint8Array;
  /** Absent if the leader did not execute it first: maintenance, and the steps of a load. */
  readonly execution?: Execution;
  /** An encoded Command. */
  readonly command: Uint8Array;
}

/** What the leader found when it executed the command. */
export interface Execution {
  /** 8 bytes, of each statement's result code, rows changed and last insert id. */
  readonly digest: Uint8Array;
  /** CPU time on the leader, from which followers derive their time limit. */
  readonly cpuMs: number;
  /** Whether the connection enforces foreign keys during this entry. */
  readonly foreignKeys: boolean;
  readonly failures: readonly RecordedFailure[];
  /** What to store under the idempotency key, if followers cannot compute it: they skip reads. */
  readonly stored: StoredOutcome | undefined;
}

/**
 * A statement that followers do not execute: a failed read, or one that rolled a transaction back.
 */
export interface RecordedFailure {
  /** Its number among the SQL statements of the entry, from 0. */
  readonly statement: number;
  readonly code: string;
  readonly message: string;
}

/** The response to a repeated request. */
export interface StoredOutcome {
  /** An error of the request as a whole; otherwise empty. */
  readonly error: string;
  /** The elements of `results`; undefined if they were too long to store. */
  readonly results: string | undefined;
}

const { varint, bytes } = wireType;

const seedBytes = 16;

const writer = new WireWriter();

/** Encodes a proposal, copying the command only once. */
export const encodeProposal = (proposal: Proposal, allocate?: Allocate): Buffer => {
  invariant(proposal.seed.length === seedBytes, 'a seed has 16 bytes');
  writer.start();
  writer.varintField(1, formatVersion);
  if (proposal.timeMs !== 0) writer.varintField(2, proposal.timeMs);
  writer.bytesField(3, proposal.seed);
  if (proposal.execution !== undefined) writeExecution(proposal.execution);
  return writer.finishWith(5, proposal.command, allocate);
};

/**
 * Decodes a proposal, but not the command inside. Seed and command are views into `input`.
 * @throws CodedError `bad_request` for malformed input
 */
export const decodeProposal = (input: Uint8Array): Proposal => {
  const reader = new WireReader(input);
  let format = 0;
  let timeMs = 0;
  let execution: Execution | undefined;
  let seed: Uint8Array = noBytes;
  let command: Uint8Array = seed;
  while (!reader.done) {
    const tag = reader.tag();
    switch (tag) {
      case tagOf(1, varint):
        format = reader.varint();
        break;
      case tagOf(2, varint):
        timeMs = reader.varint();
        break;
      case tagOf(3, bytes):
        seed = reader.bytes();
        break;
      case tagOf(5, bytes):
        command = reader.bytes();
        break;
      case tagOf(4, bytes):
        execution = readExecution(reader, execution);
        break;
      default:
        reader.skip(tag, 5);
    }
  }
  checkFormat('proposal', format);
  if (seed.length !== seedBytes) throw malformedMessage(`a seed of ${seed.length} bytes`);
  return execution === undefined ? { timeMs, seed, command } : { timeMs, seed, command, execution };
};

const writeExecution = ({ digest, cpuMs, foreignKeys, failures, stored }: Execution): void => {
  const start = writer.begin(4);
  if (digest.length > 0) writer.bytesField(1, digest);
  if (cpuMs !== 0) writer.varintField(2, cpuMs);
  if (foreignKeys) writer.varintField(3, 1);
  for (const { statement, code, message } of failures) {
    const failure = writer.begin(4);
    if (statement !== 0) writer.varintField(1, statement);
    if (code !== '') writer.stringField(2, code);
    if (message !== '') writer.stringField(3, message);
    writer.end(failure);
  }
  if (stored !== undefined) {
    const outcome = writer.begin(5);
    if (stored.error !== '') writer.stringField(1, stored.error);
    if (stored.results !== undefined) writer.stringField(2, stored.results);
    writer.end(outcome);
  }
  writer.end(start);
};

/** `previous` is an earlier occurrence of the field: protobuf merges them. */
const readExecution = (reader: WireReader, previous: Execution | undefined): Execution => {
  let digest = previous?.digest ?? noBytes;
  let cpuMs = previous?.cpuMs ?? 0;
  let foreignKeys = previous?.foreignKeys ?? false;
  let stored = previous?.stored;
  const failures = [...(previous?.failures ?? [])];
  const outer = reader.enter();
  while (!reader.done) {
    const tag = reader.tag();
    if (tag === tagOf(1, bytes)) digest = reader.bytes();
    else if (tag === tagOf(2, varint)) cpuMs = reader.varint();
    else if (tag === tagOf(3, varint)) foreignKeys = reader.varint() !== 0;
    else if (tag === tagOf(4, bytes)) failures.push(readFailure(reader));
    else if (tag === tagOf(5, bytes)) stored = readStoredOutcome(reader, stored);
    else reader.skip(tag, 5);
  }
  reader.leave(outer);
  return { digest, cpuMs, foreignKeys, failures, stored };
};

const readFailure = (reader: WireReader): RecordedFailure => {
  const failure = { statement: 0, code: '', message: '' };
  const outer = reader.enter();
  while (!reader.done) {
    const tag = reader.tag();
    if (tag === tagOf(1, varint)) failure.statement = reader.varint() >>> 0;
    else if (tag === tagOf(2, bytes)) failure.code = reader.string();
    else if (tag === tagOf(3, bytes)) failure.message = reader.string();
    else reader.skip(tag, 3);
  }
  reader.leave(outer);
  return failure;
};

const readStoredOutcome = (
  reader: WireReader,
  previous: StoredOutcome | undefined,
): StoredOutcome => {
  let error = previous?.error ?? '';
  let results = previous?.results;
  const outer = reader.enter();
  while (!reader.done) {
    const tag = reader.tag();
    if (tag === tagOf(1, bytes)) error = reader.string();
    else if (tag === tagOf(2, bytes)) results = reader.string();
    else reader.skip(tag, 2);
  }
  reader.leave(outer);
  return { error, results };
};
