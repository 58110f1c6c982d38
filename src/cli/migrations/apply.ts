// Loads a migration together with its record. The key of that record lets only one such load
// succeed, so a load is repeated until the records show it, and commands need no lock.

import { inform } from '#base/command-line/process-io.ts';
import { CodedError, toCodedError } from '#base/errors.ts';
import type { ApiClient } from '#cli/client/api-client.ts';
import {
  isTransientLoadError,
  type LoadChoices,
  loadPath,
  upload,
  warnOfLock,
} from '#cli/client/transfer.ts';
import type { Migration } from './migration.ts';
import { isApplied, type Records, readRecords, recordSql } from './records.ts';

const retryMs = 500;
/** Long enough for an election or a restart. */
const outageMsMax = 60_000;
/** Another load is running, which may be the same migration. */
const busyMsMax = 30 * 60_000;

/** Returns a function that pauses before another attempt, or throws if none may follow. */
const createPatience = (): ((error: CodedError) => Promise<void>) => {
  const startedMs = new Map<number, number>();
  return async (error) => {
    if (!isTransientLoadError(error.code)) throw error;
    const isBusy = error.code === 'queue_full' || error.code === 'database_locked';
    const limitMs = isBusy ? busyMsMax : outageMsMax;
    if (!startedMs.has(limitMs)) inform(`${error.message}; trying again`);
    if (Date.now() - startedMs.getOrInsert(limitMs, Date.now()) > limitMs) throw error;
    await new Promise((resolve) => setTimeout(resolve, retryMs));
  };
};

/**
 * As {@link readRecords}, through a change of leader.
 *
 * @param isFirst the node has not responded yet, so a connection that fails may mean a wrong URL
 */
export const awaitRecords = async (client: ApiClient, isFirst = false): Promise<Records> => {
  for (const pause = createPatience(); ;) {
    try {
      return await readRecords(client);
    } catch (thrown) {
      const error = toCodedError(thrown);
      if (isFirst && error.details.cause !== undefined) throw error;
      await pause(error);
    }
  }
};

const doubtHint = 'It may have been applied. Run the command again, which applies nothing twice.';

/**
 * Records migrations and runs `script`, all or nothing. Returns false if another command has
 * recorded them first.
 *
 * @param known the records as they were last read
 * @throws CodedError
 */
export const applyOnce = async (
  client: ApiClient,
  migrations: readonly Migration[],
  script: string,
  known: Records,
  allow: LoadChoices['allow'],
): Promise<boolean> => {
  const pause = createPatience();
  let [records, plan, mayBeOurs] = [known, 'write', false];
  for (;;) {
    const pending = migrations.filter((migration) => !isApplied(migration, records));
    if (pending.length === 0) return mayBeOurs;
    // The record comes first, so that no open comment can hide it. It adds no line.
    const body = Buffer.from(`${recordSql(pending, records)} ${script}\n`);
    if (plan === 'copy') await warnOfLock(client, body.length, false);
    const error = await upload(client, loadPath(`plan=${plan}`, allow), [body], body.length).then(
      () => undefined,
      toCodedError,
    );
    if (error === undefined) return true;
    const isCertain = error.details.applied === 'no';
    mayBeOurs ||= !isCertain;
    try {
      records = await awaitRecords(client);
      if (pending.some((migration) => isApplied(migration, records))) {
        // The write has succeeded, and a VACUUM after it has failed.
        if (!isCertain && !isTransientLoadError(error.code)) inform(`warning: ${error.message}`);
      } else if (error.code === 'statement_too_expensive' && isCertain && plan === 'write')
        plan = 'copy';
      else await pause(error);
    } catch (thrown) {
      const { code, message } = toCodedError(thrown);
      if (!mayBeOurs || !isTransientLoadError(code)) throw thrown;
      throw new CodedError(code, message, { hint: doubtHint, applied: 'unknown' });
    }
  }
};
