// The files of a joining node. Its keys and store ID are created before it contacts the cluster and
// survive a failure, so a retry joins as the same node. The configuration is written last and marks
// the directory as complete.

import { join } from 'node:path';
import { report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import type { StoreId } from '#base/identity/names.ts';
import { systemClock } from '#base/io/clock.ts';
import { publicFileMode, systemErrorCode } from '#base/io/file-system.ts';
import { type FileEffects, writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { createCsr } from '#certs-tool/pki/csr.ts';
import {
  createDirectoryAtomically,
  createTextWriter,
  type WriteText,
} from '#cli/atomic-directory.ts';
import { type NodeDirectory, nodeDirectory } from '#cli/cluster/node-directory.ts';
import type { JoinResponse } from '#cluster/join/join-messages.ts';
import { asksForForeignKeys } from '#config/config.ts';
import {
  formatMemberList,
  newIdentity,
  seedsFileName,
} from '#config/data-directory/identity-file.ts';
import {
  readDirectoryIdentity,
  readPrivateText,
  writeIdentity,
} from '#config/data-directory/node-files.ts';
import { decodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import {
  checkHttpsMaterial,
  checkPeerMaterial,
  type ExpectedNode,
} from '#security/tls/material.ts';
import { adoptSettings } from './adopt-settings.ts';
import { listDirectory, type NodeAddresses, requireFreeDirectory } from './node-location.ts';
import { formatMemberConfig } from './prepare-first-node.ts';

/** The state that exists before the cluster is contacted. */
export interface JoiningDirectory {
  readonly directory: NodeDirectory;
  readonly store: StoreId;
  /** PKCS#8 PEM. */
  readonly peerKey: string;
  readonly httpsKey: string;
}

const keyPath = (directory: NodeDirectory, name: 'peer' | 'https'): string =>
  join(directory.certs, `${name}.key`);

/**
 * Creates the directory, or reopens one left by an interrupted join of the same node.
 *
 * @throws CodedError `already_exists` if the directory holds anything else
 */
export const openJoiningDirectory = (
  root: string,
  joiningNode: ExpectedNode,
  effects: FileEffects,
): JoiningDirectory => {
  const names = listDirectory(root, effects.files);
  const isResuming = names.includes('data') && !names.includes('node.yaml');
  if (!isResuming) {
    requireFreeDirectory(root, effects.files);
    createDirectoryAtomically(root, effects, (temporary) =>
      populateDirectory(nodeDirectory(temporary), joiningNode, effects),
    );
  }
  const directory = nodeDirectory(root);
  const identity = readDirectoryIdentity(directory.data, effects.files);
  if (identity.cluster !== joiningNode.cluster || identity.name !== joiningNode.name) {
    throw new CodedError(
      'already_exists',
      `${root} was made by an unfinished join of ${identity.name}, not of ${joiningNode.name} in this cluster`,
      { hint: 'Choose another directory with --data DIR, or remove this one.' },
    );
  }
  return {
    directory,
    store: identity.store,
    peerKey: readPrivateText(keyPath(directory, 'peer'), effects.files),
    httpsKey: readPrivateText(keyPath(directory, 'https'), effects.files),
  };
};

const populateDirectory = (
  directory: NodeDirectory,
  joiningNode: ExpectedNode,
  effects: FileEffects,
): void => {
  const { files, random } = effects;
  const write = createTextWriter(effects);
  for (const path of [directory.certs, directory.data]) files.createDirectory(path);
  write(keyPath(directory, 'peer'), newPrivateKey());
  write(keyPath(directory, 'https'), newPrivateKey());
  writeIdentity(
    directory.data,
    newIdentity(joiningNode.name, joiningNode.cluster, random),
    effects,
  );
};

/** Writes the certificates, users and voters from the join response, and then the configuration. */
export const completeJoiningDirectory = (
  directory: NodeDirectory,
  joiningNode: ExpectedNode,
  addresses: NodeAddresses,
  response: JoinResponse,
  effects: FileEffects,
): void => {
  const write: WriteText = (path, content, mode) =>
    writeFileAtomically({ path, content, mode }, effects);
  try {
    write(join(directory.certs, 'peer.crt'), response.peerCertificate, publicFileMode);
    write(join(directory.certs, 'peer-ca.crt'), response.peerCa, publicFileMode);
    write(join(directory.certs, 'https.crt'), response.httpsCertificate, publicFileMode);
    write(join(directory.certs, 'client-ca.crt'), response.clientCa, publicFileMode);
    write(directory.auth, response.authFile);
    const record = decodeClusterRecord(response.clusterRecord);
    const { dataFormat, joinSettings } = record;
    if (dataFormat !== undefined) {
      // Otherwise the entries from before the switch would bring users into the database.
      const identity = readDirectoryIdentity(directory.data, effects.files);
      writeIdentity(directory.data, { ...identity, isSwitched: true }, effects);
    }
    const voters = record.members.filter((member) => member.readReplica !== true);
    write(join(directory.data, seedsFileName), formatMemberList(voters));
    const foreignKeys = asksForForeignKeys(response.clusterRecord) || undefined;
    const ownConfig = formatMemberConfig('stockade join', joiningNode.name, addresses, foreignKeys);
    if (!voters.some(({ name }) => name === joiningNode.name)) {
      write(directory.config, ownConfig);
      return;
    }
    const { config, files, notes } = adoptSettings(ownConfig, joinSettings);
    for (const [name, text] of files) write(join(directory.root, name), text);
    write(directory.config, config);
    for (const note of notes) report(note);
  } catch (cause) {
    throw new CodedError('storage_failed', `${directory.root} could not be completed`, {
      cause,
      hint: `Fix the storage error (${systemErrorCode(cause) ?? 'unknown'}) and run the same command again.`,
    });
  }
};

/** Creates the CSRs (PKCS#10, PEM) for the peer port and the API. */
export const createJoinCsrs = (
  { name, cluster }: ExpectedNode,
  { host, peerHosts, httpsHosts }: NodeAddresses,
  { peerKey, httpsKey }: Pick<JoiningDirectory, 'peerKey' | 'httpsKey'>,
): { readonly peerRequest: string; readonly httpsRequest: string } => ({
  peerRequest: createCsr({ kind: 'node', name }, cluster, peerHosts, peerKey),
  httpsRequest: createCsr({ kind: 'https', name: host }, cluster, httpsHosts, httpsKey),
});

/**
 * Validates the issued certificates now, rather than failing at startup.
 *
 * @throws CodedError `certificate_invalid`, `certificate_expired`
 */
export const validateIssuedCertificates = (
  response: Omit<JoinResponse, 'authFile' | 'clusterRecord'>,
  expected: ExpectedNode,
  { peerKey, httpsKey }: Pick<JoiningDirectory, 'peerKey' | 'httpsKey'>,
): void => {
  const nowMs = systemClock.wallMs();
  const peer = { certificate: response.peerCertificate, key: peerKey, ca: response.peerCa };
  checkPeerMaterial(peer, expected, nowMs);
  const { httpsCertificate, clientCa } = response;
  checkHttpsMaterial({ certificate: httpsCertificate, key: httpsKey, clientCa }, nowMs);
};
