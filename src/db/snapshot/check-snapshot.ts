// Checks a database file that came from another node before it is used: its header, its pages, what
// it says of itself, its schema. It is opened read-only, with nothing in its schema trusted, in a
// process that can be killed. (SQLite's own advice for database files of unknown origin.)
import { type Engine, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { applySettings, checkVersion, readerSettings } from '#db/storage/connection-settings.ts';
import { clusterKey, hasOwnTables, PositionStore } from '#db/storage/position.ts';
import { storedConfiguration } from '#db/storage/stored-configuration.ts';
import { CodedError } from '#errors.ts';
import type { FileSystem } from '#io/file-system.ts';
import { decodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import type { Membership } from '#raft/membership.ts';
import { checkSchema } from './check-schema.ts';
import { damagedPagesOfCopy } from './find-damage.ts';
import { checkHeader } from './snapshot-file.ts';

/** What a checked snapshot holds. */
export interface CheckedSnapshot {
  readonly index: number;
  readonly term: number;
  readonly membership: Membership;
  /** The encoded cluster record, base64. */
  readonly clusterRecord: string;
  /** Triggers, views and virtual tables, for the log of this node: they run by themselves. */
  readonly active: readonly string[];
}

/** What it must hold. */
export interface ExpectedSnapshot {
  readonly index: number;
  readonly term: number;
  readonly cluster: string;
}

/**
 * The content of the database at `path`.
 *
 * @throws CodedError `bad_request` with the reason why it is refused
 */
export const checkSnapshot = (
  path: string,
  expected: ExpectedSnapshot,
  files: FileSystem,
): CheckedSnapshot => {
  checkHeader(path, files, refuseSnapshot);
  try {
    const engine = openEngine(path, { readonly: true, busyTimeoutMs: 0 });
    try {
      checkVersion(engine);
      applySettings(engine, readerSettings);
      const found = damagedPagesOfCopy(engine, path);
      if (found !== undefined) throw refuseSnapshot(`its pages are damaged: ${found}`);
      return checkContent(engine, expected);
    } finally {
      engine.close();
    }
  } catch (thrown) {
    const sql = sqlErrorFrom(thrown);
    throw sql === undefined ? thrown : refuseSnapshot(`SQLite says "${sql.message}"`, thrown);
  }
};

const checkContent = (engine: Engine, expected: ExpectedSnapshot): CheckedSnapshot => {
  if (!hasOwnTables(engine)) throw refuseSnapshot('it is no database of this program');
  const store = new PositionStore(engine);
  const { index, term } = store.read();
  if (index !== expected.index || term !== expected.term) {
    throw refuseSnapshot(
      `it ends at entry ${index} of term ${term}, not ${expected.index} of ${expected.term}`,
    );
  }
  if (store.readValue(clusterKey) !== expected.cluster)
    throw refuseSnapshot('it is of another cluster');
  const { membership, clusterRecord } = storedConfiguration(store);
  if (membership.voters.length === 0) throw refuseSnapshot('it names no voters');
  requireRecord(clusterRecord);
  return {
    index,
    term,
    membership,
    clusterRecord,
    active: checkSchema(engine, refuseSnapshot, true),
  };
};

/**
 * The node reads the record when the snapshot is adopted; one it cannot read must not get that far.
 */
const requireRecord = (encoded: string): void => {
  try {
    decodeClusterRecord(Buffer.from(encoded, 'base64'));
  } catch {
    throw refuseSnapshot('its record of the members cannot be read');
  }
};

// Why a snapshot is not taken, as an error that crosses to the node.

/** @param why what is wrong with it, as the end of a sentence */
export const refuseSnapshot = (why: string, cause?: unknown): CodedError =>
  new CodedError('bad_request', `the snapshot is refused: ${why}`, {
    hint: 'The old state stays in use; the leader sends a new snapshot by itself.',
    cause,
  });
