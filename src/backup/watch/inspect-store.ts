// Compares a store with what the leader expects there. It costs one listing and a few small reads.

import { forkedTimelines } from '#backup/forks/histories.ts';
import { type Survey, surveyOf } from '#backup/forks/survey.ts';
import type { DenyList } from '#backup/lineage/denials.ts';
import { type ArchiveIdentity, type LineageState, updateRecords } from '#backup/lineage/records.ts';
import type { BackupStore } from '#backup/store/backup-store.ts';
import {
  type Catalog,
  ofTimelines,
  type Range,
  rangesOf,
  readCatalog,
  withoutObjects,
} from '#backup/store/catalog.ts';
import {
  type Damage,
  findCold,
  findHoles,
  findUnreadable,
  missingBackup,
} from '#backup/store/damage.ts';
import { markerNameOf } from '#backup/store/markers.ts';
import { type Backup, backupFrom, type Segment } from '#backup/store/object-names.ts';

/** Bounds the status. The newest are kept. */
const damageMax = 200;

/** What earlier inspections and drills have found. */
export interface Expectation extends Pick<ArchiveIdentity, 'record'> {
  readonly backups: readonly Backup[];
  readonly damage: readonly Damage[];
  /** Retention may delete what precedes a backup older than this, in ms since the Unix epoch. */
  readonly keptFromMs: number;
  /** The archive's process stores it after the inspection, if the store lacks it. */
  readonly denyList?: DenyList | undefined;
}

export interface Inspection extends LineageState {
  /** For the leader to compare with its log. */
  readonly survey: Survey;
  /** Whether a restore would refuse to choose between the timelines. */
  readonly hasOtherHistory: boolean;
  readonly backups: readonly Backup[];
  /** Oldest first. */
  readonly damage: readonly Damage[];
  /** The part of `damage` after whose discovery no backup was stored. */
  readonly openDamage: readonly Damage[];
  /** They leave out the corrupt objects. */
  readonly ranges: readonly Range[];
  /** Whether the newest state depends on something that is missing or corrupt. */
  readonly needsBackup: boolean;
  /** Whether the store has the last segment that the leader wrote. */
  readonly hasLastSegment: boolean;
}

type Position = Pick<Backup, 'timeline' | 'index'>;

const compare = (left: Position, right: Position): number =>
  left.timeline - right.timeline || left.index - right.index;

/**
 * @param last the leader's last segment before the listing. Later ones may be listed in part.
 * @throws CodedError `store_failed`, `format_too_new`
 */
export const inspectStore = async (
  store: BackupStore,
  last: Segment,
  expected: Expectation,
): Promise<Inspection> => {
  const all = await readCatalog(store, last.cluster);
  const hasOtherHistory = forkedTimelines(all, last.cluster).length > 0;
  // The objects of another history must not be missed when they are discarded.
  const isOwn = ({ timeline }: Pick<Position, 'timeline'>): boolean =>
    !hasOtherHistory || timeline === last.timeline;
  const listed = ofTimelines(all, isOwn);
  const end = { timeline: last.timeline, index: last.lastIndex };
  const corrupt = await findCorrupt(store, listed, expected);
  const intact = withoutObjects(listed, new Set(corrupt.map(({ name }) => name)));
  const newest = intact.backups.at(-1);
  const holes = findHoles(listed, true).filter((hole) => compare(hole, end) < 0);
  const base = listed.backups.findLast(({ createdMs }) => createdMs < expected.keptFromMs);
  const missing = [...holes, ...findMissingBackups(listed, expected).filter(isOwn)].filter(
    (one) => base === undefined || compare(one, base) > 0,
  );
  const known = new Map(expected.damage.map(({ name, newestBackup }) => [name, newestBackup]));
  const newestName = newest?.name ?? '';
  const damage = [...missing, ...corrupt]
    .sort(compare)
    .slice(-damageMax)
    .map((one) => ({ ...one, newestBackup: known.get(one.name) ?? newestName }));
  const openDamage = damage.filter(({ newestBackup }) => newestBackup === newestName);
  const ranges = rangesOf(intact);
  const reachesEnd = ({ timeline, lastIndex }: Pick<Range, 'timeline' | 'lastIndex'>): boolean =>
    timeline === end.timeline && lastIndex >= end.index;
  await removeUnarchivedMarkers(store, all);
  return {
    survey: surveyOf(all, last.cluster, end),
    hasOtherHistory,
    ...(await updateRecords(store, all, { cluster: last.cluster, record: expected.record })),
    backups: listed.backups,
    damage,
    openDamage,
    ranges,
    needsBackup:
      newest === undefined ||
      !ranges.some(reachesEnd) ||
      openDamage.some((one) => compare(one, newest) >= 0),
    hasLastSegment: listed.segments.some(reachesEnd),
  };
};

/** A leader archives again. A marker that cannot be deleted is void once the archive passes it. */
const removeUnarchivedMarkers = async (store: BackupStore, { markers }: Catalog): Promise<void> => {
  for (const marker of markers.filter(({ kind }) => kind === 'unarchived')) {
    await store.remove(markerNameOf(marker)).catch(() => undefined);
  }
};

/**
 * Tries the two backups on which the ends of the ranges depend, which also shows that the store
 * allows downloads. The drills read the rest.
 */
const findCorrupt = async (
  store: BackupStore,
  catalog: Catalog,
  { damage }: Expectation,
): Promise<readonly Damage[]> => {
  const { backups, segments } = catalog;
  const names = new Set([...backups, ...segments].map(({ name }) => name));
  const known = damage.filter(({ kind, name }) => kind === 'corrupt' && names.has(name));
  const found = new Map(
    [...(await findCold(store, catalog)), ...known].map((one) => [one.name, one]),
  );
  const others = backups.filter(({ name }) => !found.has(name));
  for (const backup of new Set([...others.slice(-1), ...others.slice(0, 1)])) {
    const unreadable = await findUnreadable(store, backup);
    if (unreadable !== undefined) found.set(backup.name, unreadable);
  }
  return [...found.values()];
};

const findMissingBackups = (listed: Catalog, { backups, damage }: Expectation): Damage[] => {
  const reported = damage.flatMap(({ name }) => backupFrom(name) ?? []);
  const missing = new Map([...backups, ...reported, ...listed.lost].map((one) => [one.name, one]));
  for (const { name } of listed.backups) missing.delete(name);
  return [...missing.values()].map(missingBackup);
};
