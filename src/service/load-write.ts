// Runs SQL text as the one atomic write that the load process has planned, and responds as if
// the text had run on a copy of the database.

import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError, type ErrorCode } from '#base/errors.ts';
import { splitJsonElements } from '#base/json/sliced-json.ts';
import { commandStatementsMax } from '#base/limits.ts';
import type { Sliced } from '#base/sliced.ts';
import type { WritePlan } from '#protocol/backend.ts';
import type { Sql, Statement } from '#protocol/command.ts';
import { failedWriteError, transientLoadErrors } from '#protocol/load-errors.ts';
import { tooMany } from '#protocol/protobuf.ts';
import { decodeStatements } from '#protocol/statement-codec.ts';
import type { Caller } from './caller.ts';
import { type DataResult, defaultOptions, type SqlRequest, TextTable } from './data-request.ts';
import type { DataService } from './data-service.ts';
import { loadRetryMs, loadRetryMsMax, loadStepDeadlineMs } from './limits.ts';
import { inSlices } from './time-slices.ts';

interface WriteServices {
  readonly data: Pick<DataService, 'run'>;
  readonly nowMs: () => number;
}

/** Nothing was applied, but the text may still succeed on a copy of the database. */
export class WriteRefused extends CodedError {}

/**
 * Errors for exceeding the limits of one request, which do not apply to a load on a copy of the
 * database. `bad_request` stands for the limits on parameters.
 */
const limitErrors: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'bad_request',
  'body_too_large',
  'result_too_large',
  'statement_refused',
  'statement_too_expensive',
  'schema_changed',
  'timeout',
]);

/** The leader narrows `doubleQuotedStrings` to what `quotedStringsInLoads` allows. */
export const loadOptions = {
  ...defaultOptions,
  timeoutMs: loadStepDeadlineMs,
  doubleQuotedStrings: true,
};

/**
 * @param idempotencyKey with it, the write survives a change of leader as other long loads do
 * @throws WriteRefused; CodedError `bad_request` with the line of a statement that failed
 */
export const runWrite = async (
  services: WriteServices,
  caller: Caller,
  plan: WritePlan,
  idempotencyKey: string,
): Promise<DataResult> => {
  const sql = await inSlices(caller.user, joinParts(plan.parts));
  const request = { ...sql, kind: 'load', transaction: true, idempotencyKey } as const;
  const result = await runUntilKnown(services, caller, request);
  const json = Buffer.from(result.json).toString();
  const elements = json === '' ? [] : await inSlices(caller.user, splitJsonElements(json));
  // The last statement checks the keys. If it has succeeded, only a VACUUM can still have failed.
  const last = elements.at(-1);
  const { error = '' } = last === undefined ? result : (JSON.parse(last) as { error?: string });
  if (error !== '')
    throw failedWriteError(plan.lines[elements.length - 1] ?? plan.lines.at(-1) ?? 1, error);
  // As SQLite's counters after the last statement, which is what rqlite reports.
  const counters = [
    /^\{("last_insert_id":-?\d+)/.exec(elements.findLast(hasInsertId) ?? '')?.[1],
    /"rows_affected":\d+/.exec(elements[plan.lastChange] ?? '')?.[0],
  ];
  return { ...result, json: Buffer.from(`{${counters.filter(Boolean).join()}}`) };
};

function* joinParts(parts: WritePlan['parts']): Sliced<Sql> {
  const table = new TextTable();
  const statements: Statement[] = [];
  for (const part of parts) {
    const sql = yield* decodeStatements(part);
    const indexes = sql.texts.map((text) => table.indexOf(text));
    for (const { text, positional } of sql.statements)
      statements.push({ text: indexes[text] ?? 0, positional, named: noNames });
    if (statements.length > commandStatementsMax) throw tooMany('statements', commandStatementsMax);
    yield;
  }
  return { texts: table.texts, statements };
}

const noNames: Statement['named'] = [];

const hasInsertId = (element: string): boolean => element.startsWith('{"last_insert_id":');

const runUntilKnown = async (
  { data, nowMs }: WriteServices,
  caller: Caller,
  request: SqlRequest & { readonly kind: 'load' },
): Promise<DataResult> => {
  let untilMs: number | undefined;
  let mayBeApplied = false;
  for (; ; await sleep(loadRetryMs)) {
    try {
      return await data.run(caller, request, loadOptions);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      const { code, message, details } = error;
      mayBeApplied ||= (details.applied ?? 'no') !== 'no';
      if (!mayBeApplied && limitErrors.has(code))
        throw new WriteRefused(code, message, { applied: 'no' });
      untilMs ??= nowMs() + loadRetryMsMax;
      if (transientLoadErrors.has(code) && nowMs() < untilMs) continue;
      throw new CodedError(code, message, { applied: mayBeApplied ? 'unknown' : 'no' });
    }
  }
};
