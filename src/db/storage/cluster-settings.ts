// What is chosen when a cluster is created. Its first entry holds these settings, and every
// database records them, and so every backup in a store. A node that sets another `db.foreignKeys`
// does not start, because the effect of a write depends on it.

import { isDeepStrictEqual } from 'node:util';
import { CodedError } from '#base/errors.ts';
import {
  ClusterRecordSchema,
  ClusterSettingsSchema,
} from '#protocol/generated/configuration_pb.js';
import { decodeProto, encodeProto } from '#protocol/protobuf.ts';
import type { PositionStore } from './position.ts';

export interface ClusterSettings {
  /** Foreign keys are enforced. */
  readonly foreignKeys: boolean;
  /** They are enforced only because that is the default: nobody has asked for them. */
  readonly areKeysUnasked: boolean;
  /** Read replicas may forward writes, unless the leader sets `cluster.replicaWrites`. */
  readonly replicaWrites: boolean;
}

/** The values that an operator has set. */
export interface ChosenSettings {
  readonly foreignKeys?: boolean | undefined;
  readonly replicaWrites?: boolean | undefined;
}

const defaults: ClusterSettings = { foreignKeys: true, areKeysUnasked: true, replicaWrites: false };

/** What holds where nothing is recorded. */
const unrecorded: ClusterSettings = {
  foreignKeys: false,
  areKeysUnasked: false,
  replicaWrites: true,
};

/** The operator's choice wins, and then the record of the backup that the cluster is made from. */
export const settingsOfNewCluster = (
  { foreignKeys, replicaWrites }: ChosenSettings,
  inherited = defaults,
): ClusterSettings => ({
  foreignKeys: foreignKeys ?? inherited.foreignKeys,
  areKeysUnasked: foreignKeys === undefined && inherited.areKeysUnasked,
  replicaWrites: replicaWrites ?? inherited.replicaWrites,
});

const settingsVersion = 1;

const foreignKeysName = 'foreign_keys';
// A database of 1.7 lacks these two.
const keysUnaskedName = 'keys_unasked';
const readOnlyReplicasName = 'read_only_replicas';

/** Appends the settings to an encoded cluster record, for the first configuration entry. */
export const withSettings = (clusterRecord: Uint8Array, cluster: ClusterSettings): Buffer => {
  const settings = encodeProto(ClusterSettingsSchema, {
    version: settingsVersion,
    foreignKeys: cluster.foreignKeys,
    keysUnasked: cluster.areKeysUnasked,
    readOnlyReplicas: !cluster.replicaWrites,
  });
  return Buffer.concat([clusterRecord, encodeProto(ClusterRecordSchema, { settings })]);
};

/**
 * The settings in a configuration entry, if any.
 *
 * @throws CodedError `config_invalid` for an unknown version
 */
export const settingsIn = (context: Uint8Array): ClusterSettings | undefined =>
  decodeSettings(decodeProto(ClusterRecordSchema, context).settings);

/** Decodes `ClusterRecord.settings`. @throws as {@link settingsIn} */
export const decodeSettings = (settings: Uint8Array | undefined): ClusterSettings | undefined => {
  if (settings === undefined || settings.length === 0) return undefined;
  const message = decodeProto(ClusterSettingsSchema, settings);
  const { version, foreignKeys, keysUnasked, readOnlyReplicas } = message;
  if (version === settingsVersion)
    return { foreignKeys, areKeysUnasked: keysUnasked, replicaWrites: !readOnlyReplicas };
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
      hint: `Set db.foreignKeys to ${String(cluster.foreignKeys)}, or remove it; it is chosen once, when the cluster is created.`,
    },
  );

/** The settings stored in the database; undefined for a new database. */
export const recordedSettings = (store: PositionStore): ClusterSettings | undefined => {
  if (store.readValue(foreignKeysName) === null) return undefined;
  const isSet = (name: string): boolean => Number(store.readValue(name)) === 1;
  return {
    foreignKeys: isSet(foreignKeysName),
    areKeysUnasked: isSet(keysUnaskedName),
    replicaWrites: !isSet(readOnlyReplicasName),
  };
};

/** Stores the settings in the database, within a transaction. */
export const recordSettings = (store: PositionStore, settings: ClusterSettings): void => {
  store.writeValue(foreignKeysName, BigInt(settings.foreignKeys));
  store.writeValue(keysUnaskedName, BigInt(settings.areKeysUnasked));
  store.writeValue(readOnlyReplicasName, BigInt(!settings.replicaWrites));
};

/**
 * The settings of a database that is being opened, within a transaction. Those of an empty one are
 * provisional, until its first entry brings the cluster's.
 *
 * @param configured the node's `db.foreignKeys`, if it is set
 * @throws CodedError `config_invalid` if that differs from the cluster's
 */
export const openSettings = (
  store: PositionStore,
  configured: boolean | undefined,
): ClusterSettings => {
  const recorded = recordedSettings(store);
  if (recorded !== undefined && store.read().index > 0) {
    if (configured === !recorded.foreignKeys) throw mismatchError(recorded);
    return recorded;
  }
  const settings = settingsOfNewCluster({ foreignKeys: configured }, recorded ?? unrecorded);
  recordSettings(store, settings);
  return settings;
};

/**
 * Records the settings of an entry in the database, and returns them if it has any.
 *
 * @param fixed the value that `foreignKeys` must have; undefined if the entry decides
 * @throws CodedError `config_invalid` if it has the other one; the entry must not be applied
 */
export const adoptSettings = (
  store: PositionStore,
  context: Uint8Array,
  fixed: boolean | undefined,
): ClusterSettings | undefined => {
  const cluster = settingsIn(context);
  if (cluster === undefined) return undefined;
  if (fixed === !cluster.foreignKeys) throw mismatchError(cluster);
  if (!isDeepStrictEqual(cluster, recordedSettings(store))) recordSettings(store, cluster);
  return cluster;
};

/** The warning for a backup that is loaded into a cluster with the other `db.foreignKeys`. */
export const describeOtherForeignKeys = (wereOn: boolean): string =>
  `the backup is from a cluster with foreign keys ${wereOn ? 'on' : 'off'}, but this cluster has them ${wereOn ? 'off' : 'on'} for good. To keep the setting, restore it into a new cluster that is created with ${wereOn ? '--foreign-keys' : '--no-foreign-keys'}`;
