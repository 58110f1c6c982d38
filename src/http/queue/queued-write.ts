// Queued writes, and how those of one user are merged into a single data request.

import type { Applied, ErrorCode } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import { statementsMax } from '#base/limits.ts';
import { mayCallCounters } from '#db/sql/counter-calls.ts';
import type { Sql } from '#protocol/command.ts';
import { credentialIdOf } from '#security/auth/principal.ts';
import type { Caller } from '#service/caller.ts';
import { type SqlRequest, TextTable } from '#service/data-request.ts';

/** Why a queued write failed, wholly or in part. */
export interface QueueFault {
  readonly code: ErrorCode | 'statement_failed';
  readonly message: string;
  readonly applied: Applied;
}

/** A request that waits to be written. */
export interface QueuedWrite extends Sql {
  readonly caller: Caller;
  /** The write is atomic: it runs alone, in a transaction. */
  readonly atomic: boolean;
  /** Its client does not wait for the outcome. */
  readonly isAcknowledged?: boolean;
  /** Size of its body. */
  readonly bytes: number;
}

/** A write with its sequence number. */
export interface NumberedWrite {
  readonly sequence: bigint;
  readonly write: QueuedWrite;
  /** Called once, with undefined if every statement succeeded. */
  readonly done: (fault: QueueFault | undefined) => void;
}

/** The maximum size of a batch. */
export interface BatchLimits {
  readonly writes: number;
  readonly bytes: number;
}

/**
 * Its transaction or pragma would extend to other requests, its VACUUM use their token, and its
 * last_insert_rowid() name their rows.
 */
const needsOwnRequest = ({ atomic, texts }: QueuedWrite): boolean =>
  atomic ||
  texts.some(
    (text) => /\b(?:begin|savepoint|pragma|vacuum)\b/i.test(text) || mayCallCounters(text),
  );

const mayChangeSchema = /\b(?:create|drop|alter)\b/i;

/**
 * Returns how many writes at the head of the queue are written next. They have one user, so
 * that no statement runs under another user's name.
 */
export const batchLength = (waiting: readonly NumberedWrite[], limits: BatchLimits): number => {
  const first = waiting[0]?.write;
  let length = 0;
  let bytes = 0;
  let statements = 0;
  for (const { write } of waiting) {
    bytes += write.bytes;
    statements += write.statements.length;
    const exceedsLimits = bytes > limits.bytes || statements > statementsMax;
    if (exceedsLimits || length === limits.writes || needsOwnRequest(write))
      return Math.max(length, 1);
    if (write.caller.user !== first?.caller.user) break;
    length += 1;
    // A failed schema change would stop the statements after it.
    if (write.texts.some((text) => mayChangeSchema.test(text))) break;
  }
  return length;
};

/**
 * Splits writes into batches with one address and one credential, which their log entry records.
 * Only the writes of one address keep their order. Otherwise, two clients that take turns would
 * need an entry for each write.
 */
export const splitByOrigin = (writes: readonly NumberedWrite[]): readonly NumberedWrite[][] => {
  const batches: NumberedWrite[][] = [];
  const latestByAddress = new Map<string, { credentialId: string; batch: NumberedWrite[] }>();
  for (const numbered of writes) {
    const { caller } = numbered.write;
    const credentialId = credentialIdOf(caller);
    const latest = latestByAddress.get(caller.address);
    if (latest?.credentialId === credentialId) latest.batch.push(numbered);
    else {
      const batch = [numbered];
      batches.push(batch);
      latestByAddress.set(caller.address, { credentialId, batch });
    }
  }
  return batches;
};

const mergeWrites = (batch: readonly NumberedWrite[]): Sql => {
  const table = new TextTable();
  const statements = batch.flatMap(({ write }) =>
    write.statements.map((one) => ({ ...one, text: table.indexOf(write.texts[one.text] ?? '') })),
  );
  return { texts: table.texts, statements };
};

type BatchRequest = SqlRequest & { readonly kind: 'execute' };

/** All statements of a batch as one request; each text is held once. */
export const createBatchRequest = (
  batch: readonly NumberedWrite[],
  transaction: boolean,
): BatchRequest => {
  const [first] = batch;
  const { texts, statements } = first && batch.length === 1 ? first.write : mergeWrites(batch);
  return {
    kind: 'execute',
    texts,
    statements,
    // Allows a safe retry after a leader change.
    idempotencyKey: `queue-${first?.sequence}-${batch.length}-${first?.write.caller.requestId}`,
    transaction,
  };
};

/**
 * A batch may run only while each of its writes may. If it is denied, they are tried one by one,
 * and only then is a denial recorded. No client waits on a connection.
 */
export const callerOfBatch = (batch: readonly NumberedWrite[]): Caller => {
  const [first, ...others] = batch.map(({ write }) => write.caller);
  invariant(first !== undefined, 'a batch must not be empty');
  const { user, tokenId, serial, issuance, address, requestId } = first;
  const mayWrite = (caller: Caller): boolean => caller.principal()?.may('execute') === true;
  return {
    user,
    tokenId,
    serial,
    issuance,
    address,
    requestId,
    acknowledgedWrites: batch.filter(({ write }) => write.isAcknowledged).length,
    principal: () => (others.every(mayWrite) ? first.principal() : undefined),
    recordDenial: others.length === 0 ? first.recordDenial : () => undefined,
  };
};

/**
 * A no-op under the batch's idempotency key. If it is applied, the batch was not and never will be.
 */
export const createProbeRequest = (batch: BatchRequest): BatchRequest => ({
  ...batch,
  texts: ['SELECT 1'],
  statements: [{ text: 0, positional: [], named: [] }],
});
