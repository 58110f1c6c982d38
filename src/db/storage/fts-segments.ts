// Detects FTS5 indexes that are running out of segments. At 2,000 segments SQLite reports a full
// disk, which every writer would mistake for a local fault. Merging normally prevents this, but
// deletes with tombstones move single segments between levels, so such indexes are checked after
// each write.

import { quoteName } from '#db/sql/names.ts';
import { type Engine, noBindings, type SqlError } from '#db/sqlite/connection.ts';
import { ignoreStatementError, runInternal } from '#db/sqlite/machine-errors.ts';
import { tablesOf } from '#db/sqlite/schema-objects.ts';

/** Half of SQLite's limit. An index that merges normally has a few dozen segments. */
const segmentsMax = 1000;

/** Older versions added an empty level with each `optimize`. SQLite treats 2,001 as corruption. */
const levelsMax = 1900;

/** The rowid of the structure record in `_data`, and the marker of its second format. */
export const structureId = 10;
const v2Marker = 0xff_00_00_01;

/** Only an index with `contentless_delete` has it. */
export const hasSecondFormat = (structure: Buffer): boolean =>
  structure.length >= 8 && structure.readUInt32BE(4) === v2Marker;

/**
 * The record starts with a cookie, the optional marker, and two varints: the counts of levels and
 * segments. Neither needs more than two bytes.
 */
const exceedsLimits = (structure: Buffer): boolean => {
  const continues = (at: number): boolean => (structure[at] ?? 0) >= 0x80;
  const varintAt = (at: number): number => {
    const [first = 0, second = 0] = structure.subarray(at);
    if (!continues(at)) return first;
    return continues(at + 1) ? Number.POSITIVE_INFINITY : (first & 0x7f) * 128 + second;
  };
  const levelsAt = hasSecondFormat(structure) ? 8 : 4;
  const segmentsAt = levelsAt + (continues(levelsAt) ? 2 : 1);
  return varintAt(levelsAt) > levelsMax || varintAt(segmentsAt) > segmentsMax;
};

/** Prepares a check of whether the index has too many segments or levels. */
export const prepareSegmentCheck = (engine: Engine, index: string): (() => boolean) => {
  const statement = engine.prepare(`SELECT substr(CAST(block AS BLOB), 1, 32)
    FROM main.${quoteName(`${index}_data`)} WHERE id = ${structureId}`);
  return () => {
    const structure = statement.all(noBindings, false)[0]?.[0];
    return structure instanceof Uint8Array && exceedsLimits(Buffer.from(structure));
  };
};

/** A level takes two bytes and a segment three: a shorter structure is within the limits. */
const fullStructureBytesMin = 3 * segmentsMax;

/** Indexes checked by one statement. SQLite limits expression depth to 1,000. */
const indexesPerCheck = 100;

const prepareLengthCheck = (engine: Engine, indexes: readonly string[]): (() => boolean) => {
  const terms = indexes.map(
    (index) => `EXISTS (SELECT 1 FROM main.${quoteName(`${index}_data`)}
      WHERE id = ${structureId} AND octet_length(block) >= ${fullStructureBytesMin})`,
  );
  const statement = engine.prepare(`SELECT ${terms.join(' OR ')}`);
  return () => statement.all(noBindings, false)[0]?.[0] === 1;
};

/** Prepares a check for the current schema, which returns an error if an index is nearly full. */
export const prepareSegmentChecks = (engine: Engine): (() => SqlError | undefined) => {
  const indexes = tablesOf(engine)
    .filter(({ virtual }) => virtual?.keepsTombstones === true)
    .map(({ name }) => ({
      name,
      isFull: ignoreStatementError(() => prepareSegmentCheck(engine, name)),
    }));
  const names = indexes.flatMap(({ name, isFull }) => (isFull === undefined ? [] : [name]));
  const checks = Array.from({ length: Math.ceil(names.length / indexesPerCheck) }, (_, at) =>
    prepareLengthCheck(engine, names.slice(at * indexesPerCheck, (at + 1) * indexesPerCheck)),
  );
  return () => {
    if (!runInternal(() => checks.some((isLong) => isLong()))) return undefined;
    const name = runInternal(() => indexes.find(({ isFull }) => isFull?.()))?.name;
    if (name === undefined) return undefined;
    const message = `the full-text index ${name} has too many segments: run its 'optimize' command`;
    return { code: 'INDEX_CROWDED', message };
  };
};
