// Validates the header, pages, metadata and schema of a received snapshot. As SQLite advises for
// untrusted files, it is opened read-only, in a process that can be killed.

import { CodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import type { Message } from '#base/json/message-shape.ts';
import { type Engine, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import {
  applySettings,
  checkSqliteVersion,
  readerSettings,
} from '#db/storage/connection-settings.ts';
import { clusterKey, hasMetadataTables, PositionStore } from '#db/storage/position.ts';
import {
  noConfiguration,
  type StoredConfiguration,
  storedConfiguration,
} from '#db/storage/stored-configuration.ts';
import { decodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { checkSchema } from './check-schema.ts';
import { findPageDamageInCopy } from './find-damage.ts';
import { checkHeader } from './snapshot-file.ts';
import type { checkedSchema } from './snapshot-schemas.ts';

/** The metadata of a validated snapshot. */
export type CheckedSnapshot = Message<typeof checkedSchema>;

/** The position and cluster that a snapshot must have. */
export interface ExpectedSnapshot {
  readonly index: number;
  readonly term: number;
  readonly cluster: string;
  /** The configuration came with the offer, so the database need not have one. */
  readonly hasConfiguration?: boolean | undefined;
}

/**
 * Validates the database at `path`.
 *
 * @throws CodedError `bad_request` with the reason
 */
export const checkSnapshot = (
  path: string,
  expected: ExpectedSnapshot,
  files: FileSystem,
): CheckedSnapshot => {
  checkHeader(path, files, invalidSnapshotError);
  try {
    using engine = openEngine(path, { readonly: true });
    checkSqliteVersion(engine);
    applySettings(engine, readerSettings);
    const damage = findPageDamageInCopy(engine, path);
    if (damage !== undefined) throw invalidSnapshotError(`its pages are damaged: ${damage}`);
    return checkContent(engine, expected);
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    throw error === undefined
      ? thrown
      : invalidSnapshotError(`SQLite says "${error.message}"`, thrown);
  }
};

const checkContent = (engine: Engine, expected: ExpectedSnapshot): CheckedSnapshot => {
  if (!hasMetadataTables(engine)) throw invalidSnapshotError('it is not a Stockade database');
  const store = new PositionStore(engine);
  const { index, term } = store.read();
  if (index !== expected.index || term !== expected.term) {
    throw invalidSnapshotError(
      `it ends at entry ${index} of term ${term}, not ${expected.index} of ${expected.term}`,
    );
  }
  if (store.readValue(clusterKey) !== expected.cluster)
    throw invalidSnapshotError('it belongs to another cluster');
  const { membership, clusterRecord } =
    expected.hasConfiguration === true ? noConfiguration : requireConfiguration(store);
  return {
    index,
    term,
    membership,
    clusterRecord,
    active: checkSchema(engine, invalidSnapshotError, true),
  };
};

const requireConfiguration = (store: PositionStore): StoredConfiguration => {
  const stored = storedConfiguration(store);
  if (stored.membership.voters.length === 0) throw invalidSnapshotError('it names no voters');
  requireRecord(stored.clusterRecord);
  return stored;
};

/** The node decodes the record on installation, when it is too late to refuse. */
const requireRecord = (encoded: string): void => {
  try {
    decodeClusterRecord(Buffer.from(encoded, 'base64'));
  } catch {
    throw invalidSnapshotError('its cluster record cannot be read');
  }
};

/** The error for an invalid snapshot; `reason` is appended to the message. */
export const invalidSnapshotError = (reason: string, cause?: unknown): CodedError =>
  new CodedError('bad_request', `the snapshot is refused: ${reason}`, {
    hint: 'The current database stays in use. The leader sends another snapshot automatically.',
    cause,
  });
