// A hardened read-only connection for users' queries. Its settings and filled ATTACH slots stop the
// main attacks even if the authorizer fails.

import type { Random } from '#base/io/random.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { withVisibleSchema } from '#db/sql/visible-schema.ts';
import {
  type Engine,
  type EngineStatement,
  noBindings,
  openEngine,
} from '#db/sqlite/connection.ts';
import { recordedSettings } from './cluster-settings.ts';
import {
  applySettings,
  checkSqliteVersion,
  clusterPragmas,
  finalReaderSettings,
  readerSettings,
} from './connection-settings.ts';
import { PositionStore } from './position.ts';
import { busyTimeoutMs } from './write-ahead-log.ts';

/** A connection whose state can be verified between queries. */
export interface QueryConnection {
  readonly engine: Engine;
  /** The text to prepare for a query. */
  textOf(parsed: ParsedStatement): string;
  /** Begins a read transaction on all slots, so that DETACH fails too. */
  begin(): void;
  end(): void;
  /** Whether the connection's state is still as it was opened, or as `begin` left it. */
  isUnchanged(hasBegun?: boolean): boolean;
}

/** SQLite's limit of attached databases (SQLITE_MAX_ATTACHED of the engine). */
const slotsMax = 10;
const nameBytes = 16;

const unguessableName = (random: Random): string =>
  `slot_${Buffer.from(random.bytes(nameBytes)).toString('hex')}`;

const slotNames = (random: Random): readonly string[] =>
  Array.from({ length: slotsMax }, () => unguessableName(random));

const touchSlotsSql = (slots: readonly string[]): string =>
  `SELECT ${slots.map((slot) => `(SELECT count(*) FROM ${slot}.sqlite_schema)`).join(' + ')}`;

/** All connection state that a statement could leak to later ones. */
const connectionStateSql = `SELECT
  (SELECT group_concat(seq || ' ' || name || ' ' || file, char(10)) FROM temp.pragma_database_list),
  (SELECT query_only FROM temp.pragma_query_only),
  (SELECT trusted_schema FROM temp.pragma_trusted_schema),
  (SELECT foreign_keys FROM temp.pragma_foreign_keys),
  (SELECT recursive_triggers FROM temp.pragma_recursive_triggers),
  (SELECT cell_size_check FROM temp.pragma_cell_size_check),
  (SELECT temp_store FROM temp.pragma_temp_store),
  (SELECT locking_mode FROM temp.pragma_locking_mode),
  (SELECT ignore_check_constraints FROM temp.pragma_ignore_check_constraints),
  (SELECT reverse_unordered_selects FROM temp.pragma_reverse_unordered_selects),
  (SELECT cache_size FROM temp.pragma_cache_size),
  (SELECT timeout FROM temp.pragma_busy_timeout),
  (SELECT group_concat(name) FROM sqlite_temp_schema),
  (SELECT writable_schema FROM temp.pragma_writable_schema),
  (SELECT legacy_alter_table FROM temp.pragma_legacy_alter_table),
  (SELECT automatic_index FROM temp.pragma_automatic_index),
  (SELECT analysis_limit FROM temp.pragma_analysis_limit),
  (SELECT threads FROM temp.pragma_threads),
  (SELECT cache_spill FROM temp.pragma_cache_spill),
  (SELECT secure_delete FROM temp.pragma_secure_delete),
  (SELECT synchronous FROM temp.pragma_synchronous),
  (SELECT read_uncommitted FROM temp.pragma_read_uncommitted),
  (SELECT short_column_names FROM temp.pragma_short_column_names),
  (SELECT full_column_names FROM temp.pragma_full_column_names),
  (SELECT hard_heap_limit FROM temp.pragma_hard_heap_limit),
  (SELECT soft_heap_limit FROM temp.pragma_soft_heap_limit)`;

const stateOf = (statement: EngineStatement): string =>
  JSON.stringify(statement.all(noBindings, false));

const prepareConnection = (
  engine: Engine,
  random: Random,
  cacheKib: number | undefined,
): QueryConnection => {
  checkSqliteVersion(engine);
  const slots = slotNames(random);
  // With every slot taken ATTACH and VACUUM INTO fail inside SQLite, whatever their text is.
  for (const slot of slots) engine.execute(`ATTACH ':memory:' AS ${slot}`);
  applySettings(engine, readerSettings);
  if (cacheKib !== undefined) applySettings(engine, [['cache_size', `-${cacheKib}`, -cacheKib]]);
  // So that PRAGMA foreign_keys and EXPLAIN show what the writer does.
  const settings = recordedSettings(new PositionStore(engine));
  if (settings !== undefined) applySettings(engine, clusterPragmas(settings));
  applySettings(engine, finalReaderSettings);
  const begin = engine.prepare('BEGIN');
  const end = engine.prepare('ROLLBACK');
  const touch = engine.prepare(touchSlotsSql(slots));
  const state = engine.prepare(connectionStateSql);
  const initialState = stateOf(state);
  return {
    engine,
    textOf: (parsed) => withVisibleSchema(parsed) + parsed.trailing,
    begin: () => {
      begin.run(noBindings);
      touch.all(noBindings, false);
    },
    end: () => {
      if (engine.inTransaction) end.run(noBindings);
    },
    isUnchanged: (hasBegun = false) =>
      engine.inTransaction === hasBegun && stateOf(state) === initialState,
  };
};

/** @throws CodedError `storage_failed` if a setting has no effect */
export const openQueryConnection = (
  path: string,
  random: Random,
  cacheKib?: number,
): QueryConnection => {
  // A new writer may be rebuilding the WAL index (startup-checks.ts).
  const engine = openEngine(path, { readonly: true, busyTimeoutMs });
  try {
    return prepareConnection(engine, random, cacheKib);
  } catch (thrown) {
    engine.close();
    throw thrown;
  }
};
