// The settings whose default is what the cluster recorded when it was created. Their fields in
// `NodeConfig` have the default of a new cluster, and so do not say what holds.

import {
  type ChosenSettings,
  type ClusterSettings,
  decodeSettings,
  settingsOfNewCluster,
} from '#db/storage/cluster-settings.ts';
import type { ClusterRecord } from '#protocol/member.ts';
import type { NodeConfig } from './config.ts';

export const chosenSettings = ({ db, cluster, givenTexts }: NodeConfig): ChosenSettings => ({
  foreignKeys: 'db.foreignKeys' in givenTexts ? db.foreignKeys : undefined,
  replicaWrites: 'cluster.replicaWrites' in givenTexts ? cluster.replicaWrites : undefined,
});

/**
 * Returns a function that says what holds on this node. Until the node has its cluster's record,
 * that is what it would give a new cluster.
 */
export const followSettings = (
  config: NodeConfig,
  record: () => ClusterRecord,
): (() => ClusterSettings) => {
  const chosen = chosenSettings(config);
  const provisional = settingsOfNewCluster(chosen);
  let known: ClusterSettings | undefined;
  return () => {
    if (known !== undefined) return known;
    const recorded = decodeSettings(record().settings);
    if (recorded === undefined) return provisional;
    // The writer has made sure that a `db.foreignKeys` is the recorded one. It counts as asking.
    known = settingsOfNewCluster(chosen, recorded);
    return known;
  };
};
