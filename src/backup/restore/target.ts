// Turns what the operator asks for into a plan: a backup, and the last entry to replay.
//
// A store holds clusters, a cluster has timelines, and a timeline has runs: backups and segments
// with no entry missing between them (store/catalog.ts). Planning narrows these down in steps:
//
// 1. The options select a history. By default it is the newest cluster with its predecessors.
// 2. The moment selects one run of that history, and an entry in the run.
// 3. The replay starts from the run's last backup at or before that entry.
//
// Indexes repeat after a rebuild or a recovery, and times repeat if a clock goes backwards. A plan
// never guesses between two matches, and never falls back to an earlier state than the one that was
// asked for. It fails instead, and names the option that decides.
import { type ArchiveSource, readEntries } from '#backup/archive/segments.ts';
import {
  findMixedIndex,
  requireOneHistory,
  segmentsOf,
  withSharedPast,
} from '#backup/forks/histories.ts';
import { type Catalog, ofClusters, type Run, rangeOf, rangesOf } from '#backup/store/catalog.ts';
import { describeFork, headsOf, lineageOf } from '#backup/store/lineage.ts';
import type { Backup } from '#backup/store/object-names.ts';
import { CodedError } from '#base/errors.ts';
import { formatTime } from '#base/io/time-text.ts';
import { decodeProposal } from '#protocol/proposal.ts';

/** What to restore. By default, the newest state in the store. */
export interface RestoreTarget {
  /** The state at this time, in milliseconds since the Unix epoch. */
  readonly to?: number | undefined;
  /** The state before this entry. */
  readonly before?: number | undefined;
  /** The backup to start from. Without `to` or `before`, nothing is replayed. */
  readonly name?: string | undefined;
  /** The cluster's ID, full or short. Needed if the store holds several that are unrelated. */
  readonly cluster?: string | undefined;
  readonly timeline?: number | undefined;
}

/** Replay the run's entries after the backup, up to and including `lastIndex`. */
export interface RestorePlan {
  readonly run: Run;
  readonly backup: Backup;
  readonly lastIndex: number;
}

/** Whether a store still lists all that a plan needs. */
export const isListed = ({ backup, lastIndex }: RestorePlan, catalog: Catalog): boolean =>
  catalog.runs
    .map((run) => withSharedPast(catalog, run))
    .some(
      (run) => run.lastIndex >= lastIndex && run.backups.some(({ name }) => name === backup.name),
    );

/** An error message names at most this many ranges. */
const rangesShownMax = 10;

/** Says what can be restored, for the end of an error's hint. */
export const describeRanges = (catalog: Catalog): string => {
  const lines = rangesOf(catalog).map(
    ({ cluster, timeline, firstIndex, lastIndex, fromMs, toMs }) =>
      `\n  cluster ${cluster}, timeline ${timeline}: entries ${firstIndex} to ${lastIndex}, ${formatTime(fromMs)} to ${formatTime(toMs)}`,
  );
  if (lines.length === 0) return 'The store holds nothing that can be restored.';
  return `The store holds:${lines.slice(-rangesShownMax).join('')}`;
};

const notFound = (message: string, hint: string): CodedError =>
  new CodedError('not_found', message, { hint });

/**
 * The runs that a cluster, timeline and backup name select, oldest first. By default, those of the
 * newest cluster and its predecessors.
 *
 * @throws CodedError `not_found` if there is none, or if no cluster is the newest
 */
export const selectRuns = (catalog: Catalog, target: RestoreTarget): readonly Run[] => {
  // Only rebuilds record which cluster follows which. Without records, clusters are unrelated.
  const hasLineage =
    (target.cluster ?? target.name) === undefined &&
    catalog.clusters.some(({ recordNames }) => recordNames.length > 0);
  const runs = (hasLineage ? newestLineage(catalog) : catalog).runs.filter(
    ({ timeline, backups }) =>
      timeline === (target.timeline ?? timeline) &&
      (target.name === undefined || backups.some(({ name }) => name === target.name)),
  );
  const clusters = new Set(runs.map(({ cluster }) => cluster)).size;
  if (clusters === 1 || (hasLineage && clusters > 0)) return runs;
  throw clusters === 0
    ? notFound('there is no such backup in the store', 'Check the store file and the options.')
    : notFound(`the store holds backups of ${clusters} clusters`, 'Choose one with --cluster.');
};

/** As {@link selectRuns}. @throws CodedError `not_found` also if they are of several histories */
export const selectHistory = (catalog: Catalog, target: RestoreTarget): readonly Run[] => {
  const runs = selectRuns(catalog, target);
  const newest = runs.at(-1);
  const isChosen = (target.timeline ?? target.name) !== undefined;
  if (newest !== undefined && !isChosen) requireOneHistory(catalog, newest.cluster);
  return runs;
};

