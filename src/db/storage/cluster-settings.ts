// Settings that are replicated because the effect of a write depends on them. The cluster's first
// entry holds them and every database records them. A node configured differently does not start.

import { CodedError } from '#errors.ts';
import { WireReader, WireWriter, wireType } from '#protocol/wire.ts';
import type { PositionStore } from './position.ts';

/** Fixed when the cluster is created. */
export interface ClusterSettings {
  /** Foreign keys are enforced. */
  readonly foreignKeys: boolean;
}

const settingsVersion = 1;

/** The field of the cluster record that holds it (configuration.proto). */
const settingsField = 3;

const foreignKeysName = 'foreign_keys';

const writer = new WireWriter();

/** Appends the settings to an encoded cluster record, for the first configuration entry. */
export const withSettings = (clusterRecord: Uint8Array, settings: ClusterSettings): Buffer => {
  writer.start();
  writer.varintField(1, settingsVersion);
  if (settings.foreignKeys) writer.varintField(2, 1);
  const message = writer.finish();
  writer.start();
  writer.bytesField(settingsField, message);
  return Buffer.concat([clusterRecord, writer.finish()]);
};

const decodeSettings = (message: Uint8Array): ClusterSettings => {
  const reader = new WireReader(message);
  let version = 0;
  let foreignKeys = false;
  while (!reader.done) {
    const tag = reader.tag();
    if (tag === 8 + wireType.varint) version = reader.varint();
    else if (tag === 16 + wireType.varint) foreignKeys = reader.varint() !== 0;
    else reader.skip(tag, 2);
  }
  if (version === settingsVersion) return { foreignKeys };
  throw new CodedError(
    'config_invalid',
    `the cluster has settings of version ${version}, this build supports ${settingsVersion}`,
    { hint: 'Start the version of this program that the other nodes run.' },
  );
};

/**
 * The settings in a configuration entry, if any.
 *
 * @throws CodedError `config_invalid` for an unknown version
 */
export const settingsIn = (context: Uint8Array): ClusterSettings | undefined => {
  const reader = new WireReader(context);
  let settings: ClusterSettings | undefined;
  while (!reader.done) {
    const tag = reader.tag();
    if (tag === settingsField * 8 + wireType.bytes) settings = decodeSettings(reader.bytes());
    else reader.skip(tag);
  }
  return settings;
};

const mismatchError = (cluster: ClusterSettings): CodedError =>
  new CodedError(
    'config_invalid',
    `db.foreignKeys differs from this node's cluster, where it is ${String(cluster.foreignKeys)}`,
    {
      hint: `Set db.foreignKeys to ${String(cluster.foreignKeys)}; it is chosen once, when the cluster is created.`,
    },
  );

/** The settings stored in the database; undefined for a new database. */
export const recordedSettings = (store: PositionStore): ClusterSettings | undefined => {
  const value = store.readValue(foreignKeysName);
  return value === null ? undefined : { foreignKeys: Number(value) === 1 };
};

/**
 * Chooses the settings for a database, within a transaction. The node's configuration decides until
 * the first entry is applied. Everything is off by default.
 *
 * @throws CodedError `config_invalid` if the configuration differs from the cluster's
 */
export const openSettings = (
  store: PositionStore,
  configured: ClusterSettings | undefined,
): ClusterSettings => {
  const recorded = recordedSettings(store);
  if (recorded !== undefined && store.read().index > 0) {
    if (configured !== undefined && configured.foreignKeys !== recorded.foreignKeys) {
      throw mismatchError(recorded);
    }
    return recorded;
  }
  const settings = configured ?? recorded ?? { foreignKeys: false };
  store.writeValue(foreignKeysName, settings.foreignKeys ? 1n : 0n);
  return settings;
};

/**
 * Compares an entry's settings with those of the database.
 *
 * @throws CodedError `config_invalid` if they differ; the entry must not be applied
 */
export const requireSettings = (store: PositionStore, context: Uint8Array): void => {
  const cluster = settingsIn(context);
  if (cluster !== undefined && cluster.foreignKeys !== recordedSettings(store)?.foreignKeys) {
    throw mismatchError(cluster);
  }
};
