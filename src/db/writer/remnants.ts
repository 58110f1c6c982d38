// The writer's part of a purge (server/purge): it finds and erases what deleted rows have left.

import { messageOf } from '#base/errors.ts';
import { ChangeStore, changeStorePath } from '#db/changes/change-store.ts';
import type { OpenCapture } from '#db/changes/open-capture.ts';
import { foldCase } from '#db/sql/names.ts';
import { isInternalName } from '#db/sql/statement-class.ts';
import { noBindings } from '#db/sqlite/connection.ts';
import { tablesOf } from '#db/sqlite/schema-objects.ts';
import { mayKeepDeleteMarkers } from './delete-markers.ts';
import type { StateMachine } from './state-machine.ts';
import type { Remnants } from './writer.ts';

const fullTextModules = new Set(['fts3', 'fts4', 'fts5']);

const childTablesSql = `SELECT DISTINCT s.name
  FROM main.sqlite_schema s, temp.pragma_foreign_key_list(s.name, 'main')
  WHERE s.type = 'table' AND s.sql LIKE '%references%'`;

/** Only reads. Cleaning these places changes replicated rows, so that takes log entries. */
export const findRemnants = (machine: StateMachine, clusterTimeMs: number): Remnants => {
  const { engine } = machine.options;
  const tables = tablesOf(engine);
  const fullTextIndexes: string[] = [];
  const indexesToCompare: Remnants['indexesToCompare'][number][] = [];
  const indexesWithoutTable: string[] = [];
  const otherVirtualTables: string[] = [];
  // A purge does not pass the authorizer, so it must not run a user's view.
  const isOrdinaryTable = (content: string): boolean =>
    !isInternalName(content) &&
    tables.some(({ name, kind }) => kind === 'table' && foldCase(name) === content);
  for (const { name, kind, virtual } of tables) {
    if (kind !== 'virtual' || virtual === undefined || virtual.isDerived === true) continue;
    (fullTextModules.has(virtual.module) ? fullTextIndexes : otherVirtualTables).push(name);
    if (!fullTextModules.has(virtual.module)) continue;
    const isFts5 = virtual.module === 'fts5';
    const needsRebuild = isFts5 && mayKeepDeleteMarkers(engine, name);
    if (virtual.content === undefined || isOrdinaryTable(virtual.content))
      indexesToCompare.push({ name, isFts5, needsRebuild });
    else (needsRebuild ? otherVirtualTables : indexesWithoutTable).push(name);
  }
  return {
    fullTextIndexes,
    indexesToCompare,
    indexesWithoutTable,
    otherVirtualTables,
    childTables: engine
      .prepare(childTablesSql)
      .all(noBindings, false)
      .map(([name]) => String(name)),
    hasSamples:
      tables.some(({ name }) => name === 'sqlite_stat4') &&
      engine.value('SELECT 1 FROM main.sqlite_stat4') === 1,
    load: machine.loads.unfinished(clusterTimeMs),
    keys: machine.idempotency.surveyKeys(clusterTimeMs),
  };
};

/** Returns why it failed, or ''. An error would end the writer, whose database is unharmed. */
export const eraseChanges = (
  machine: StateMachine,
  capture: OpenCapture | undefined,
  index: number,
): string => {
  const { dataDirectory, files } = machine.options.effects;
  try {
    if (capture !== undefined) capture.erase(index);
    else if (files.status(changeStorePath(dataDirectory)) !== undefined) {
      // Capture has been turned off, and its events have stayed.
      using cleanUp = new DisposableStack();
      const store = ChangeStore.open(dataDirectory, index, Number.POSITIVE_INFINITY, files);
      cleanUp.defer(() => store.close());
      store.erase(index);
    }
    return '';
  } catch (error) {
    return messageOf(error);
  }
};
