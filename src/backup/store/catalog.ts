// What a store holds, as far as the names of its objects tell: the ranges of the log that can be
// restored, and the objects that have expired. Names include the cluster, so clusters can share it.
//
// The objects of a timeline form runs, within which no entry is missing. A replay needs a backup to
// start from, so a run's range begins at its first backup:
//
//   segments   [5-9] [10-14] [15-20]     [26-30]
//   backups             12
//   runs       5 ................ 20     26 ... 30
//   range               12 ...... 20
import type { ArchivePosition } from '#protocol/member.ts';
import type { BackupStore } from './backup-store.ts';
import { clustersFrom, type StoredCluster } from './lineage.ts';
import { type Marker, markerFrom } from './markers.ts';
import {
  type Backup,
  backupFrom,
  type Manifest,
  manifestNameOf,
  type Segment,
  segmentFrom,
  shortClusterId,
  type TimelineId,
  tryReadManifest,
} from './object-names.ts';

/** The objects of a store, in the order of cluster, timeline and index. */
export interface Catalog {
  /** Those that have a manifest. */
  readonly backups: readonly Backup[];
  readonly unfinished: readonly Backup[];
  /** Those of which only the manifest is left. */
  readonly lost: readonly Backup[];
  /** They may overlap, because two leaders can store the same entries. */
  readonly segments: readonly Segment[];
  readonly runs: readonly Run[];
  readonly markers: readonly Marker[];
  /** The names of the objects, including manifests, that are listed as in cold storage. */
  readonly coldNames: ReadonlySet<string>;
  /** All in the store, even if the rest is limited to some of them. */
  readonly clusters: readonly StoredCluster[];
}

/** Backups and segments with no entry missing between them. */
export interface Run extends TimelineId {
  /** The entry before its first segment, or its first backup. */
  readonly startIndex: number;
  lastIndex: number;
  readonly backups: Backup[];
  /** Each ends later than the one before. */
  readonly segments: Segment[];
  /** The segments that add no entry to these. */
  readonly duplicates: Segment[];
}

/**
 * Lists a store.
 *
 * @param cluster its ID, full or short; by default all
 * @throws CodedError `store_failed`
 */
export const readCatalog = async (store: BackupStore, cluster?: string): Promise<Catalog> => {
  const objects = await store.list();
  const names = new Set(objects.map(({ name }) => name));
  const coldNames = new Set(objects.filter(({ isCold }) => isCold).map(({ name }) => name));
  const parse = <Item extends Backup | Segment>(from: (name: string) => Item | undefined): Item[] =>
    [...names].flatMap((name) => from(name) ?? []).sort(inLogOrder);
  const described = parse((name) =>
    name.endsWith('.json') ? backupFrom(name.slice(0, -'.json'.length)) : undefined,
  );
  const backups = described.filter(({ name }) => names.has(name));
  const lost = described.filter(({ name }) => !names.has(name));
  const unfinished = parse(backupFrom).filter(({ name }) => !names.has(manifestNameOf(name)));
  const segments = parse(segmentFrom);
  const runs = runsOf([...backups, ...segments]);
  const ends = [...runs, ...lost].map(endPositionOf);
  const clusters = clustersFrom(
    names,
    ends,
    unfinished.map((backup) => backup.cluster),
  );
  const markers = [...names].flatMap((name) => markerFrom(name) ?? []);
  const all = { backups, unfinished, lost, segments, runs, markers, coldNames, clusters };
  return cluster === undefined ? all : ofClusters(all, [shortClusterId(cluster)]);
};

const endPositionOf = (item: Backup | Run): ArchivePosition => ({
  cluster: item.cluster,
  timeline: item.timeline,
  index: 'index' in item ? item.index : item.lastIndex,
});

/** The objects of some clusters, in the order of their short `ids`. */
export const ofClusters = (catalog: Catalog, ids: readonly string[]): Catalog => {
  const select = <Item extends Pick<TimelineId, 'cluster'>>(items: readonly Item[]): Item[] =>
    ids.flatMap((id) => items.filter(({ cluster }) => cluster === id));
  return {
    backups: select(catalog.backups),
    unfinished: select(catalog.unfinished),
    lost: select(catalog.lost),
    segments: select(catalog.segments),
    runs: select(catalog.runs),
    markers: select(catalog.markers),
    coldNames: catalog.coldNames,
    clusters: catalog.clusters,
  };
};

