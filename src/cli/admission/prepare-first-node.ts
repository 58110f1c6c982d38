// Atomically creates the directory of a cluster's first node: CAs, certificates, the administrator,
// the configuration and the initial membership.

import { join } from 'node:path';
import type { ClusterId, NodeName } from '#base/identity/names.ts';
import { publicFileMode } from '#base/io/file-system.ts';
import type { FileEffects } from '#base/io/write-file-atomically.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import type { KeyedCertificate } from '#certs-tool/pki/authority.ts';
import { parseCertificate } from '#certs-tool/pki/parse.ts';
import {
  createDirectoryAtomically,
  createTextWriter,
  type WriteText,
} from '#cli/atomic-directory.ts';
import { type NodeDirectory, nodeDirectory } from '#cli/cluster/node-directory.ts';
import { adminName, createAdministrator, formatNodeConfig } from '#cli/initial-files.ts';
import { formatAddress } from '#config/config.ts';
import {
  bootstrapFileName,
  formatMemberList,
  newIdentity,
} from '#config/data-directory/identity-file.ts';
import { writeIdentity } from '#config/data-directory/node-files.ts';
import { authorityKinds, keyPinOf } from '#security/tls/certificate.ts';
import { storeFileName } from './adopt-settings.ts';
import type { FirstStore } from './first-store.ts';
import type { NodeAddresses } from './node-location.ts';

export interface FirstNode {
  readonly name: NodeName;
  readonly addresses: NodeAddresses;
  readonly foreignKeys: boolean | undefined;
  /** Encrypts the CA keys, if given. */
  readonly passphrase: string | undefined;
  /** Without it, there are no backups. */
  readonly store?: FirstStore | undefined;
}

/**
 * Creates `root` and returns the new cluster's ID.
 *
 * @throws CodedError `file_permissions`, `disk_full`
 */
export const prepareFirstNode = (root: string, node: FirstNode, effects: FileEffects): ClusterId =>
  createDirectoryAtomically(root, effects, (temporary) =>
    populateDirectory(nodeDirectory(temporary), node, effects),
  );

const populateDirectory = (
  directory: NodeDirectory,
  node: FirstNode,
  effects: FileEffects,
): ClusterId => {
  const { name, addresses, passphrase } = node;
  const { files, random } = effects;
  const write = createTextWriter(effects);
  const authority = AuthorityDirectory.create(directory.authority, { passphrase });
  files.createDirectory(directory.certs);
  const keyPin = writeNodeCertificates(directory.certs, name, addresses, authority, write);
  const admin = createAdministrator(random);
  write(directory.adminPassword, `${admin.password}\n`);
  write(directory.auth, admin.authFile);
  writePair(
    join(directory.root, 'admin'),
    authority.issueWithKey({ kind: 'user', name: adminName }, { hosts: [] }),
    write,
  );
  write(
    directory.config,
    formatMemberConfig(
      'stockade init',
      name,
      addresses,
      node.foreignKeys,
      passphrase === undefined ? 'authority' : undefined,
    ) + formatBackupConfig(node.store),
  );
  for (const [file, text] of node.store?.files ?? []) write(join(directory.root, file), text);
  const { cluster } = authority;
  const identity = newIdentity(name, cluster, random);
  files.createDirectory(directory.data);
  writeIdentity(directory.data, identity, effects);
  const member = {
    name,
    storeId: identity.store,
    keyPin,
    peerAddress: addresses.peerAddress,
    apiUrl: `https://${addresses.httpAddress}`,
  };
  write(join(directory.data, bootstrapFileName), formatMemberList([member]));
  return cluster;
};

/** `keepFor` stays unset, so that a rebuilt cluster inherits a longer period. */
const formatBackupConfig = (store: FirstStore | undefined): string =>
  store === undefined
    ? ''
    : `backup:
  auto:
    store: ${storeFileName}
    interval: 6h
${store.rebuild ? '    rebuild: true\n' : ''}`;

/** Writes `base`.crt and `base`.key. */
export const writePair = (base: string, pair: KeyedCertificate, write: WriteText): void => {
  write(`${base}.crt`, pair.certificate, publicFileMode);
  write(`${base}.key`, pair.key);
};

/** Writes a node's keys, certificates and trust files, and returns the pin of its peer key. */
export const writeNodeCertificates = (
  certs: string,
  name: NodeName,
  { host, peerHosts, httpsHosts }: Pick<NodeAddresses, 'host' | 'peerHosts' | 'httpsHosts'>,
  authority: AuthorityDirectory,
  write: WriteText,
): string => {
  const peer = authority.issueWithKey({ kind: 'node', name }, { hosts: peerHosts });
  writePair(join(certs, 'peer'), peer, write);
  const https = authority.issueWithKey(
    { kind: 'https', name: host },
    { hosts: httpsHosts, node: name },
  );
  writePair(join(certs, 'https'), https, write);
  for (const kind of authorityKinds) {
    write(join(certs, `${kind}-ca.crt`), authority.trust(kind), publicFileMode);
  }
  return keyPinOf(parseCertificate(peer.certificate));
};

/** The node.yaml that `init` and `join` write. */
export const formatMemberConfig = (
  createdBy: string,
  name: NodeName,
  addresses: NodeAddresses,
  foreignKeys: boolean | undefined,
  authority?: string,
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
    authority,
  });
};