/** The objects of the one cluster that no other has replaced, and of its predecessors. */
const newestLineage = (catalog: Catalog): Catalog => {
  const heads = headsOf(catalog.clusters);
  const [head] = heads;
  const hint = 'Choose one with --cluster.';
  if (heads.length > 1) throw notFound(describeFork(heads), hint);
  const lineage = ofClusters(catalog, head ? lineageOf(catalog.clusters, head.id) : []);
  if (head === undefined || lineage.runs.at(-1)?.cluster === head.id) return lineage;
  throw notFound(`the store has no backup of its newest cluster, ${head.id}`, hint);
};

/** @throws CodedError `not_found` unless the target is in exactly one range; as `readEntries` */
export const planRestore = async (
  source: ArchiveSource,
  catalog: Catalog,
  target: RestoreTarget,
): Promise<RestorePlan> => {
  const named = catalog.backups.find(({ name }) => name === target.name);
  const moment = await findMoment(source, selectHistory(catalog, target), target, named);
  // A named backup is one writer's state. The replay still refuses to add the other's entries.
  if (named === undefined) requireUnmixed(catalog, moment);
  const { lastIndex } = moment;
  const run = withSharedPast(catalog, moment.run);
  const backup = named ?? run.backups.findLast(({ index }) => index <= lastIndex);
  if (backup !== undefined && backup.index <= lastIndex) return { run, backup, lastIndex };
  throw notFound(
    `entry ${lastIndex} of timeline ${run.timeline} cannot be restored: no backup leads to it, or entries before ${run.startIndex + 1} are missing`,
    'Choose another moment with --before or --to.',
  );
};

/** The state after the entry `lastIndex` of a run. */
type Moment = Omit<RestorePlan, 'backup'>;

const findMoment = async (
  source: ArchiveSource,
  runs: readonly Run[],
  { to, before }: RestoreTarget,
  named: Backup | undefined,
): Promise<Moment> => {
  if (to !== undefined) {
    const run = onlyRun(runs.filter(hasTime(to)), formatTime(to));
    return { run, lastIndex: await indexAtTime(source, run, to) };
  }
  if (before !== undefined) {
    const run = onlyRun(runs.filter(hasIndex(before - 1)), `the state before entry ${before}`);
    return { run, lastIndex: before - 1 };
  }
  const run = onlyRun(runs.slice(-1), 'the newest state');
  return { run, lastIndex: named?.index ?? run.lastIndex };
};

const requireUnmixed = (catalog: Catalog, { run, lastIndex }: Moment): void => {
  const mixedIndex = findMixedIndex(segmentsOf(catalog, run));
  if (mixedIndex === undefined || lastIndex <= mixedIndex) return;
  throw notFound(
    `timeline ${run.timeline} mixes two histories after entry ${mixedIndex}`,
    `Restore another timeline, add --before ${mixedIndex + 1}, or start from a later backup with --name.`,
  );
};

const hasIndex = (index: number) => (run: Run) => run.startIndex <= index && index <= run.lastIndex;

const hasTime = (timeMs: number) => (run: Run) => {
  const range = rangeOf(run);
  return range !== undefined && range.fromMs <= timeMs && timeMs <= range.toMs;
};

const onlyRun = (runs: readonly Run[], moment: string): Run => {
  const [run] = runs;
  if (run === undefined) {
    const hint = 'Without --to and --before, the newest state is restored.';
    throw notFound(`${moment} is outside the ranges that can be restored`, hint);
  }
  if (runs.length === 1) return run;
  const clusters = new Set(runs.map(({ cluster }) => cluster));
  if (clusters.size > 1) {
    const ids = [...clusters].join(' and ');
    const hint = 'Add --cluster with the ID that stockade history prints above the write.';
    throw notFound(`${moment} is ambiguous: it is in clusters ${ids}`, hint);
  }
  const timelines = runs.map(({ timeline }) => timeline).join(' and ');
  throw notFound(`${moment} is ambiguous: it is in timelines ${timelines}`, 'Add --timeline.');
};

/** The entry before the first write that is later than `timeMs`. */
const indexAtTime = async (source: ArchiveSource, run: Run, timeMs: number): Promise<number> => {
  const baseIndex = run.backups[0]?.index ?? 0;
  const segments = run.segments.filter(({ lastIndex }) => lastIndex > baseIndex);
  // Download from the first segment with a later write to the last with an earlier one. That is a
  // single segment, unless the clock went backwards.
  const from = segments.findIndex(({ toMs }) => toMs > timeMs);
  const through = segments.findLastIndex(({ fromMs }) => fromMs <= timeMs);
  if (from < 0) return run.lastIndex;
  let laterIndex: number | undefined;
  const candidates = segments.slice(from, Math.max(from, through) + 1);
  for await (const entries of readEntries(source, candidates, baseIndex)) {
    for (const { index, kind, data } of entries) {
      if (kind !== 'command') continue;
      if (decodeProposal(data).timeMs > timeMs) laterIndex ??= index;
      else if (laterIndex !== undefined) {
        throw notFound(
          `${formatTime(timeMs)} is ambiguous, because the clock went backwards: entry ${laterIndex} is later, but entry ${index} is not`,
          'Find the entry with stockade history, and restore with --before.',
        );
      }
    }
  }
  return laterIndex === undefined ? (candidates.at(-1)?.lastIndex ?? baseIndex) : laterIndex - 1;
};
