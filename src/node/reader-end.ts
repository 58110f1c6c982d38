// When a reader that is slow at a job is killed: nobody waits for it there, its time is over, or it
// has taken too much memory.
import type { BackendRefusal } from '#http/backend.ts';
import { readerResidentBytesMax } from '#limits.ts';
import { type Job, type PooledReader, refusal } from './reader-jobs.ts';

/** A read that nobody waits for any longer may go on for so long: another reader costs as much. */
const unwantedMs = 250;

const tooLong = refusal('timeout', 'the statement ran longer than it may and was killed');
const tooLarge = refusal(
  'statement_too_expensive',
  'the statement took more memory than a query may and was killed; ask for fewer or shorter values',
);

/** Why it is killed at `head`, its first job; undefined: it goes on. */
export const endOf = (
  { flights, headSince, process }: PooledReader,
  head: Job,
  now: number,
  residentBytes: (pid: number) => number,
): BackendRefusal | undefined => {
  const ranMs = now - Math.max(headSince, head.since);
  // One that was ended or moved before its turn holds up this reader for nothing.
  const isUnwanted = head.over || flights[0]?.moved === true;
  const isLate = now - head.since > head.deadlineMs || ranMs > head.runMs;
  if (isUnwanted ? ranMs > unwantedMs : isLate) return tooLong;
  return residentBytes(process.pid) > readerResidentBytesMax ? tooLarge : undefined;
};
