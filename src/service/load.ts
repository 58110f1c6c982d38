// Loads a database file or SQL text, on whichever node received it. Text that fits a log entry
// becomes one ordinary write. Everything else becomes a database file, which is replicated in
// chunks and then replaces the database. See docs/internals/formats.md#loads.

import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '#base/errors.ts';
import { accountBytesMax, loadBytesPerMsMin, requestTimeoutMs } from '#base/limits.ts';
import type { DoubleQuotedStrings } from '#protocol/authorization.ts';
import type { LoadableFile, LoadJob, PlanOptions } from '#protocol/backend.ts';
import { refusedFileResult, transientLoadErrors } from '#protocol/load-errors.ts';
import {
  type LoadStep,
  loadChunkBytesMax,
  loadExpiryMs,
  loadIdBytes,
} from '#protocol/load-step.ts';
import { renderBits } from '#protocol/outcome.ts';
import type { Backend } from './backend.ts';
import { type Caller, checkAccess } from './caller.ts';
import { type DataResult, defaultOptions } from './data-request.ts';
import type { DataService } from './data-service.ts';
import { accessCheckMs, loadRetryMs, loadRetryMsMax, loadStepDeadlineMs } from './limits.ts';
import { loadOptions, runWrite, WriteRefused } from './load-write.ts';

export interface LoadOptions extends Omit<PlanOptions, 'valuesMax' | 'doubleQuotedStrings'> {
  /** Only with the plan `step`. */
  readonly idempotencyKey?: string | undefined;
  readonly timings: boolean;
  /** How long to wait for another load on this node. */
  readonly timeoutMs: number;
}

interface LoadServices {
  readonly backend: Pick<Backend, 'openLoad' | 'whenApplied'>;
  readonly data: DataService;
  /** See `quotedStringsInLoads`. */
  readonly loadedStrings: DoubleQuotedStrings;
  readonly nowMs: () => number;
}

/**
 * The bytes that each parameter counts against the memory account, which limits their number. A
 * whole script needs more memory for each than a step does.
 */
const accountBytesPerValue = { step: 24, script: 64 };

const stepOptions = { ...defaultOptions, timeoutMs: loadStepDeadlineMs };

/** @throws CodedError; nothing was changed unless its `applied` says otherwise */
export const load = async (
  services: LoadServices,
  caller: Caller,
  body: AsyncIterable<Buffer>,
  options: LoadOptions,
): Promise<DataResult> => {
  const { backend, data, nowMs } = services;
  const job = await openJob(services, options.timeoutMs);
  // Receiving and building can take hours, and happen outside the data service.
  const accessCheck = setInterval(() => {
    if (caller.principal()?.may('load') !== true) void job.release();
  }, accessCheckMs);
  try {
    const accountBytes = caller.charge?.accountBytes ?? accountBytesMax;
    const valueBytes = accountBytesPerValue[options.plan === 'step' ? 'step' : 'script'];
    const plan = await job.receive(body, {
      ...options,
      doubleQuotedStrings: services.loadedStrings,
      valuesMax: Math.floor(accountBytes / valueBytes),
    });
    if (plan.kind === 'request') {
      await job.release();
      return await runText(data, caller, plan.text, options.timings);
    }
    const mayCopy = options.plan !== 'write' && options.plan !== 'step';
    if (plan.kind === 'write') {
      const key = options.idempotencyKey ?? `load-${randomBytes(loadIdBytes).toString('hex')}`;
      try {
        return await runWrite(services, caller, plan, key);
      } catch (error) {
        if (!(error instanceof WriteRefused) || options.plan === 'step') throw error;
        if (!mayCopy) throw needsCopy(error.message);
      }
    }
    if (plan.kind === 'extend' && !mayCopy)
      throw needsCopy(
        'it is too long, has thousands of schema changes, or holds the storage of a virtual table',
      );
    if (plan.kind === 'replace' && options.plan === 'step') {
      const message = 'A step cannot replace the database; send SQL text, without replace';
      throw new CodedError('bad_request', message, { applied: 'no' });
    }
    const replication = new LoadReplication(caller, nowMs, (step) =>
      data.run(caller, { kind: 'load-step', step }, stepOptions),
    );
    const file =
      plan.kind !== 'replace'
        ? await replication.withWriteLock(async (index) => {
            if (await backend.whenApplied(index, loadStepDeadlineMs)) return job.build();
            const message = 'This node is behind the leader; send the load to the leader';
            throw new CodedError('not_ready', message, { applied: 'no' });
          })
        : await job.build();
    const { warning } = file;
    return { ...(await replication.send(file)), json: Buffer.from(file.result), warning };
  } catch (error) {
    // Report why the job was ended, instead of its exit.
    if (error instanceof CodedError && error.details.applied === 'no')
      checkAccess(caller, ['load']);
    throw error;
  } finally {
    clearInterval(accessCheck);
    // A client that has read the response can start the next load at once.
    await job.release();
  }
};

const needsCopy = (reason: string): CodedError =>
  new CodedError('statement_too_expensive', `The SQL text cannot run as one write: ${reason}`, {
    applied: 'no',
  });

