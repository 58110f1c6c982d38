// The time limits of a running job. Those that no setting names follow the speed of the machine.

import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import { isInSnapshot, type PooledReader, type PoolJob } from './reader-jobs.ts';

/**
 * The CPU time for authorizing, which typically takes 50 µs per text. The limit keeps a statement
 * that is very slow to prepare (nested views) from occupying a reader. SQLite may parse the whole
 * schema for each DDL statement, and an INSERT of 1,000 rows compiles to 10,000 instructions.
 */
const authorizeMs = { base: 2000, perText: 5, perDdl: 250, perKiB: 10 };
/** The time for DDL follows the size of the schema. With more objects, the limit grows too. */
const ordinarySchemaObjects = 2000;
/** For loading the schema, which takes about 0.1 ms of CPU time for each object. */
const schemaLoadLimits = { cpuMs: 60_000, stalledMs: 60_000 };
/** For one job, the connection, the authorizer and the granted views may each load it twice. */
export const schemaLoadsMax = 6;
/**
 * Longer SQL is not searched for DDL, because that would block the API server. Only the deadline
 * limits its CPU time.
 */
const searchedLengthMax = 256 * 1024;

/**
 * How long a job may go on after it was cancelled or has moved to another reader. A kill costs the
 * start of a new reader, so waiting about that long is cheaper. It also ends the reader's
 * snapshots, which justifies a longer wait.
 */
const abandonedMs = { plain: 250, withSnapshots: 2000 };

const timeLimitExceeded = refused(
  'timeout',
  'the statement exceeded its time limit and was killed; see db.statementDeadlineMs, db_timeout and the deadline of the user',
);
const slowToPrepare = refused(
  'timeout',
  'preparing the SQL took too much CPU time, and was stopped; simplify the statements or the views that they use',
);
const stalled = refused(
  'timeout',
  'the reader process made no progress while it prepared the SQL; check the disk and the load of this machine',
);

/** The CPU time for authorizing these texts on a machine of ordinary speed. */
export const authorizeCpuMsFor = (texts: readonly string[]): number => {
  const { base, perText, perDdl, perKiB } = authorizeMs;
  const length = texts.reduce((sum, text) => sum + text.length, 0);
  if (length > searchedLengthMax) return Infinity;
  const ddl = texts.flatMap((text) => text.match(/\b(?:alter|create|drop|rollback)\s/gi) ?? []);
  return base + ddl.length * perDdl + texts.length * perText + (length / 1024) * perKiB;
};

/**
 * Returns a `timeout` refusal if the job that a stuck reader runs must be killed. Call it in every
 * tick, because it samples the reader's progress.
 */
export const timeoutOf = (
  reader: PooledReader,
  job: PoolJob,
  now: number,
): BackendRefusal | undefined => {
  const { slowness, progress } = reader.process;
  const ranMs = now - reader.sinceMs;
  const isAbandoned = job.place !== reader;
  // Beginning a transaction runs no SQL. If it is slow, so is the machine, and a kill cannot help.
  if (isAbandoned && job.kind !== 'begin') {
    const graceMs = reader.holder === undefined ? abandonedMs.plain : abandonedMs.withSnapshots;
    return ranMs > graceMs * slowness ? timeLimitExceeded : undefined;
  }
  if (job.kind === 'authorize') {
    // A limit on wall time would refuse harmless SQL whenever the machine is overloaded.
    const { cpuMs, stalledMs } = progress.measure(reader.sinceMs, now);
    const schemaFactor = Math.max(1, (reader.schemaObjects ?? 0) / ordinarySchemaObjects);
    if (cpuMs > Math.min(job.cpuMsMax * schemaFactor, job.deadlineMs) * slowness)
      return slowToPrepare;
    return stalledMs > job.deadlineMs ? stalled : undefined;
  }
  // A job in a snapshot cannot move away from a slow one. If its wait counted, it could be killed
  // as soon as it began, and end all snapshots of its reader.
  const spentMs = isInSnapshot(job) ? ranMs : now - job.sinceMs;
  return spentMs > job.deadlineMs ? timeLimitExceeded : undefined;
};

/** Why a reader that is loading the schema must be killed, if it must. Call it in every tick. */
export const schemaTimeoutOf = (reader: PooledReader, now: number): string | undefined => {
  const { slowness, progress } = reader.process;
  const { cpuMs, stalledMs } = progress.measure(reader.sinceMs, now);
  if (cpuMs > schemaLoadLimits.cpuMs * slowness)
    return 'loading the schema takes too much CPU time';
  return stalledMs > schemaLoadLimits.stalledMs
    ? 'loading the schema makes no progress'
    : undefined;
};
