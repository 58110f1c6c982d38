// Which reader of a pool gets a job. It looks at the readers and changes nothing.
import type { Job, PooledReader } from './reader-jobs.ts';

/** A request that runs longer is slow: nothing is put behind it. */
export const slowMs = 25;

/** Requests under way to one reader: enough for a batch, few enough to move. */
const flightsMax = 64;

/** Nothing is sent to a reader that has to do for longer than this already. */
const aheadMsMax = 5;

/**
 * A batch is filled up to so much work before another reader is woken, which costs a fifth of it.
 */
const batchMs = 1;

/** A read with less time than this has none to wait for others. */
const heldDeadlineMsMin = 5000;

/** Whether a reader is at something that the writer does not wait for. */
export const isSlow = ({ flights, aheadMs, headSince }: PooledReader, now: number): boolean =>
  flights.length > 0 && (aheadMs > aheadMsMax || now - headSince > aheadMsMax);

/** Whether a job that will take `expectedMs` is one that waits for the write-ahead log. */
export const mayBeHeld = ({ isRead, deadlineMs }: Job, expectedMs: number): boolean =>
  isRead && expectedMs > aheadMsMax && deadlineMs >= heldDeadlineMsMin;

const isHeldBy = ({ flights }: PooledReader, user: string): boolean =>
  flights.some(({ job, moved }) => job.user === user && !moved && !job.over);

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
    if (reader.process.seam.isCollecting && reader.aheadMs < batchMs) return reader;
    if (best === undefined || reader.flights.length < best.flights.length) best = reader;
  }
  return best;
};
