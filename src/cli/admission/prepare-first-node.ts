// Atomically creates the directory of a cluster's first node: CAs, certificates, the administrator,
// the configuration and the initial membership.

import { join } from 'node:path';
import { readTrustBundle } from '#certs-tool/ca/directory.ts';
import { createAuthorityDirectory } from '#certs-tool/ca/generations.ts';
import { issueAndRecord, type RecordedCertificate } from '#certs-tool/ca/issuance.ts';
import type { Holder } from '#certs-tool/pki/holder.ts';
import {
  createDirectoryAtomically,
  createTextWriter,
  type DirectoryEffects,
  publicMode,
} from '#cli/atomic-directory.ts';
import { type NodeDirectory, nodeDirectory } from '#cli/cluster/node-directory.ts';
import { adminName, createAdministrator, formatNodeConfig } from '#cli/initial-files.ts';
import { formatAddress } from '#config/config.ts';
import {
  bootstrapFileName,
  formatIdentity,
  formatMemberList,
  identityFileName,
} from '#data-directory/identity-file.ts';
import { type ClusterId, type NodeName, storeIdFrom } from '#identity/names.ts';
import { invariant } from '#invariant.ts';
import { authorityMachine, noPassphrase, type Passphrase } from './authority.ts';
import type { NodeAddresses } from './node-location.ts';

const storeIdBytes = 16;

export interface FirstNode {
  readonly name: NodeName;
  readonly addresses: NodeAddresses;
  readonly foreignKeys: boolean;
  /** Encrypts the CA keys, if given. */
  readonly passphrase: Passphrase | undefined;
}

/**
 * Creates `root` and returns the new cluster's ID.
 *
 * @throws CodedError `file_permissions`, `disk_full`
 */
export const prepareFirstNode = (
  root: string,
  node: FirstNode,
  effects: DirectoryEffects,
): ClusterId => {
  let cluster: ClusterId | undefined;
  createDirectoryAtomically(root, effects, (temporary) => {
    cluster = populateDirectory(nodeDirectory(temporary), node, effects);
  });
  invariant(cluster !== undefined, 'the directory must have been populated');
  return cluster;
};

const populateDirectory = (
  directory: NodeDirectory,
  node: FirstNode,
  effects: DirectoryEffects,
): ClusterId => {
  const { name, addresses, passphrase } = node;
  const { files, random } = effects;
  const write = createTextWriter(effects);
  const authority = createAuthorityDirectory(
    {
      path: directory.authority,
      kinds: ['peer', 'client'],
      ...(passphrase === undefined ? {} : { passphrase: passphrase() }),
    },
    authorityMachine,
  );
  const issue = (holder: Holder, hosts: readonly string[]): RecordedCertificate => {
    const issueOptions = {
      validDays: undefined,
      publicKey: undefined,
      passphrase: passphrase ?? noPassphrase,
    };
    return issueAndRecord(holder, { ...issueOptions, hosts }, authority, authorityMachine);
  };
  const writePair = (base: string, { certificate, key }: RecordedCertificate): void => {
    invariant(key !== undefined, 'a key must be generated when no public key is supplied');
    write(`${base}.crt`, certificate, publicMode);
    write(`${base}.key`, key);
  };
  const peer = issue({ kind: 'node', name }, addresses.peerHosts);
  files.createDirectory(directory.certs);
  writePair(join(directory.certs, 'peer'), peer);
  writePair(
    join(directory.certs, 'https'),
    issue({ kind: 'https', name: addresses.host }, addresses.httpsHosts),
  );
  for (const kind of ['peer', 'client'] as const) {
    const path = join(directory.certs, `${kind}-ca.crt`);
    write(path, readTrustBundle(authority, kind, authorityMachine), publicMode);
  }
  const admin = createAdministrator(random);
  write(directory.adminPassword, `${admin.password}\n`);
  write(directory.auth, admin.authFile);
  writePair(join(directory.root, 'admin'), issue({ kind: 'user', name: adminName }, []));
  write(directory.config, formatMemberConfig('stockade init', name, addresses, node.foreignKeys));
  const { cluster } = authority;
  const store = storeIdFrom(Buffer.from(random.bytes(storeIdBytes)).toString('hex'));
  files.createDirectory(directory.data);
  write(
    join(directory.data, identityFileName),
    formatIdentity({ name, cluster, store, hasLog: false }),
  );
  const member = {
    name,
    storeId: store,
    keyPin: peer.keyPin,
    peerAddress: addresses.peerAddress,
    apiUrl: `https://${addresses.httpAddress}`,
  };
  write(join(directory.data, bootstrapFileName), formatMemberList([member]));
  return cluster;
};

/** The node.yaml that `init` and `join` write. */
export const formatMemberConfig = (
  createdBy: string,
  name: NodeName,
  addresses: NodeAddresses,
  foreignKeys: boolean,
): string => {
  const httpListen = formatAddress(addresses.httpListen);
  const peerListen = formatAddress(addresses.peerListen);
  return formatNodeConfig({
    createdBy,
    name,
    httpListen,
    peerListen,
    ...(httpListen === addresses.httpAddress ? {} : { httpAdvertise: addresses.httpAddress }),
    ...(peerListen === addresses.peerAddress ? {} : { peerAdvertise: addresses.peerAddress }),
    authFile: 'auth.json',
    foreignKeys,
  });
};
