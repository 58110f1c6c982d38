// Reads the structure record of an FTS5 index, to tell a purge whether `optimize` was enough.
import { varintAt } from '#db/changes/tree-page.ts';
import { quoteName } from '#db/sql/names.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import { hasSecondFormat, structureId } from '#db/storage/fts-segments.ts';

/**
 * Whether an FTS5 index may still hold deleted terms after `optimize`. A delete stores its terms as
 * delete markers, and only a merge into the last level drops those. If all segments are on one
 * level, as after a large delete, `optimize` merges them only into the next one.
 */
export const mayKeepDeleteMarkers = (engine: Engine, index: string): boolean => {
  const block = engine.value(
    `SELECT block FROM main.${quoteName(`${index}_data`)} WHERE id = ${structureId}`,
  );
  if (!(block instanceof Uint8Array)) return true;
  const structure = Buffer.from(block);
  // With `contentless_delete`, a delete stores only the rowid.
  if (hasSecondFormat(structure)) return false;
  const numbers: number[] = [];
  for (let at = 4; at < structure.length;) {
    const [value, end] = varintAt(structure, at);
    numbers.push(Number(value));
    at = end;
  }
  // Three counters come first. A level has two, of which the second counts its segments, and then
  // three numbers for each segment.
  const [, allSegments] = numbers;
  let lastLevelSegments = 0;
  for (let at = 3; at < numbers.length; at += 2 + 3 * lastLevelSegments)
    lastLevelSegments = Math.max(0, numbers[at + 1] ?? 0);
  return allSegments !== 0 && lastLevelSegments === 0;
};
