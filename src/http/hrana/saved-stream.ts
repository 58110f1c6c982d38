// Carries a stream from one HTTP request to the next: in its baton (batons.ts) where that can, and
// otherwise at the leader, under a random key that serves one user once. A stream that can read
// without the leader is kept by the API server that serves its reads.

import { randomUUID } from 'node:crypto';
import { cryptoRandom } from '#base/io/random.ts';
import { firstBatonToken, holderOf, newRoutedId } from '#protocol/forward.ts';
import type { ClassifiedSql } from '#service/sql-text.ts';
import { type Baton, type CarriedTransaction, fitsInBaton, type IdleState } from './batons.ts';
import type { ConnectionState } from './connection-state.ts';
import { initialCounters } from './counters.ts';
import type { Failure } from './messages.ts';

export interface Transaction {
  readonly id: string;
  readonly readOnly: boolean;
  /** total_changes() at BEGIN. */
  readonly totalBefore: string;
  /**
   * The counters may have missed changes: a script reports only its last statement, and `OR FAIL`
   * keeps rows without reporting them.
   */
  readonly hasRunScript?: boolean | undefined;
  /** The token for the next baton. Absent while that is still `firstBatonToken`. */
  readonly token?: string;
}

/**
 * A stream between requests, as JSON. Its fields cannot change: during an upgrade, a node of the
 * previous release may resume it.
 */
export interface SavedStream extends IdleState {
  readonly stored?: readonly (readonly [number, string])[];
  readonly transaction?: Transaction | undefined;
  readonly aborted?: Pick<Failure, 'code' | 'message' | 'extended_code'> | undefined;
}

/** A step of a batch that has yet to run. */
export interface PendingStep {
  readonly sql: ClassifiedSql;
  readonly isConditional: boolean;
}

/** The stream in a baton, whose next baton will have `nextToken`. */
export const savedIn = (carried: CarriedTransaction, nextToken: string): SavedStream => {
  const { id, totalBefore, hasRunScript, pragmas, counters } = carried;
  const transaction = { id, readOnly: false, totalBefore, hasRunScript, token: nextToken };
  const stored = carried.stored.map((text) => [text.id, text.sql] as const);
  return { pragmas, counters, stored, transaction };
};

/** For an open transaction. Undefined unless it holds the writer, and all state fits a baton. */
export const batonCarrying = (
  { pragmas, counters, storedTexts }: ConnectionState,
  { id, readOnly, totalBefore, hasRunScript, token = firstBatonToken }: Transaction,
): Baton | undefined => {
  if (readOnly) return undefined;
  const stored = Array.from(storedTexts, ([sqlId, sql]) => ({ id: sqlId, sql }));
  const transaction: CarriedTransaction = {
    id,
    token,
    totalBefore,
    pragmas: [...pragmas],
    counters,
    stored,
  };
  if (hasRunScript) transaction.hasRunScript = true;
  return fitsInBaton(transaction) ? { transaction } : undefined;
};

/**
 * Chooses a baton before `steps` have run, which must be right whatever their results are. If the
 * state cannot be predicted or carried, the baton has a key, under which it must be saved.
 */
export const predictedBaton = (
  { client, pragmas, counters, storedTexts }: ConnectionState,
  transaction: Transaction | undefined,
  startsInAutocommit: boolean,
  steps: readonly PendingStep[],
): Baton => {
  // The key decides where the state is kept: with the server that the next request needs anyway.
  const newKey = (): string => {
    const holder = transaction === undefined ? client.localHolder : holderOf(transaction.id);
    return holder === undefined ? randomUUID() : newRoutedId(holder, cryptoRandom);
  };
  let endsInAutocommit = startsInAutocommit;
  for (const { sql, isConditional } of steps) {
    const endsTransaction = sql.kind === 'commit' || sql.kind === 'rollback';
    if (sql.kind === 'begin') endsInAutocommit = false;
    else if (endsTransaction && !isConditional) endsInAutocommit = true;
  }
  const setsPragma = steps.some(({ sql }) => sql.kind === 'setting' && sql.isOn !== undefined);
  if (!endsInAutocommit || setsPragma || storedTexts.size > 0) return { key: newKey() };

  const staysUnchanged = startsInAutocommit && steps.every(({ sql }) => sql.kind === 'read');
  if (staysUnchanged) return { state: { pragmas, counters } };
  // Only the counters are unknown, so the stream can go on even if its key expires. They restart
  // at 0 then: a step may insert a row, after which the present rowid would name the wrong one.
  return { key: newKey(), state: { pragmas, counters: initialCounters } };
};