/** The backups and segments of some timelines. */
export const ofTimelines = (catalog: Catalog, isWanted: (id: TimelineId) => boolean): Catalog => ({
  ...catalog,
  backups: catalog.backups.filter(isWanted),
  unfinished: catalog.unfinished.filter(isWanted),
  lost: catalog.lost.filter(isWanted),
  segments: catalog.segments.filter(isWanted),
  runs: catalog.runs.filter(isWanted),
});

/** What is left if these objects cannot be used. */
export const withoutObjects = (catalog: Catalog, names: ReadonlySet<string>): Catalog => {
  const backups = catalog.backups.filter(({ name }) => !names.has(name));
  const segments = catalog.segments.filter(({ name }) => !names.has(name));
  return { ...catalog, backups, segments, runs: runsOf([...backups, ...segments]) };
};

/** The names of a timeline's backups that claim entries after `index`. */
export const backupsBeyond = (
  backups: readonly Backup[],
  timeline: number,
  index: number,
): readonly string[] =>
  backups.filter((one) => one.timeline === timeline && one.index > index).map(({ name }) => name);

/** A backup is like a segment without entries. */
const startOf = (item: Backup | Segment): number =>
  'index' in item ? item.index : item.firstIndex - 1;
const endOf = (item: Backup | Segment): number => ('index' in item ? item.index : item.lastIndex);

/** Compares by cluster, timeline and index, and backups of one entry by their times. */
export const inLogOrder = (left: Backup | Segment, right: Backup | Segment): number =>
  left.cluster.localeCompare(right.cluster) ||
  left.timeline - right.timeline ||
  startOf(left) - startOf(right) ||
  endOf(right) - endOf(left) ||
  left.name.localeCompare(right.name);

const runsOf = (items: (Backup | Segment)[]): readonly Run[] => {
  const runs: Run[] = [];
  for (const item of items.sort(inLogOrder)) {
    const { cluster, timeline } = item;
    const startIndex = startOf(item);
    let run = runs.at(-1);
    if (run?.cluster !== cluster || run.timeline !== timeline || run.lastIndex < startIndex) {
      run = {
        cluster,
        timeline,
        startIndex,
        lastIndex: startIndex,
        backups: [],
        segments: [],
        duplicates: [],
      };
      runs.push(run);
    }
    if ('index' in item) run.backups.push(item);
    else if (item.lastIndex > run.lastIndex) {
      run.segments.push(item);
      run.lastIndex = item.lastIndex;
    } else run.duplicates.push(item);
  }
  return runs;
};

/** The database can be restored as it was after any of these entries, or at any of these times. */
export type Range = Omit<Segment, 'name' | 'lastTerm' | 'lastDigest'>;

/** The part of a run from its first backup on. Undefined if it has none. */
export const rangeOf = (run: Run): Range | undefined => {
  const { cluster, timeline, lastIndex, backups, segments } = run;
  const [first] = backups;
  if (first === undefined) return undefined;
  let [fromMs, toMs] = [first.createdMs, first.createdMs];
  for (const { createdMs } of backups) toMs = Math.max(toMs, createdMs);
  for (const segment of segments) {
    if (segment.firstIndex > first.index) fromMs = Math.min(fromMs, segment.fromMs);
    if (segment.lastIndex > first.index) toMs = Math.max(toMs, segment.toMs);
  }
  return { cluster, timeline, firstIndex: first.index, lastIndex, fromMs, toMs };
};

export const rangesOf = ({ runs }: Catalog): readonly Range[] =>
  runs.flatMap((run) => rangeOf(run) ?? []);

export interface Retention {
  /** Every moment of this period can be restored. Undefined: forever. */
  readonly periodMs: number | undefined;
  /** This many of the newest backups are kept at any age. */
  readonly count: number;
}

/** The present, by the leader's wall clock and in cluster time. */
export interface Now {
  readonly wallMs: number;
  readonly clusterTimeMs: number;
}

/**
 * What `elapsedMs` of a manifest has become at `now`. After a restore, cluster time is lower than
 * in the backup, and a forged one may be huge, so it may grow no faster than the wall clock.
 */
