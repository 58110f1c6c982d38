// Initializes the data directory of a node that starts with nothing but its certificates.

import { dirname } from 'node:path';
import { nodeNameFrom } from '#base/identity/names.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import type { NodeConfig } from '#config/config.ts';
import { ensureDirectory } from '#db/storage/database-files.ts';
import { peerCertificateIdentity } from '#security/tls/material.ts';
import { type DirectoryIdentity, newIdentity } from './identity-file.ts';
import { writeIdentity } from './node-files.ts';
import { readCertificates } from './pem-files.ts';
import { openPeerMaterial } from './tls-material.ts';

/**
 * Writes identity.json if the data directory is missing or empty, with the cluster ID of the peer
 * certificate. The store ID is new, so a member that lost its disk is still refused.
 * @throws CodedError `certificate_invalid`, `file_permissions`
 */
export const maybeCreateIdentity = (config: NodeConfig, effects: NodeEffects): void => {
  const identity = plannedIdentity(config, effects);
  if (identity === undefined) return;
  // A wrong certificate must not leave its identity behind.
  openPeerMaterial(config.peer, identity, effects);
  ensureDirectory(config.node.data, effects.files);
  writeIdentity(config.node.data, identity, effects);
};

/**
 * The identity that {@link maybeCreateIdentity} would write, if any.
 * @throws CodedError `certificate_invalid`
 */
export const plannedIdentity = (
  { node, peer }: NodeConfig,
  effects: NodeEffects,
): DirectoryIdentity | undefined => {
  const { files, random } = effects;
  const status = files.status(node.data);
  const isNew =
    status === undefined
      ? files.status(dirname(node.data)) !== undefined
      : status.kind === 'directory' && files.list(node.data).every((name) => name === 'lost+found');
  if (!isNew) return undefined;
  const name = nodeNameFrom(node.name);
  const { cluster } = peerCertificateIdentity(readCertificates(peer.certificate, files));
  return newIdentity(name, cluster, random);
};
