// `stockade join` without a connection to the cluster. `--prepare` creates the keys, the store ID
// and a request file. `--certificate` reads the admission file and validates it like an online join
// response. No private key leaves this machine.

import { createPublicKey } from 'node:crypto';
import { join } from 'node:path';
import { report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { clusterIdFrom, nodeNameFrom } from '#base/identity/names.ts';
import { publicFileMode } from '#base/io/file-system.ts';
import { parseHostPort } from '#base/io/host-port.ts';
import { type FileEffects, writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import {
  formatOfflineRequest,
  type OfflineRequest,
  parseOfflineAdmission,
  parseOfflineRequest,
} from '#cluster/join/offline-files.ts';
import { identityFileName, parseIdentity } from '#config/data-directory/identity-file.ts';
import { readPrivateText, readPublicText } from '#config/data-directory/node-files.ts';
import { decodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { publicKeyPinOf } from '#security/tls/certificate.ts';
import type { ExpectedNode } from '#security/tls/material.ts';
import { fingerprintOf } from './confirmation.ts';
import {
  completeJoiningDirectory,
  createJoinCsrs,
  type JoiningDirectory,
  openJoiningDirectory,
  validateIssuedCertificates,
} from './joining-node.ts';
import { type NodeAddresses, nodeAddresses } from './node-location.ts';
import { startMember } from './node-process.ts';

const requestFile = (root: string, name: string): string => join(root, `${name}.request`);

const pinOf = ({ peerKey }: JoiningDirectory): string => publicKeyPinOf(createPublicKey(peerKey));

/**
 * Creates the directory and the request file.
 *
 * @throws CodedError `already_exists`
 */
export const prepareOfflineJoin = (
  root: string,
  joiningNode: ExpectedNode,
  addresses: NodeAddresses,
  effects: FileEffects,
): void => {
  const { name } = joiningNode;
  const joining = openJoiningDirectory(root, joiningNode, effects);
  const requests = createJoinCsrs(joiningNode, addresses, joining);
  const write = (path: string, text: string): void =>
    writeFileAtomically({ path, content: Buffer.from(text), mode: publicFileMode }, effects);
  const request: OfflineRequest = {
    ...joiningNode,
    storeId: joining.store,
    peerAddress: addresses.peerAddress,
    apiUrl: `https://${addresses.httpAddress}`,
    ...requests,
  };
  const path = requestFile(root, name);
  write(path, formatOfflineRequest(request));
  write(join(joining.directory.certs, 'peer.csr'), requests.peerRequest);
  write(join(joining.directory.certs, 'https.csr'), requests.httpsRequest);
  report(`key fingerprint of this node: ${fingerprintOf(pinOf(joining))}`);
  report(`copy ${path} to a member and run there: stockade admit --request ${name}.request`);
  report('then copy the admission file back and run here: stockade join --certificate FILE');
  process.stdout.write(`${path}\n`);
};

/**
 * Installs the admission file and starts the node. The file contains password hashes, so it is
 * rejected if other users can read it.
 *
 * @throws CodedError `config_invalid`, `certificate_invalid`, `file_permissions`
 */
export const completeOfflineJoin = async (
  root: string,
  path: string,
  start: boolean,
  effects: FileEffects,
): Promise<void> => {
  const admission = parseOfflineAdmission(path, readPrivateText(path, effects.files));
  const joining = openPrepared(root, effects);
  const { request } = joining;
  for (const [field, expected, actual] of [
    ['node', request.name, admission.name],
    ['cluster', request.cluster, admission.cluster],
  ]) {
    if (expected === actual) continue;
    throw new CodedError(
      'config_invalid',
      `${path} is for ${field} ${actual}, not for ${expected}`,
      {
        hint: `Use the admission file for ${request.name}, or select the right directory with --data DIR.`,
      },
    );
  }
  const joiningNode = { name: nodeNameFrom(request.name), cluster: clusterIdFrom(request.cluster) };
  validateIssuedCertificates(admission, joiningNode, joining);
  const clusterRecord = Buffer.from(admission.clusterRecord, 'base64');
  requireMember(path, clusterRecord, joining);
  completeJoiningDirectory(
    joining.directory,
    joiningNode,
    joining.addresses,
    { ...admission, clusterRecord },
    effects,
  );
  report(`${path} admits ${joiningNode.name}; certificates and configuration are in ${root}`);
  return startMember(joiningNode.name, joining.directory, joining.addresses, start);
};

interface PreparedJoin extends JoiningDirectory {
  readonly request: OfflineRequest;
  readonly addresses: NodeAddresses;
}

/**
 * Opens the result of `--prepare`.
 *
 * @throws CodedError `config_invalid` if there is none
 */
const openPrepared = (root: string, effects: FileEffects): PreparedJoin => {
  const { data, config } = nodeDirectory(root);
  const { files } = effects;
  const identityPath = join(data, identityFileName);
  if (files.status(identityPath) === undefined || files.status(config) !== undefined) {
    throw new CodedError('config_invalid', `there is no pending join request in ${root}`, {
      hint: 'First, on this machine: stockade join --prepare NAME --cluster ID --advertise HOST; or name its directory with --data DIR.',
    });
  }
  const identity = parseIdentity(identityPath, readPrivateText(identityPath, files));
  const path = requestFile(root, identity.name);
  const request = parseOfflineRequest(path, readPublicText(path, files));
  const peer = parseHostPort(request.peerAddress);
  const api = parseHostPort(request.apiUrl.slice('https://'.length));
  if (peer === undefined || api === undefined) {
    throw new CodedError('config_invalid', `${path} contains an invalid address`, {
      hint: 'Run `stockade join --prepare` again.',
    });
  }
  const addresses = nodeAddresses(peer.host, api.port, peer.port);
  return { ...openJoiningDirectory(root, identity, effects), request, addresses };
};

/** The cluster record must match this node's name, store ID, key and addresses. */
const requireMember = (path: string, record: Uint8Array, joining: PreparedJoin): void => {
  const { request, store } = joining;
  const member = decodeClusterRecord(record).members.find(({ name }) => name === request.name);
  const matches =
    member?.storeId === store &&
    member.keyPin === pinOf(joining) &&
    member.peerAddress === request.peerAddress &&
    member.apiUrl === request.apiUrl;
  if (matches) return;
  throw new CodedError(
    'config_invalid',
    `${path} is from a cluster that has not admitted this node`,
    {
      hint: `The cluster has a different store ID, key or address for ${request.name}. Remove that member, then admit the newest ${request.name}.request.`,
    },
  );
};
