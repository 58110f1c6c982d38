// A loaded file may hold a full-text index that is out of segments, or soon will be: the next row
// would look like a full disk on every node. See index-commands.ts.
import { type Engine, noBindings } from '#db/engine.ts';
import { crisisMergeMax } from '#db/index-commands.ts';

/** Half of what SQLite allows; an index that merges its segments has some dozens. */
const segmentsMax = 1000;

const indexesText = `SELECT substr(name, 1, length(name) - length('_config')) FROM temp.pragma_table_list
  WHERE schema = 'main' AND type = 'shadow' AND name GLOB '*_config'`;

const isFull = (engine: Engine, index: string): boolean => {
  const table = (suffix: string): string => `main."${index.replaceAll('"', '""')}_${suffix}"`;
  const text = `SELECT (SELECT count(DISTINCT segid) FROM ${table('idx')}) > ${segmentsMax}
    OR EXISTS (SELECT 1 FROM ${table('config')} WHERE lower(k) = 'crisismerge'
      AND CAST(v AS INTEGER) NOT BETWEEN 0 AND ${crisisMergeMax})`;
  return engine.value(text) === 1;
};

/** The first full-text index that could take no more rows; undefined when there is none. */
export const fullIndex = (engine: Engine): string | undefined =>
  engine
    .prepare(indexesText)
    .all(noBindings, false)
    .map(([name]) => String(name))
    .find((name) => isFull(engine, name));
