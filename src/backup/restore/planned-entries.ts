// Reads the entries that a restore replays, and refuses to join those of two histories.
//
// Two writers can add to one timeline before either notices the other. Each of them stores all its
// entries from where they part, and stores a backup only after the entries in it. So wherever a
// replay would pass from one history to the other, segments overlap and differ. The exception is
// two writers that both begin the timeline, at different entries. A writer has no backup from
// before its own beginning, so a replay never passes a beginning.
import {
  type ArchivedEntry,
  type ArchiveSource,
  archivedDigest,
  endsWithWrite,
  readEntries,
} from '#backup/archive/segments.ts';
import { overlappingSegments } from '#backup/forks/histories.ts';
import type { Backup, Segment } from '#backup/store/object-names.ts';
import { isUnusableObject } from '#backup/store/store-error.ts';
import { CodedError } from '#base/errors.ts';
import type { Entry } from '#raft/types.ts';
import type { RestorePlan } from './target.ts';

/**
 * Yields the entries after the plan's backup, one segment at a time.
 *
 * @throws CodedError `backup_invalid` if the timeline mixes two histories; as {@link readEntries}
 */
export async function* readPlannedEntries(
  source: ArchiveSource,
  { run, backup, lastIndex }: RestorePlan,
): AsyncGenerator<readonly Entry[]> {
  if (lastIndex === backup.index) return;
  const all = [...run.segments, ...run.duplicates];
  // Segments that agree on a write agree on all before it, so the comparison can begin there.
  const fromIndex = all
    .filter((segment) => segment.lastIndex <= backup.index && endsWithWrite(segment))
    .reduce((highest, segment) => Math.max(highest, segment.lastIndex), 0);
  const relevant = all.filter((one) => one.lastIndex >= fromIndex && one.firstIndex <= lastIndex);
  await requireEqualOverlaps(source, overlappingSegments(relevant), backup, lastIndex);
  const segmentsByEnd = Map.groupBy(relevant, (segment) => segment.lastIndex);
  for await (const entries of readEntries(source, run.segments, backup.index, lastIndex)) {
    for (const entry of entries) requireNamedDigest(entry, segmentsByEnd.get(entry.index));
    requireNoBeginning(entries, backup);
    yield entries;
  }
}

/** `segments` are in the order of their first entries. */
const requireEqualOverlaps = async (
  source: ArchiveSource,
  segments: readonly Segment[],
  backup: Backup,
  lastIndex: number,
): Promise<void> => {
  const digests = new Map<number, string>();
  for (const segment of segments) {
    // No later segment has these entries, and forgetting them bounds the memory.
    for (const index of digests.keys()) if (index < segment.firstIndex) digests.delete(index);
    const entries = await readIfIntact(source, segment, lastIndex);
    requireNoBeginning(entries, backup);
    for (const entry of entries) {
      const digest = archivedDigest(entry);
      if (digest !== (digests.get(entry.index) ?? digest)) throw mixedError(segment, entry);
      digests.set(entry.index, digest);
    }
  }
};

/** A damaged duplicate must not stop a restore. The replay reports a segment that it needs. */
const readIfIntact = async (
  source: ArchiveSource,
  segment: Segment,
  lastIndex: number,
): Promise<readonly ArchivedEntry[]> => {
  try {
    return (await Array.fromAsync(readEntries(source, [segment], 0, lastIndex))).flat();
  } catch (error) {
    if (isUnusableObject(error)) return [];
    throw error;
  }
};

const requireNoBeginning = (entries: readonly ArchivedEntry[], backup: Backup): void => {
  const beginning = entries.find(({ isBeginning, index }) => isBeginning && index > backup.index);
  if (beginning === undefined) return;
  throw new CodedError(
    'backup_invalid',
    `timeline ${backup.timeline} mixes two histories: a second one begins at entry ${beginning.index}`,
    { hint: `Restore another timeline, or with --before ${beginning.index}.` },
  );
};

/** Leaders and drills rely on the names, so an entry must match each segment that ends with it. */
const requireNamedDigest = (entry: Entry, segments: readonly Segment[] | undefined): void => {
  const other = segments?.find(({ lastDigest }) => lastDigest !== archivedDigest(entry));
  if (other !== undefined) throw mixedError(other, entry);
};

const mixedError = ({ timeline, name, firstIndex }: Segment, { index }: Entry): CodedError =>
  new CodedError(
    'backup_invalid',
    `timeline ${timeline} mixes two histories: ${name} has another entry ${index}`,
    { hint: `Restore another timeline, or with --before ${firstIndex}.` },
  );
