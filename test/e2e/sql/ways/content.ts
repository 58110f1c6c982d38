// Fills and reads the database around a script.
import assert from 'node:assert/strict';
import { objectsSql, type Rows } from '#test/cli/scripts/oracle.ts';
import type { Entrance } from './entrance.ts';

export const query = async (entrance: Entrance, texts: readonly string[]): Promise<Rows[]> => {
  const { hasFailed, text } = await entrance.send('/db/query', texts);
  assert.ok(!hasFailed, text);
  return (JSON.parse(text).results as { values?: Rows }[]).map(({ values = [] }) => values);
};

export const readObjects = async (entrance: Entrance) => {
  const [objects = []] = await query(entrance, [objectsSql]);
  const tables = objects.filter(([type]) => type === 'table').map(([, name]) => String(name));
  return { schema: objects.join('\n'), tables };
};

/** Drops all tables, and runs `setup` without foreign keys. */
export const replaceContent = async (entrance: Entrance, setup: readonly string[]) => {
  const drops = (await readObjects(entrance)).tables.map((table) => `DROP TABLE "${table}"`);
  const statements = ['PRAGMA foreign_keys=OFF', ...drops, ...setup];
  const { hasFailed, text } = await entrance.send('/db/execute', statements);
  assert.ok(!hasFailed, text);
};
