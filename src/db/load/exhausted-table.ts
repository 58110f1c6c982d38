// A loaded file may hold what no statement can make here: rowids near their end, behind which every
// replica would draw others. See rowid-space.ts.

import { rowidEnd } from '#db/determinism/rowid-space.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import { columnsOf, hasRowids, tablesOf } from '#db/sqlite/schema-objects.ts';
import { quoted } from '#sql/names.ts';

/** A primary key without an index is the rowid. */
const keyText = `SELECT name FROM temp.pragma_table_info(:table) WHERE pk > 0
  AND NOT EXISTS (SELECT 1 FROM temp.pragma_index_list(:table) WHERE origin = 'pk')`;

const isExhausted = (engine: Engine, table: string): boolean => {
  const rowid =
    columnsOf(engine, table).rowid ??
    engine.prepare(keyText).all({ anonymous: [], named: { table } }, false)[0]?.[0];
  // Nobody could look, and nobody could choose one; but what is there may be anything.
  if (typeof rowid !== 'string') return true;
  const text = `SELECT 1 FROM main.${quoted(table)} WHERE ${quoted(rowid)} >= ${rowidEnd} LIMIT 1`;
  return engine.value(text) === 1;
};

/**
 * The first table that holds a rowid near the end, or one that nobody could look at because columns
 * have all its names; undefined when there is none.
 */
export const exhaustedTable = (engine: Engine): string | undefined =>
  tablesOf(engine)
    .filter((table) => table.kind !== 'virtual' && hasRowids(table))
    .find(({ name }) => isExhausted(engine, name))?.name;