export const elapsedMsAt = (manifest: Manifest, now: Now): number => {
  const { name, elapsedMs, clusterTimeMs, idleMs = 0 } = manifest;
  const wallMs = now.wallMs - (backupFrom(name)?.createdMs ?? now.wallMs) + idleMs;
  return elapsedMs + Math.max(0, Math.min(now.clusterTimeMs - clusterTimeMs, wallMs));
};

/** A backup that has no manifest after this long is considered abandoned. */
export const unfinishedMsMax = 24 * 3_600_000;

/** What decides which objects have expired. */
export interface Expiry {
  readonly keep: Retention;
  readonly now: Now;
  /** The names of the objects that are known to be corrupt. They replace nothing. */
  readonly corrupt: readonly string[];
  /** Asked before the objects that precede a backup expire. If not, an older backup is tried. */
  readonly mayReplaceOlder: (base: Backup) => Promise<boolean>;
}

/**
 * The objects to delete, in deletion order.
 *
 * @param lineage the clusters in the catalog, oldest first, if there are several
 * @throws CodedError `store_failed`; what `mayReplaceOlder` throws
 */
export const expiredObjects = async (
  store: BackupStore,
  catalog: Catalog,
  { keep, now, corrupt, mayReplaceOlder }: Expiry,
  lineage: readonly string[] = [],
): Promise<readonly string[]> => {
  const abandoned = catalog.unfinished
    .filter(({ createdMs }) => now.wallMs - createdMs > unfinishedMsMax)
    .map(({ name }) => name);
  let usable = catalog.backups.filter(({ name }) => !corrupt.includes(name));
  for await (const base of backupsBefore(store, usable, keep.periodMs ?? Infinity, now)) {
    const replaced = await replacedBy(store, catalog, base, usable.at(-keep.count), lineage);
    if (replaced.length === 0) break;
    if (await mayReplaceOlder(base)) return [...replaced, ...abandoned];
    usable = usable.filter((backup) => backup !== base);
  }
  return abandoned;
};

/** @param oldestKept the oldest of the backups that are kept at any age; undefined if all are */
const replacedBy = async (
  store: BackupStore,
  { backups, segments, lost }: Catalog,
  base: Backup,
  oldestKept: Backup | undefined,
  lineage: readonly string[],
): Promise<readonly string[]> => {
  const older = backups.slice(
    0,
    Math.min(backups.indexOf(base), oldestKept ? backups.indexOf(oldestKept) : 0),
  );
  const isBeforeBase = (item: Backup | Segment): boolean =>
    (lineage.indexOf(item.cluster) - lineage.indexOf(base.cluster) ||
      item.timeline - base.timeline ||
      endOf(item) - base.index) < 0;
  // The last write proves to a restarted cluster that the timeline is its own (forks/).
  const lastWrite = segments.findLastIndex(({ fromMs, toMs }) => fromMs <= toMs);
  const { cluster, timeline } = segments[lastWrite] ?? {};
  const keepsLastWrite =
    cluster === base.cluster &&
    timeline === base.timeline &&
    (await tryReadManifest(store, base.name))?.isPurge !== true;
  const olderSegments = segments
    .slice(0, keepsLastWrite ? lastWrite : undefined)
    .filter(isBeforeBase);
  const olderLost = lost.filter(isBeforeBase);
  return [
    ...[...olderLost, ...older].flatMap(({ name }) => [manifestNameOf(name), name]),
    ...olderSegments.map(({ name }) => name),
  ];
};

/**
 * The backups from which the beginning of the period can be restored, newest first: those that are
 * older by both the wall clock and cluster time.
 */
async function* backupsBefore(
  store: BackupStore,
  backups: readonly Backup[],
  periodMs: number,
  now: Now,
): AsyncGenerator<Backup> {
  const candidates = backups.filter(({ createdMs }) => now.wallMs - createdMs > periodMs);
  const newest = candidates.length === 0 ? undefined : backups.at(-1);
  const last = newest && (await tryReadManifest(store, newest.name));
  if (last === undefined) return;
  const endMs = elapsedMsAt(last, now);
  for (const backup of candidates.reverse()) {
    const { elapsedMs = endMs, idleMs = 0 } = (await tryReadManifest(store, backup.name)) ?? {};
    if (endMs - elapsedMs - idleMs > periodMs) yield backup;
  }
}
