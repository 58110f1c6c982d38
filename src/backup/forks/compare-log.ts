// Compares a node's log with archived segments. It uses only their names, because a node may have
// no key to read them.
//
// Within one cluster, two logs that have an entry with the same index and term are equal up to that
// entry (Raft's log matching). A node and its copy break this rule: both win the next election, and
// fill the same indexes of the same term. So only content proves a shared history:
//
// - A write has a random seed. Two logs that have the same write are equal up to that write.
// - A barrier has nothing but its index and term, and proves nothing about earlier entries.
//
// A log therefore continues a run if it has the run's last write, and only barriers from there to
// the run's end. The archive stores configurations as barriers, so here they count as such.
import { archivedDigest, endsWithWrite, hasOnlyBarriers } from '#backup/archive/segments.ts';
import type { Run } from '#backup/store/catalog.ts';
import type { Segment } from '#backup/store/object-names.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import type { Entry } from '#raft/types.ts';

/** Bounds the time for which one read of the log occupies the node. */
const readBytesMax = 64 * 1024;

/**
 * - `own`: the log has these entries.
 * - `foreign`: the log contradicts them.
 * - `unproven`: the log has an equal barrier at their end, but the rest cannot be compared.
 * - `unknown`: the log no longer reaches back to their end.
 */
export type Origin = 'own' | 'foreign' | 'unproven' | 'unknown';

export interface OwnLog {
  /** The node's history has no later entry, and no later term. */
  readonly lastIndex: number;
  readonly term: number;
  /** At least one entry from `index` on, or none if the log does not have that index. */
  readonly read: (index: number, bytesMax: number) => Promise<readonly Entry[]>;
}

/** The segments that identify the newest state of a run. */
export interface RunEnd {
  readonly last: Segment;
  /** The last segment that may have a write. Undefined if the run has only barriers. */
  readonly lastWithWrites: Segment | undefined;
  /** The run has only barriers after this entry. */
  readonly barriersAfterIndex: number;
}

/** Undefined if the run has no segments. */
export const runEndOf = ({ segments, startIndex }: Run): RunEnd | undefined => {
  const last = segments.at(-1);
  const lastWithWrites = segments.findLast((segment) => !hasOnlyBarriers(segment));
  const barriersAfterIndex = lastWithWrites?.lastIndex ?? startIndex;
  return last && { last, lastWithWrites, barriersAfterIndex };
};

/**
 * Whether a run leads to the same state as the log does.
 *
 * @param provenIndex the running cluster has itself archived or proven the run up to this entry, so
 *   a node whose log begins after the last write can still continue the run
 */
export const originOfRun = async (
  { last, lastWithWrites, barriersAfterIndex }: RunEnd,
  log: OwnLog,
  provenIndex = 0,
): Promise<Origin> => {
  const ofLastEntry = await compareLastEntry(last, log);
  if (ofLastEntry !== 'own') return ofLastEntry;
  const fromIndex = Math.max(barriersAfterIndex, provenIndex) + 1;
  const ofBarriers = await compareBarriers(fromIndex, last.lastIndex, log);
  if (ofBarriers !== 'own' || barriersAfterIndex <= provenIndex) return ofBarriers;
  if (lastWithWrites === undefined) return 'unproven';
  const ofWrites = await originOfSegment(lastWithWrites, log);
  return ofWrites === 'unknown' ? 'unproven' : ofWrites;
};

/** Whether the log has the entries of one segment. */
export const originOfSegment = async (segment: Segment, log: OwnLog): Promise<Origin> => {
  const ofLastEntry = await compareLastEntry(segment, log);
  if (ofLastEntry !== 'own' || endsWithWrite(segment)) return ofLastEntry;
  if (hasOnlyBarriers(segment)) return compareBarriers(segment.firstIndex, segment.lastIndex, log);
  return compareTimes(segment, log);
};

const compareLastEntry = async (segment: Segment, log: OwnLog): Promise<Origin> => {
  if (segment.lastIndex > log.lastIndex || segment.lastTerm > log.term) return 'foreign';
  const [entry] = await log.read(segment.lastIndex, 1);
  if (entry === undefined) return 'unknown';
  return archivedDigest(entry) === segment.lastDigest ? 'own' : 'foreign';
};

const compareBarriers = async (from: number, through: number, log: OwnLog): Promise<Origin> => {
  const times = await readWriteTimes(from, through, log);
  if (times === undefined) return 'unproven';
  return times.length === 0 ? 'own' : 'foreign';
};

/**
 * Before 1.4, a segment could have writes and yet end with a barrier. All that its name says about
 * those writes is the millisecond of the earliest and of the latest.
 */
const compareTimes = async (segment: Segment, log: OwnLog): Promise<Origin> => {
  const { firstIndex, lastIndex, fromMs, toMs } = segment;
  const times = (await readWriteTimes(firstIndex, lastIndex, log)) ?? [];
  if (times.some((timeMs) => timeMs < fromMs || timeMs > toMs)) return 'foreign';
  return times.includes(fromMs) && times.includes(toMs) ? 'own' : 'unproven';
};

/** The times of the writes between two indexes, inclusive. Undefined if the log lacks an entry. */
const readWriteTimes = async (
  from: number,
  through: number,
  log: OwnLog,
): Promise<readonly number[] | undefined> => {
  const times: number[] = [];
  for (let next = from; next <= through;) {
    const entries = await log.read(next, readBytesMax);
    if (entries.length === 0) return undefined;
    for (const { index, kind, data } of entries) {
      if (kind === 'command' && index <= through) times.push(decodeProposal(data).timeMs);
    }
    next += entries.length;
  }
  return times;
};
