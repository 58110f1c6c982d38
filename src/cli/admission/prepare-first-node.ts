// Atomically creates the directory of a cluster's first node: CAs, certificates, the administrator,
// the configuration and the initial membership.

import { join } from 'node:path';
import { trustText } from '#certs-tool/ca/directory.ts';
import { createAuthorityDirectory } from '#certs-tool/ca/generations.ts';
import { type IssuedFor, issueFor } from '#certs-tool/ca/issuance.ts';
import type { Holder } from '#certs-tool/pki/holder.ts';
import {
  type DirectoryEffects,
  makeWholeDirectory,
  publicMode,
  textWriter,
} from '#cli/atomic-directory.ts';
import { type NodeDirectory, nodeDirectory } from '#cli/cluster/node-directory.ts';
import { adminName, newAdministrator, nodeConfigText } from '#cli/initial-files.ts';
import { addressText } from '#config/config.ts';
import {
  bootstrapFileName,
  bootstrapText,
  identityFileName,
  identityText,
} from '#data-directory/identity-file.ts';
import type { ClusterId } from '#identity/cluster-id.ts';
import type { NodeName } from '#identity/node-name.ts';
import { storeIdFrom } from '#identity/store-id.ts';
import { invariant } from '#invariant.ts';
import { authorityMachine, noPassphrase, type Passphrase } from './authority.ts';
import type { Places } from './node-location.ts';

const storeIdBytes = 16;

export interface FirstNode {
  readonly name: NodeName;
  readonly places: Places;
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
  wanted: FirstNode,
  effects: DirectoryEffects,
): ClusterId => {
  let cluster: ClusterId | undefined;
  makeWholeDirectory(root, effects, (temporary) => {
    cluster = fill(nodeDirectory(temporary), wanted, effects);
  });
  invariant(cluster !== undefined, 'the directory was populated');
  return cluster;
};

const fill = (
  directory: NodeDirectory,
  wanted: FirstNode,
  effects: DirectoryEffects,
): ClusterId => {
  const { name, places, passphrase } = wanted;
  const { files, random } = effects;
  const write = textWriter(effects);
  const authority = createAuthorityDirectory(
    {
      path: directory.authority,
      kinds: ['peer', 'client'],
      ...(passphrase === undefined ? {} : { passphrase: passphrase() }),
    },
    authorityMachine,
  );
  const issue = (holder: Holder, hosts: readonly string[]): IssuedFor => {
    const wish = {
      validDays: undefined,
      publicKey: undefined,
      passphrase: passphrase ?? noPassphrase,
    };
    return issueFor(holder, { ...wish, hosts }, authority, authorityMachine);
  };
  const writePair = (base: string, { certificate, key }: IssuedFor): void => {
    invariant(key !== undefined, 'a key is generated when no public key is supplied');
    write(`${base}.crt`, certificate, publicMode);
    write(`${base}.key`, key);
  };
  const peer = issue({ kind: 'node', name }, places.peerHosts);
  files.createDirectory(directory.certs);
  writePair(join(directory.certs, 'peer'), peer);
  writePair(
    join(directory.certs, 'https'),
    issue({ kind: 'https', name: places.host }, places.httpsHosts),
  );
  for (const kind of ['peer', 'client'] as const) {
    const path = join(directory.certs, `${kind}-ca.crt`);
    write(path, trustText(authority, kind, authorityMachine), publicMode);
  }
  const admin = newAdministrator(random);
  write(directory.adminPassword, `${admin.password}\n`);
  write(directory.auth, admin.authFile);
  writePair(join(directory.root, 'admin'), issue({ kind: 'user', name: adminName }, []));
  write(directory.config, configText('stockade init', name, places, wanted.foreignKeys));
  const { cluster } = authority;
  const store = storeIdFrom(Buffer.from(random.bytes(storeIdBytes)).toString('hex'));
  files.createDirectory(directory.data);
  write(
    join(directory.data, identityFileName),
    identityText({ name, cluster, store, hasLog: false }),
  );
  const member = {
    name,
    storeId: store,
    keyPin: peer.keyPin,
    peerAddress: places.peerAddress,
    apiUrl: `https://${places.httpAddress}`,
  };
  write(join(directory.data, bootstrapFileName), bootstrapText([member]));
  return cluster;
};

/** The node.yaml that `init` and `join` write. */
export const configText = (
  madeBy: string,
  name: NodeName,
  places: Places,
  foreignKeys: boolean,
): string => {
  const httpListen = addressText(places.httpListen);
  const peerListen = addressText(places.peerListen);
  return nodeConfigText({
    madeBy,
    name,
    httpListen,
    peerListen,
    ...(httpListen === places.httpAddress ? {} : { httpAdvertise: places.httpAddress }),
    ...(peerListen === places.peerAddress ? {} : { peerAdvertise: places.peerAddress }),
    authFile: 'auth.json',
    foreignKeys,
  });
};
