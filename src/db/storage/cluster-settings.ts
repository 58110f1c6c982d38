// Settings that are replicated because the effect of a write depends on them. The cluster's first
// entry holds them and every database records them. A node configured differently does not start.

import { CodedError } from '#base/errors.ts';
import {
  ClusterRecordSchema,
  ClusterSettingsSchema,
} from '#protocol/generated/configuration_pb.js';
import { decodeProto, encodeProto } from '#protocol/protobuf.ts';
import type { PositionStore } from './position.ts';

/** Fixed when the cluster is created. */
export interface ClusterSettings {
  /** Foreign keys are enforced. */
  readonly foreignKeys: boolean;
}

const settingsVersion = 1;

const foreignKeysName = 'foreign_keys';

/** Appends the settings to an encoded cluster record, for the first configuration entry. */
export const withSettings = (clusterRecord: Uint8Array, cluster: ClusterSettings): Buffer => {
  const settings = encodeProto(ClusterSettingsSchema, { ...cluster, version: settingsVersion });
  return Buffer.concat([clusterRecord, encodeProto(ClusterRecordSchema, { settings })]);
};

/**
 * The settings in a configuration entry, if any.
 *
 * @throws CodedError `config_invalid` for an unknown version
 */
export const settingsIn = (context: Uint8Array): ClusterSettings | undefined => {
  const { settings } = decodeProto(ClusterRecordSchema, context);
  if (settings.length === 0) return undefined;
  const { version, foreignKeys } = decodeProto(ClusterSettingsSchema, settings);
  if (version === settingsVersion) return { foreignKeys };
  throw new CodedError(
    'config_invalid',
    `the cluster has settings of version ${version}, this build supports ${settingsVersion}`,
    { hint: 'Start the version of this program that the other nodes run.' },
  );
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

/** The warning for a backup that is loaded into a cluster with the other `db.foreignKeys`. */
export const describeOtherForeignKeys = (wereOn: boolean): string =>
  `the backup is from a cluster with foreign keys ${wereOn ? 'on' : 'off'}, but this cluster has them ${wereOn ? 'off' : 'on'} for good. To keep the setting, restore it into a new cluster that is created ${wereOn ? 'with' : 'without'} --foreign-keys`;
