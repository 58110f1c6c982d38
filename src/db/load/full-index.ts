// A loaded file may hold a full-text index that is out of segments, or soon will be: the next row
// would look like a full disk on every node. See index-commands.ts.

import { crisisMergeMax, indexPageBytesMax } from '#db/authorizer/index-commands.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import { tablesOf } from '#db/sqlite/schema-objects.ts';
import { crowdingOf } from '#db/storage/crowded-index.ts';
import { quoted } from '#sql/names.ts';

const isFull = (engine: Engine, index: string): boolean => {
  const table = (suffix: string): string => quoted(`${index}_${suffix}`);
  if (crowdingOf(engine, index)()) return true;
  // The index reads a key up to its first NUL: that may be any.
  const text = `SELECT EXISTS (SELECT 1 FROM ${table('config')} WHERE instr(CAST(k AS BLOB), x'00')
      OR lower(k) = 'crisismerge' AND CAST(v AS INTEGER) NOT BETWEEN 0 AND ${crisisMergeMax}
      OR lower(k) = 'pgsz' AND CAST(v AS INTEGER) NOT BETWEEN 0 AND ${indexPageBytesMax})`;
  return engine.value(text) === 1;
};

/** The first full-text index that could take no more rows; undefined when there is none. */
export const fullIndex = (engine: Engine): string | undefined =>
  tablesOf(engine).find(({ name, virtual }) => virtual?.module === 'fts5' && isFull(engine, name))
    ?.name;
