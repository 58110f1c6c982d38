// Atomically creates the directory of `stockade up`: two CAs, certificates, an administrator and a
// configuration for each node.

import { join } from 'node:path';
import { newToken } from '#auth/credentials.ts';
import {
  type AuthorityDirectory,
  loadSigningAuthority,
  readTrustBundle,
} from '#certs-tool/ca/directory.ts';
import { createAuthorityDirectory } from '#certs-tool/ca/generations.ts';
import { issueAndRecord, type RecordedCertificate } from '#certs-tool/ca/issuance.ts';
import type { Holder } from '#certs-tool/pki/holder.ts';
import { authorityMachine, noPassphrase } from '#cli/admission/authority.ts';
import {
  authorityMode,
  createDirectoryAtomically,
  createTextWriter,
  publicMode,
  type WriteText,
} from '#cli/atomic-directory.ts';
import { adminName, createAdministrator, formatNodeConfig } from '#cli/initial-files.ts';
import {
  bootstrapFileName,
  formatIdentity,
  formatMemberList,
  identityFileName,
  seedsFileName,
} from '#data-directory/identity-file.ts';
import { type ClusterId, clusterIdFromBytes, nodeNameFrom, storeIdFrom } from '#identity/names.ts';
import { invariant } from '#invariant.ts';
import { systemClock } from '#io/clock.ts';
import type { FileSystem } from '#io/file-system.ts';
import type { Random } from '#io/random.ts';
import type { MemberRecord } from '#protocol/member.ts';
import { formatManifest, type NodeLayout, type UpLayout, upLayout } from './layout.ts';

const loopbackHosts: readonly string[] = ['127.0.0.1', 'localhost'];

export interface PrepareOptions {
  readonly root: string;
  readonly count: number;
  readonly portBase: number;
  readonly files: FileSystem;
  readonly random: Random;
  /** Overrides the bcrypt cost of the administrator's password. */
  readonly hashCost?: number;
  /** Receives progress messages. */
  readonly progress: (message: string) => void;
}

/** @throws CodedError `file_permissions` when the directory cannot be written */
export const prepareDirectory = (options: PrepareOptions): void => {
  const { root, count, portBase } = options;
  createDirectoryAtomically(root, options, (temporary) => {
    populateDirectory(upLayout(temporary, count, portBase), options);
  });
};

const populateDirectory = (layout: UpLayout, options: PrepareOptions): void => {
  const { files, random, progress } = options;
  const write = createTextWriter(options);
  const cluster = clusterIdFromBytes(random.bytes(16));

  progress('creating two certificate authorities');
  const authority = createAuthorities(layout.authority, cluster, write);
  write(layout.peerCa, readTrustBundle(authority, 'peer', authorityMachine), publicMode);
  write(layout.httpsCa, readTrustBundle(authority, 'client', authorityMachine), publicMode);
  const writePair = (
    certificate: string,
    key: string,
    holder: Holder,
    subjectHosts = loopbackHosts,
  ): RecordedCertificate => {
    const issueOptions = { validDays: undefined, publicKey: undefined, passphrase: noPassphrase };
    const issued = issueAndRecord(
      holder,
      { ...issueOptions, hosts: subjectHosts },
      authority,
      authorityMachine,
    );
    invariant(issued.key !== undefined, 'a key must be generated when no public key is supplied');
    write(certificate, issued.certificate, publicMode);
    write(key, issued.key);
    return issued;
  };

  progress('creating the administrator');
  const application = createApplicationUser(random);
  const { password, authFile } = createAdministrator(random, options.hashCost, [application.user]);
  write(layout.applicationToken, `${application.token}\n`);
  write(layout.adminPassword, `${password}\n`);
  write(layout.auth, authFile);
  writePair(layout.adminCertificate, layout.adminKey, { kind: 'user', name: adminName }, []);

  const members = layout.nodes.map((node): MemberRecord => {
    progress(`creating the certificates of ${node.name}`);
    const name = nodeNameFrom(node.name);
    const store = storeIdFrom(Buffer.from(random.bytes(16)).toString('hex'));
    for (const directory of [node.directory, node.certs, node.data])
      files.createDirectory(directory);
    const pathOf = (file: string): string => join(node.certs, file);
    const { keyPin } = writePair(pathOf('peer.crt'), pathOf('peer.key'), { kind: 'node', name });
    const https = { kind: 'https', name: 'localhost' } as const;
    writePair(pathOf('https.crt'), pathOf('https.key'), https);
    for (const kind of ['peer', 'client'] as const) {
      const trust = readTrustBundle(authority, kind, authorityMachine);
      write(pathOf(`${kind}-ca.crt`), trust, publicMode);
    }
    write(node.config, formatConfig(node));
    write(
      join(node.data, identityFileName),
      formatIdentity({ name, cluster, store, hasLog: false }),
    );
    return {
      name: node.name,
      storeId: store,
      keyPin,
      peerAddress: `127.0.0.1:${node.peerPort}`,
      apiUrl: `https://127.0.0.1:${node.httpPort}`,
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
    formatManifest({ nodes: layout.nodes.length, portBase: options.portBase }),
  );
};

/**
 * Creates both CAs in the layout of `stockade-certs`. Each key is also written under a name without
 * a generation number, for external scripts.
 */
const createAuthorities = (
  path: string,
  cluster: ClusterId,
  write: WriteText,
): AuthorityDirectory => {
  const kinds = ['peer', 'client'] as const;
  const directory = createAuthorityDirectory({ path, kinds, cluster }, authorityMachine);
  for (const kind of kinds) {
    const { key } = loadSigningAuthority(directory, kind, 1, noPassphrase, authorityMachine);
    write(join(path, `${kind}-ca.key`), key, authorityMode);
  }
  return directory;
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

const formatConfig = (node: NodeLayout): string =>
  formatNodeConfig({
    createdBy: 'stockade up',
    name: node.name,
    httpListen: `127.0.0.1:${node.httpPort}`,
    peerListen: `127.0.0.1:${node.peerPort}`,
    authFile: '../auth.json',
  });
