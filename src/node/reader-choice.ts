// Which reader of a pool gets a job. It looks at the readers and changes nothing.
import type { PooledReader } from './reader-jobs.ts';

/** A request that runs longer is slow: nothing is put behind it. */
export const slowMs = 25;

/** Requests under way to one reader: enough for a batch, few enough to move. */
const flightsMax = 64;

/** Nothing is sent to a reader that has to do for longer than this already. */
export const aheadMsMax = 5;

/** A batch is filled up to so much work before another reader is woken. */
const batchMs = 1;

/** Whether a reader is at something that the writer does not wait for. */
export const isSlow = ({ flights, aheadMs, headSince }: PooledReader, now: number): boolean =>
  flights.length > 0 && (aheadMs > aheadMsMax || now - headSince > aheadMsMax);

/** The reader that is at one job for the longest time; undefined when all are idle. */
export const longestBusy = (readers: ReadonlySet<PooledReader>): PooledReader | undefined =>
  [...readers]
    .filter(({ flights }) => flights.length > 0)
    .sort((left, right) => left.headSince - right.headSince)[0];

/** What was moved is run where it stood all the same, once its turn comes. */
const isHeldBy = ({ flights }: PooledReader, user: string): boolean =>
  flights.some(({ job, moved }, at) => job.user === user && (!moved || at === 0) && !job.over);

/** Not another user's batch: what looks quick there may be made slow on purpose. */
const isFilledBy = ({ process, aheadMs, flights }: PooledReader, user: string): boolean =>
  process.seam.isCollecting && aheadMs < batchMs && flights.every(({ job }) => job.user === user);

const takesMore = ({ ready, flights, headSince, aheadMs }: PooledReader, now: number): boolean =>
  ready &&
  flights.length < flightsMax &&
  aheadMs <= aheadMsMax &&
  (flights.length === 0 || now - headSince <= slowMs);

/**
 * Of those that may take a job of this user, who never holds the last of `readersMax`: the one to
 * which a small batch is about to leave, else the least loaded. Undefined: the job has to wait.
 */
export const readerFor = (
  readers: ReadonlySet<PooledReader>,
  user: string,
  readersMax: number,
  now: number,
): PooledReader | undefined => {
  let held = 0;
  for (const reader of readers) if (isHeldBy(reader, user)) held += 1;
  const atShare = held >= Math.max(1, readersMax - 1);
  let best: PooledReader | undefined;
  for (const reader of readers) {
    if (!takesMore(reader, now) || (atShare && !isHeldBy(reader, user))) continue;
    if (isFilledBy(reader, user)) return reader;
    if (best === undefined || reader.flights.length < best.flights.length) best = reader;
  }
  return best;
};
