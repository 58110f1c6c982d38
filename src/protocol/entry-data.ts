// Builds the data of a `command` entry. The node does this from the request that it sent to its
// writer and from the writer's findings, so a hijacked writer cannot choose the SQL, the user,
// the time or the kind of an entry. The writer builds the same proposal for its own use.

import { unreachable } from '#base/invariant.ts';
import { payloadBytesMax } from '#base/limits.ts';
import type { Command, Idempotency } from './command.ts';
import { commandKindOf, executedFirst } from './command-kind.ts';
import { decodeLoadStep } from './load-step.ts';
import { decodeMaintenance } from './maintenance-codec.ts';
import type { Execution, Proposal } from './proposal.ts';
import type { Mutable } from './protobuf.ts';

/** The largest command, leaving space for its header and recorded failures. */
export const entryBytesMax = payloadBytesMax + 256 * 1024;

/**
 * Whether every node can read an entry with this command. SQL is not decoded: the leader's writer
 * does that before it is proposed.
 */
export const isProposable = (command: Uint8Array): boolean => {
  if (command.length === 0 || command.length > payloadBytesMax) return false;
  const kind = commandKindOf(command);
  switch (kind) {
    case 'sql':
      return true;
    case 'load-step':
      return canDecode(decodeLoadStep, command);
    case 'maintenance':
      return canDecode(decodeMaintenance, command);
    default:
      return unreachable(kind);
  }
};

const canDecode = (decode: (input: Uint8Array) => unknown, command: Uint8Array): boolean => {
  try {
    return decode(command) !== undefined;
  } catch {
    return false;
  }
};

/** All that a writer contributes to an entry. See `Proposal` for the fields. */
export interface Findings {
  /** Present exactly if the command's kind is `executedFirst`. */
  readonly execution?: Execution;
}

/** What the node has chosen for an entry. */
export type EntryInputs = Pick<Proposal, 'timeMs' | 'seed' | 'command'> &
  Required<Pick<Proposal, 'clusterTimeMs' | 'engine'>>;

/** @param digestsRows whether a member has other functions or extensions */
export const proposalOf = (
  { timeMs, clusterTimeMs, seed, engine, command }: EntryInputs,
  digestsRows: boolean,
  execution?: Execution,
): Proposal => {
  const proposal: Mutable<Proposal> = { timeMs, clusterTimeMs, seed, engine, command };
  if (execution !== undefined) proposal.execution = execution;
  if (digestsRows && executedFirst[commandKindOf(command)]) proposal.digestsRows = digestsRows;
  return proposal;
};

/** The start of an interactive transaction. */
export interface TransactionStart {
  /** See `isTransactionId`. */
  readonly id: string;
  readonly user: string;
  /** 'now' and the source of randomness for all of its statements. */
  readonly timeMs: number;
  readonly seed: Uint8Array;
  /** Overrides the cluster's setting. */
  readonly foreignKeys?: boolean;
}

/** The request that commits an interactive transaction. */
export interface TransactionCommit {
  readonly requestId: string;
  readonly idempotency?: Idempotency | undefined;
}

/**
 * The command that replays a transaction. `steps` are the encoded Commands that did more than read.
 */
export const transactionCommandOf = (
  { id, user, timeMs, seed, foreignKeys }: TransactionStart,
  steps: readonly Uint8Array[],
  { requestId, idempotency }: TransactionCommit = { requestId: '' },
): Command => ({
  texts: [],
  statements: [],
  transaction: true,
  schemaIndex: 0,
  changesSchema: false,
  user,
  requestId,
  ...(idempotency && { idempotency }),
  interactive: { id, timeMs, seed, steps },
  foreignKeys,
});
