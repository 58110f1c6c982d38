// A loaded file may hold a full-text index that is out of segments, or soon will be: the next row
// would look like a full disk on every node. See index-commands.ts.
import type { Engine } from '#db/engine.ts';
import { crisisMergeMax, indexPageBytesMax } from '#db/index-commands.ts';
import { quoted } from '#db/names.ts';
import { tablesOf } from '#db/schema-objects.ts';

/** Half of what SQLite allows; an index that merges its segments has some dozens. */
const segmentsMax = 1000;

const isFull = (engine: Engine, index: string): boolean => {
  const table = (suffix: string): string => quoted(`${index}_${suffix}`);
  const text = `SELECT (SELECT count(DISTINCT segid) FROM ${table('idx')}) > ${segmentsMax}
    OR EXISTS (SELECT 1 FROM ${table('config')} WHERE lower(k) = 'crisismerge'
      AND CAST(v AS INTEGER) NOT BETWEEN 0 AND ${crisisMergeMax}
      OR lower(k) = 'pgsz' AND CAST(v AS INTEGER) NOT BETWEEN 0 AND ${indexPageBytesMax})`;
  return engine.value(text) === 1;
};

/** The first full-text index that could take no more rows; undefined when there is none. */
export const fullIndex = (engine: Engine): string | undefined =>
  tablesOf(engine).find(({ name, virtual }) => virtual?.module === 'fts5' && isFull(engine, name))
    ?.name;
