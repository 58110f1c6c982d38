// Checks a database file that somebody wants to have in place of the database: its header, its
// schema, its pages, its counters. It is opened read-only; before its schema is judged nothing in
// it is trusted, and nothing of it runs. Equal bytes get an equal verdict on every node.

import { defineDeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { checkHeader } from '#db/snapshot/check-header.ts';
import { checkSchema } from '#db/snapshot/check-schema.ts';
import { damagedPages } from '#db/snapshot/find-damage.ts';
import { type Engine, noBindings, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { isMachineError, MachineError } from '#db/sqlite/machine-errors.ts';
import { applySettings, checkVersion, readerSettings } from '#db/storage/connection-settings.ts';
import type { FileSystem } from '#io/file-system.ts';
import { checkRows } from './check-rows.ts';
import { exhaustedTable } from './exhausted-table.ts';
import { fullIndex } from './full-index.ts';
import { refuseFile } from './refuse-file.ts';

/** What says that the file is bad, though elsewhere it would say that the disk is. */
const ofTheFile = /^SQLITE_(?:CORRUPT|NOTADB)/;

/** Runs `work`; what SQLite says of the file becomes a refusal. @throws MachineError */
export const refusingFile = <Result>(work: () => Result): Result => {
  try {
    return work();
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined) throw thrown;
    if (isMachineError(error.code) && !ofTheFile.test(error.code)) throw new MachineError(error);
    throw refuseFile(`SQLite says "${error.message}"`, thrown);
  }
};

/**
 * @throws CodedError `bad_request` with the reason why it is refused; MachineError for errors of
 *   this machine
 */
export const checkFile = (path: string, files: FileSystem): void => {
  checkHeader(path, files, refuseFile);
  refusingFile(() => {
    const engine = openEngine(path, { readonly: true, busyTimeoutMs: 0 });
    try {
      checkVersion(engine);
      applySettings(engine, readerSettings);
      checkSchema(engine, refuseFile);
      checkRows(engine);
      checkContent(engine);
    } finally {
      engine.close();
    }
  });
};

/** Converting has dropped them. The guard judges none, and this node's own would not fit beside. */
const ownNameText = `SELECT name FROM sqlite_schema
  WHERE '_stockade_' IN (substr(lower(name), 1, 10), substr(lower(tbl_name), 1, 10))`;

const checkContent = (engine: Engine): void => {
  const own = engine.value(ownNameText);
  if (own !== undefined) throw refuseFile(`the name ${String(own)} is not for users`);
  const encoding = String(engine.value('PRAGMA encoding'));
  if (encoding !== 'UTF-8') throw refuseFile(`its texts are ${encoding}, not UTF-8`);
  // The schema is judged by now; indexes and generated columns compute as they will later.
  engine.execute('PRAGMA trusted_schema = ON');
  const functions = defineDeterministicFunctions(engine);
  try {
    const found = damagedPages(engine);
    if (found !== undefined) throw refuseFile(`it is damaged: ${found}`);
    const table = exhaustedTable(engine);
    if (table !== undefined) throw refuseFile(`the rowids of its table ${table} are used up`);
    const index = fullIndex(engine);
    if (index !== undefined)
      throw refuseFile(`its full-text index ${index} is out of segments, or has odd settings`);
    checkCounters(engine);
  } finally {
    functions.close();
  }
};

const sequenceSql = 'CREATE TABLE sqlite_sequence(name,seq)';

const wrongCountersText = `SELECT 1 FROM sqlite_sequence
  WHERE typeof(name) <> 'text' OR typeof(seq) <> 'integer' LIMIT 1`;

/** At a counter that is none an INSERT would look like a broken disk; one at its end is guarded. */
const checkCounters = (engine: Engine): void => {
  const sql = engine.value("SELECT sql FROM sqlite_schema WHERE name = 'sqlite_sequence'");
  if (sql === undefined) return;
  if (sql !== sequenceSql) throw refuseFile('its sqlite_sequence is not the one SQLite makes');
  if (engine.prepare(wrongCountersText).all(noBindings, false).length > 0) {
    throw refuseFile('a counter in its sqlite_sequence is no number');
  }
};
