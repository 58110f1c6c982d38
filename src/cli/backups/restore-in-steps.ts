// `stockade restore --in-steps`: applies SQL text of any size as a series of ordinary writes. Each
// has an idempotency key, so a step whose response was lost can be sent again.

import { resolve } from 'node:path';
import { InvalidArgumentError } from '@commander-js/extra-typings';
import { decompressBackup } from '#backup/fetch-backup.ts';
import { inform, listenForStop, type StopRequest } from '#base/command-line/process-io.ts';
import { CodedError, toCodedError } from '#base/errors.ts';
import { readStart, systemErrorCode, systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { saveOutput } from '#base/io/save-output.ts';
import { withTimeout } from '#base/io/timers.ts';
import { idempotencyRetentionMs } from '#base/limits.ts';
import type { ApiClient } from '#cli/client/api-client.ts';
import {
  inputError,
  inputKindOf,
  isEmptyFile,
  isTransientLoadError,
  type LoadChoices,
  loadPath,
  openInput,
  readScriptFile,
} from '#cli/client/transfer.ts';
import { isGzip } from '#db/backup/compression.ts';
import { keysAdvice, mayBeAboutKeys, scriptError } from '#protocol/load-errors.ts';
import { planSteps, type Step } from './script-steps.ts';
import { withTemporaryFile } from './verified-download.ts';

/** Where an import goes on: the value of `--resume`. */
export interface ResumePoint {
  /** How many statements have been applied. */
  readonly applied: number;
  /** See `Step.digest`. Absent if the user has counted the statements, and vouches for them. */
  readonly digest?: string | undefined;
  /**
   * Set if later steps may have been applied too. `id` is in the idempotency key of each step, and
   * `sentMs` is when the first of those steps was sent.
   */
  readonly run?: { readonly id: string; readonly sentMs: number } | undefined;
}

/** Parses `--resume`. */
export const parseResumePoint = (text: string): ResumePoint => {
  const [, applied, digest, id, time = ''] =
    /^(\d{1,15})(?:-([\da-f]{12}))?(?:-([\da-f]{16})-([\da-z]+))?$/.exec(text) ?? [];
  if (applied === undefined)
    throw new InvalidArgumentError('Expected what restore --in-steps has printed.');
  const run = id === undefined ? undefined : { id, sentMs: Number.parseInt(time, 36) };
  return { applied: Number(applied), digest, run };
};

const describePoint = ({ applied, digest, run }: ResumePoint): string => {
  const parts = [applied, digest, run?.id, run?.sentMs.toString(36)];
  return `--resume ${parts.filter((part) => part !== undefined).join('-')}`;
};

/** A step is sent again only for this long, well within the time that the cluster keeps its key. */
const repeatMsMax = idempotencyRetentionMs / 2;
const retryMs = 500;
/** A step is given up this long after its first failure. */
const retryMsMax = 60_000;
const progressIntervalMs = 1000;

/**
 * Reads all of `file` before it applies anything. It may be gzipped; `-` is standard input.
 *
 * @throws CodedError whose hint says what has been applied, and how to go on
 */
export const restoreInSteps = (
  client: ApiClient,
  file: string,
  from: ResumePoint = { applied: 0 },
  allow?: LoadChoices['allow'],
): Promise<void> =>
  withPlainFile(file, async (path) => {
    requireSteppable(file, readStart(path, 64, systemFiles));
    inform(`checking ${file}`);
    const { steps, total } = planSteps(() => readScriptFile(path), from.applied);
    if (from.applied > total)
      throw new CodedError('usage', `--resume is beyond the ${total} statements of ${file}`);
    // Once a part is applied, the trial would fail on the tables that it has created.
    if (from.applied === 0 && from.run === undefined) await checkSchema(client, path, allow);
    await applySteps(client, steps(), from, total);
  });

const shapesSchema = /^(?:CREATE|ALTER|DROP|PRAGMA|BEGIN|COMMIT|END|ROLLBACK|SAVEPOINT|RELEASE)\b/i;

/** No step shows the schema that the whole file leaves, so the server tries that first. */
const checkSchema = async (
  client: ApiClient,
  path: string,
  allow: LoadChoices['allow'],
): Promise<void> => {
  const texts = readScriptFile(path)
    .map(({ text }) => text)
    .filter((text) => shapesSchema.test(text))
    .toArray();
  if (!texts.some((text) => /^(?:CREATE|ALTER|DROP)\b/i.test(text))) return;
  const body = `${texts.join(';\n')}\n;`;
  await client.request({ path: loadPath('plan=check', allow), body, type: 'text/plain' });
};

/** The text is read several times, so a stream or a gzip file is first saved. */
const withPlainFile = async (file: string, work: (path: string) => Promise<void>) => {
  const { stream } = await openInput(file);
  const path = resolve(file);
  const isRegular = file !== '-' && systemFiles.status(path)?.kind === 'file';
  if (!isRegular || isGzip(readStart(path, 2, systemFiles))) {
    return withTemporaryFile(async (copy) => {
      await saveOutput(copy, decompressBackup(stream));
      await work(copy);
    });
  }
  stream.destroy();
  return work(path);
};

const requireSteppable = (file: string, start: Buffer): void => {
  if (isEmptyFile(start)) throw inputError(`${file} is empty`);
  const kind = inputKindOf(start);
  if (kind === 'sql') return;
  const message =
    kind === 'undo'
      ? `${file} is from stockade undo, and is right only if all of it is applied at once`
      : `${file} is not SQL text`;
  throw new CodedError('usage', message, {
    hint: 'Nothing was changed. Load it without --in-steps.',
  });
};

const applySteps = async (
  client: ApiClient,
  steps: Iterable<Step>,
  from: ResumePoint,
  total: number,
): Promise<void> => {
  const id = from.run?.id ?? Buffer.from(cryptoRandom.bytes(8)).toString('hex');
  const stop = listenForStop();
  let reportedMs = 0;
  let digest: string | undefined;
  /**
   * The interrupted run, until the first step has been sent again. Its `sentMs` tells whether the
   * cluster still has that step's key. The keys of later steps are newer, and need no check.
   */
  let earlier = from.run;
  for (const step of steps) {
    if (step.end === from.applied && step.digest !== (from.digest ?? step.digest)) {
      const message = `the first ${from.applied} statements are not those that were applied`;
      throw new CodedError('safety_check', message, {
        hint: 'Nothing more was changed. Put them back as they were, and change only what follows them.',
      });
    }
    const point = { applied: step.start, digest, run: earlier ?? { id, sentMs: Date.now() } };
    digest = step.digest;
    if (step.start < from.applied) continue;
    // With this, the import can go on even if the command is killed.
    if (Date.now() - reportedMs >= progressIntervalMs) {
      reportedMs = Date.now();
      inform(`applied: ${step.start} of ${total} statements (${describePoint(point)})`);
    }
    if (step.statements.length === 0) continue;
    await applyStep(client, step, point, from.run !== undefined, stop);
    earlier = undefined;
  }
};

/** @param wasSent an earlier run of the command may have sent it */
const applyStep = async (
  client: ApiClient,
  step: Step,
  point: ResumePoint & { readonly run: object },
  wasSent: boolean,
  stop: StopRequest,
): Promise<void> => {
  const { run } = point;
  const certainPoint = { ...point, run: undefined };
  const request = {
    path: '/db/load?plan=step',
    body: `${step.statements.map(({ text }) => text).join(';\n')}\n;`,
    type: 'text/plain',
    headers: { 'idempotency-key': `restore-${run.id}-${step.start}` },
  };
  let mayBeApplied = wasSent;
  let untilMs: number | undefined;
  const fail = (error: CodedError) => stoppedAt(step, error, mayBeApplied ? point : certainPoint);
  for (;;) {
    if (stop.isRequested()) throw fail(new CodedError('killed', 'the import was interrupted'));
    if (Date.now() - run.sentMs > repeatMsMax)
      throw fail(new CodedError('safety_check', 'it is too late to repeat this step safely'));
    try {
      await client.request(request);
      return;
    } catch (thrown) {
      const error = toCodedError(thrown);
      const failure = error.details.statement;
      // A repeated step gets the outcome of its first run, so this is certain.
      if (failure !== undefined) {
        const { line, reason } = failure;
        const advice = mayBeAboutKeys(reason) ? keysAdviceFor(step) : undefined;
        throw stoppedAt(step, scriptError(lineIn(step, line), reason), certainPoint, advice);
      }
      mayBeApplied ||= leavesDoubt(error);
      if (!isTransientLoadError(error.code) || Date.now() > (untilMs ?? Infinity))
        throw fail(error);
      if (untilMs === undefined) inform(`${error.message}; trying again`);
      untilMs ??= Date.now() + retryMsMax;
      await withTimeout(stop.requested, retryMs, undefined);
    }
  }
};

const leavesDoubt = ({ code, details }: CodedError): boolean => {
  if (code === 'key_reused') return true;
  if (details.applied !== undefined) return details.applied !== 'no';
  return isTransientLoadError(code) && systemErrorCode(details.cause) !== 'ECONNREFUSED';
};

/** Converts a line of the text that was sent to one of the file. */
const lineIn = ({ statements }: Step, sentLine: number): number => {
  let next = 1;
  const failed = statements.find(({ text }) => {
    next += text.split('\n').length;
    return next > sentLine;
  });
  return failed?.line ?? sentLine;
};

/**
 * Says where to turn foreign keys off: just before the failed step, because the applied statements
 * must not be edited. Inside a transaction SQLite would ignore the pragma, so that is ended first.
 */
const keysAdviceFor = ({ start, line, isInTransaction }: Step): string => {
  if (start === 0) return keysAdvice('at the top of the text');
  const sql = isInTransaction ? 'COMMIT; PRAGMA foreign_keys=OFF; BEGIN;' : undefined;
  return keysAdvice(`before statement ${start + 1}, on line ${line}`, sql);
};

/** @param point it has a `run` if the step may have been applied */
const stoppedAt = (
  step: Step,
  error: CodedError,
  point: ResumePoint,
  advice?: string,
): CodedError => {
  const { run } = point;
  const { start, end, line } = step;
  const applied =
    start === 0
      ? 'No statement is known to be applied'
      : `The first ${start} statements, before line ${line}, are applied`;
  const certain = [
    start === 0 ? 'Nothing was changed.' : `${applied}, and no others. Leave them in the file.`,
    ...(advice === undefined ? [] : [advice]),
    `Remove the cause, and run the command again with ${describePoint(point)}.`,
  ];
  const uncertain = (sent: NonNullable<typeof run>) => [
    `${applied}. The next ${end - start} may be applied.`,
    `Until ${new Date(sent.sentMs + repeatMsMax).toISOString()}, run the command again as the same user`,
    `with ${describePoint(point)}, which applies nothing twice.`,
    `Later, look in the data for the first statement that is missing, from line ${line} on,`,
    'and give --resume the number of statements before it.',
  ];
  const hint = (run === undefined ? certain : uncertain(run)).join(' ');
  return new CodedError(error.code, error.message, { hint, cause: error });
};
