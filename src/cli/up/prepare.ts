// Atomically creates the directory of `stockade up`: two CAs, certificates, an administrator and a
// configuration for each node.

import { basename, join } from 'node:path';
import { nodeNameFrom } from '#base/identity/names.ts';
import { systemClock } from '#base/io/clock.ts';
import { publicFileMode } from '#base/io/file-system.ts';
import type { Random } from '#base/io/random.ts';
import type { FileEffects } from '#base/io/write-file-atomically.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { loopbackHosts, parseHosts } from '#certs-tool/pki/host.ts';
import { writeNodeCertificates, writePair } from '#cli/admission/prepare-first-node.ts';
import { createDirectoryAtomically, createTextWriter } from '#cli/atomic-directory.ts';
import { adminName, createAdministrator, formatNodeConfig } from '#cli/initial-files.ts';
import {
  bootstrapFileName,
  formatMemberList,
  newIdentity,
  seedsFileName,
} from '#config/data-directory/identity-file.ts';
import { writeIdentity } from '#config/data-directory/node-files.ts';
import type { MemberRecord } from '#protocol/member.ts';
import { newToken } from '#security/auth/credentials.ts';
import { localHostOf, type NodeLayout, type UpLayout, upLayout } from './layout.ts';
import { formatManifest } from './manifest.ts';

export interface PrepareOptions extends FileEffects {
  readonly root: string;
  readonly count: number;
  readonly portBase: number;
  /** The IP address for HTTPS; loopback unless given. */
  readonly listen?: string | undefined;
  /** Further hosts for the HTTPS certificates. */
  readonly hosts?: readonly string[] | undefined;
  readonly foreignKeys?: boolean | undefined;
  /** Archive the database to a directory beside the nodes. */
  readonly archives?: boolean;
  /** Overrides the bcrypt cost of the administrator's password. */
  readonly hashCost?: number;
  /** Receives progress messages. */
  readonly progress: (message: string) => void;
}

/** @throws CodedError `file_permissions` when the directory cannot be written */
export const prepareDirectory = (options: PrepareOptions): void => {
  const { root, count, portBase } = options;
  createDirectoryAtomically(root, options, (temporary) => {
    populateDirectory(upLayout(temporary, count, portBase, options.listen), options);
  });
};

const populateDirectory = (layout: UpLayout, options: PrepareOptions): void => {
  const { files, random, progress, foreignKeys } = options;
  const { listen } = layout;
  const httpsHosts = parseHosts([...loopbackHosts, localHostOf(listen), ...(options.hosts ?? [])]);
  const write = createTextWriter(options);

  progress('creating two certificate authorities');
  // People import this CA into their browsers, and its key is not encrypted.
  const authority = AuthorityDirectory.create(layout.authority, { clientHosts: httpsHosts });
  const { cluster } = authority;
  write(layout.peerCa, authority.trust('peer'), publicFileMode);
  write(layout.httpsCa, authority.trust('client'), publicFileMode);

  progress('creating the administrator');
  const application = createApplicationUser(random);
  const { password, authFile } = createAdministrator(random, options.hashCost, [application.user]);
  write(layout.applicationToken, `${application.token}\n`);
  write(layout.adminPassword, `${password}\n`);
  write(layout.auth, authFile);
  const admin = authority.issueWithKey({ kind: 'user', name: adminName }, { hosts: [] });
  writePair(join(layout.root, 'admin'), admin, write);

  if (options.archives) {
    files.createDirectory(layout.backups);
    write(
      layout.storeFile,
      `${JSON.stringify({ type: 'directory', path: basename(layout.backups) })}\n`,
    );
  }

  const members = layout.nodes.map((node): MemberRecord => {
    progress(`creating the certificates of ${node.name}`);
    const name = nodeNameFrom(node.name);
    const identity = newIdentity(name, cluster, random);
    for (const directory of [node.directory, node.certs, node.data])
      files.createDirectory(directory);
    const hosts = { host: '127.0.0.1', peerHosts: loopbackHosts, httpsHosts };
    const keyPin = writeNodeCertificates(node.certs, name, hosts, authority, write);
    write(node.config, formatConfig(node, foreignKeys) + (options.archives ? backupConfig : ''));
    writeIdentity(node.data, identity, options);
    return {
      name: node.name,
      storeId: identity.store,
      keyPin,
      peerAddress: `127.0.0.1:${node.peerPort}`,
      apiUrl: `https://${node.httpAddress}`,
    };
  });
  // Only the first node bootstraps the cluster. The others wait to hear from it.
  for (const [index, node] of layout.nodes.entries()) {
    write(
      join(node.data, index === 0 ? bootstrapFileName : seedsFileName),
      formatMemberList(members),
    );
  }
  write(
    layout.manifest,
    formatManifest({
      nodes: layout.nodes.length,
      portBase: options.portBase,
      listen,
      hosts: [...httpsHosts],
      foreignKeys: foreignKeys ?? true,
    }),
  );
};

const tokenLifetimeMs = 365 * 86_400_000;

/** A user without a password, which may run SQL but not administer the cluster. */
const createApplicationUser = (
  random: Random,
): { readonly user: object; readonly token: string } => {
  const { id, token, digest } = newToken(random);
  const expires = `${new Date(systemClock.wallMs() + tokenLifetimeMs).toISOString().slice(0, 19)}Z`;
  const perms = ['query', 'execute', 'transaction'];
  return {
    user: {
      username: 'application',
      password: null,
      perms,
      tokens: [{ id, sha256: digest, expires }],
    },
    token,
  };
};

const backupConfig = `backup:
  auto:
    store: ../backups.json
    interval: 6h
    keepFor: 1d
`;

const formatConfig = (node: NodeLayout, foreignKeys: boolean | undefined): string =>
  formatNodeConfig({
    createdBy: 'stockade up',
    name: node.name,
    httpListen: node.httpListen,
    ...(node.httpAddress !== node.httpListen && { httpAdvertise: node.httpAddress }),
    peerListen: `127.0.0.1:${node.peerPort}`,
    foreignKeys,
    authFile: '../auth.json',
    authority: node.name === 'n1' ? '../authority' : undefined,
  });
