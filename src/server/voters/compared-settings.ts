// The settings of this node in the form in which voters compare them.
import { createHmac } from 'node:crypto';
import { readStoreSettings } from '#backup/store/open-store.ts';
import { CodedError } from '#base/errors.ts';
import type { FileReader } from '#base/io/file-system.ts';
import { type Profile, profileTextLengthMax } from '#cluster/peers/profile-message.ts';
import type { NodeConfig } from '#config/config.ts';
import { belongsToCluster } from '#config/scopes.ts';
import { settings } from '#config/settings.ts';
import type { ClusterSettings } from '#db/storage/cluster-settings.ts';

type Compared = Profile['settings'][number];

/** Unless they are set, these depend on the memory of the machine. */
const machineDefaults = ['db.writeMemoryBytes'];

/** Keyed with the cluster's ID, so that an alarm alone does not let its reader test a guess. */
const digestOf = (text: string, cluster: string): string =>
  `digest ${createHmac('sha256', cluster).update(text).digest('hex').slice(0, 8)}`;

/** The text itself if it fits a profile, and otherwise its digest. */
const bounded = (text: string, cluster: string): string =>
  text.length <= profileTextLengthMax && /^[\x20-\x7e]*$/.test(text)
    ? text
    : digestOf(text, cluster);

/** The cluster's settings in the configuration, or else in its record. */
export const comparedConfig = (
  { givenTexts }: NodeConfig,
  cluster: string,
  { foreignKeys, replicaWrites }: ClusterSettings,
): Compared[] => {
  const texts: NodeConfig['givenTexts'] = {
    'db.foreignKeys': String(foreignKeys),
    'cluster.replicaWrites': String(replicaWrites),
    ...givenTexts,
  };
  return [...settings]
    .filter(([key]) => belongsToCluster(key))
    .filter(([key]) => key in givenTexts || !machineDefaults.includes(key))
    .map(([key, { schema, convert }]) => {
      const text = texts[key] ?? String(schema.default);
      if (key === 'cdc.endpoint' && text !== '') {
        // Any part of the URL may be secret. Each node may have its own token in the query.
        const { origin, pathname } = new URL(text);
        const digest = digestOf(origin + pathname, cluster);
        return { key, value: digest, text: digest };
      }
      if (key === 'compat.doubleQuotedStrings') {
        // Not set is not the same as false.
        const given = givenTexts[key] ?? 'not set';
        return { key, value: given, text: given };
      }
      const value = JSON.stringify(convert(text, { key, directory: '/' }) ?? null);
      return { key, value: bounded(value, cluster), text: bounded(text, cluster) };
    });
};

/**
 * What the store file says now. Nodes may reach one store through different paths and endpoints, so
 * those are left to backup/sharing. So is a file that cannot be read.
 */
export const comparedStore = (
  config: NodeConfig,
  cluster: string,
  files: FileReader,
): Compared[] => {
  const path = config.backup.auto.store;
  if (path === undefined) return [];
  try {
    const store = readStoreSettings(path, files);
    const values = {
      type: store.kind,
      recipients: store.recipients?.toSorted().join() ?? '',
      ...(store.kind === 's3' && { bucket: store.bucket, prefix: store.prefix }),
    };
    return Object.entries(values).map(([name, value]) => {
      const text = bounded(value, cluster);
      return { key: `"${name}" in backup.auto.store`, value: text, text };
    });
  } catch (error) {
    if (error instanceof CodedError) return [];
    throw error;
  }
};