const openJob = async ({ backend, nowMs }: LoadServices, waitMs: number): Promise<LoadJob> => {
  const untilMs = nowMs() + Math.min(waitMs, requestTimeoutMs / 2);
  for (;;) {
    try {
      return await backend.openLoad();
    } catch (error) {
      const isBusy = error instanceof CodedError && error.code === 'queue_full';
      if (!isBusy || nowMs() >= untilMs) throw error;
      await sleep(loadRetryMs);
    }
  }
};

const runText = async (
  data: DataService,
  caller: Caller,
  text: string,
  timings: boolean,
): Promise<DataResult> => {
  try {
    const statements = [{ text: 0, positional: [], named: [] }];
    const render = renderBits.wanted | (timings ? renderBits.timings : 0);
    const request = { kind: 'load', texts: [text], statements } as const;
    const result = await data.run(caller, request, { ...loadOptions, render });
    // The text is known to be complete. If a statement failed, that says why COMMIT was not
    // reached.
    const hasFailed = Buffer.from(result.json.subarray(0, 9)).toString() === '{"error":';
    return hasFailed ? { ...result, error: '' } : result;
  } catch (error) {
    if (!(error instanceof CodedError) || error.code !== 'result_lost') throw error;
    const message = 'The text was run, but whether a statement failed is not known';
    const hint = 'Check the data before you load it again.';
    throw new CodedError('result_lost', message, { hint, applied: 'unknown' });
  }
};

/** Puts the steps of one load into the log. */
export class LoadReplication {
  readonly #header: Pick<LoadStep, 'load' | 'user' | 'requestId'>;
  readonly #nowMs: () => number;
  readonly #propose: (step: LoadStep) => Promise<DataResult>;

  /** @param propose makes one attempt to commit a step, and throws CodedError if that fails */
  constructor(
    { user, requestId }: Pick<Caller, 'user' | 'requestId'>,
    nowMs: () => number,
    propose: (step: LoadStep) => Promise<DataResult>,
  ) {
    this.#header = { load: randomBytes(loadIdBytes), user, requestId };
    this.#nowMs = nowMs;
    this.#propose = propose;
  }

  /**
   * Stops all other writes and runs `work` with the log index of the lock. If that succeeds, the
   * lock is held until the end of `send`.
   */
  withWriteLock<Value>(work: (index: number) => Promise<Value>): Promise<Value> {
    return this.#abandoningOnError(async () => {
      const lock: LoadStep = { ...this.#header, kind: 'lock' };
      const { raftIndex } = await this.#commitStep(lock);
      let renewal: Promise<unknown> = Promise.resolve();
      // If renewals fail, the replicas refuse the last step.
      const timer = setInterval(() => {
        renewal = this.#propose(lock).catch(() => undefined);
      }, loadExpiryMs / 6);
      try {
        return await work(raftIndex);
      } finally {
        clearInterval(timer);
        await renewal;
      }
    });
  }

  /**
   * Replicates a file and makes it the database.
   *
   * @throws CodedError; nothing was changed unless its `applied` says otherwise
   */
  send(file: LoadableFile): Promise<DataResult> {
    const { bytes, digest, baseIndex } = file;
    return this.#abandoningOnError(async () => {
      for (let at = 0; at < bytes; at += loadChunkBytesMax) {
        const data = await file.read(at, Math.min(loadChunkBytesMax, bytes - at));
        await this.#commitStep({ ...this.#header, kind: 'chunk', bytes: at, data });
      }
      return this.#commitStep({ ...this.#header, kind: 'database', bytes, digest, baseIndex });
    });
  }

  async #abandoningOnError<Value>(work: () => Promise<Value>): Promise<Value> {
    try {
      return await work();
    } catch (error) {
      // If this is lost too, the lock expires and the next load removes the chunks.
      const abandon: LoadStep = { ...this.#header, kind: 'abandon' };
      await this.#propose(abandon).catch(() => {
        this.#commitStep(abandon).catch(() => undefined);
      });
      throw error;
    }
  }

  async #commitStep(step: LoadStep): Promise<DataResult> {
    const isLast = step.kind === 'database';
    const untilMs = this.#nowMs() + loadRetryMsMax + (isLast ? step.bytes / loadBytesPerMsMin : 0);
    for (let isRetry = false; ; isRetry = true) {
      const result = await this.#propose(step).catch((error: unknown) => {
        if (!(error instanceof CodedError)) throw error;
        if (transientLoadErrors.has(error.code) && this.#nowMs() < untilMs) return undefined;
        throw new CodedError(error.code, error.message, { applied: isLast ? 'unknown' : 'no' });
      });
      if (result?.error === '') return result;
      if (result !== undefined) throw refusalOf(result, isLast && isRetry);
      await sleep(loadRetryMs);
    }
  }
}

/** The error for a step that every replica refused. */
const refusalOf = ({ error: reason, json }: DataResult, mayHaveFinished: boolean): CodedError => {
  if (Buffer.compare(json, refusedFileResult) === 0) {
    return new CodedError('bad_request', reason, { applied: 'no' });
  }
  if (!mayHaveFinished) return new CodedError('queue_full', reason, { applied: 'no' });
  // Replicas remember only the latest load. This load may have finished, and been followed by
  // another before its last step was repeated.
  const message = 'The response to the last step of the load was lost; check the database';
  return new CodedError('result_lost', message, { applied: 'unknown' });
};
