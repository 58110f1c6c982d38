// The data of a `command` entry and its codec (proposal.proto): a command and the inputs that make
// its execution deterministic.
import { invariant } from '#base/invariant.ts';
import { type Execution as ExecutionMessage, ProposalSchema } from './generated/proposal_pb.js';
import {
  checkFormat,
  decodeProtoFields,
  encodeProto,
  formatVersion,
  type Mutable,
  malformedMessage,
} from './protobuf.ts';

/** `data` of an entry of kind `command`, decoded. */
export interface Proposal {
  /** Milliseconds since 1970 UTC: the meaning of 'now' while this entry is applied. */
  readonly timeMs: number;
  /** For expiry. Unlike `timeMs` it never jumps; see replication/cluster-clock.ts. */
  readonly clusterTimeMs: number;
  /** 16 random bytes: the source of random() and randomblob() while this entry is applied. */
  readonly seed: Uint8Array;
  /** The ID of the leader's engine (engine-fingerprint.ts). Absent if any engine will do. */
  readonly engine?: string;
  /** Every node executes it with the triggers of db/writer/row-digest.ts. */
  readonly digestsRows?: true;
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
  /** With `digestsRows`: 16 bytes, of the rows that it changed, if all could be covered. */
  readonly rowsDigest?: Uint8Array | undefined;
}

/**
 * A statement that followers do not execute: a failed read, one that rolled a transaction back, or
 * one that could not be prepared.
 */
export interface RecordedFailure {
  /** Its number among the SQL statements of the entry, from 0. */
  readonly statement: number;
  readonly code: string;
  readonly message: string;
  /** The leader could not prepare it, although another engine might. Nothing was rolled back. */
  readonly unprepared?: boolean | undefined;
}

/** The response to a repeated request. */
export interface StoredOutcome {
  /** An error of the request as a whole; otherwise empty. */
  readonly error: string;
  /** The elements of `results`; undefined if they were too long to store. */
  readonly results: string | undefined;
}

const seedBytes = 16;

/** Any number of statements may fail. */
const limits = { failures: Number.POSITIVE_INFINITY };

/** Encodes a proposal. */
export const encodeProposal = (proposal: Proposal): Buffer => {
  const { seed, timeMs } = proposal;
  invariant(seed.length === seedBytes, 'a seed has 16 bytes');
  invariant(Number.isSafeInteger(timeMs) && timeMs >= 0, 'a time is a whole number from 0');
  return encodeProto(ProposalSchema, { format: formatVersion, ...proposal });
};

/**
 * Decodes a proposal, but not the command inside. Seed and command are views into `input`.
 * @throws CodedError `bad_request` for malformed input
 */
export const decodeProposal = (input: Uint8Array): Proposal => {
  const { format, timeMs, clusterTimeMs, seed, engine, digestsRows, execution, command } =
    decodeProtoFields(ProposalSchema, input, limits);
  checkFormat('proposal', format);
  if (seed.length !== seedBytes) throw malformedMessage(`a seed of ${seed.length} bytes`);
  const proposal: Mutable<Proposal> = { timeMs, clusterTimeMs, seed, command };
  if (engine !== undefined) proposal.engine = engine;
  if (digestsRows === true) proposal.digestsRows = digestsRows;
  if (execution) proposal.execution = executionFrom(execution);
  return proposal;
};

const executionFrom = (message: ExecutionMessage): Execution => {
  const { digest, cpuMs, foreignKeys, rowsDigest, stored: outcome } = message;
  const failures = message.failures.map(failureFrom);
  const stored = outcome ? { error: outcome.error, results: outcome.results } : undefined;
  const execution = { digest, cpuMs, foreignKeys, failures, stored };
  return rowsDigest === undefined ? execution : { ...execution, rowsDigest };
};

const failureFrom = ({ statement, code, message, unprepared }: RecordedFailure): RecordedFailure =>
  unprepared === undefined
    ? { statement, code, message }
    : { statement, code, message, unprepared };
