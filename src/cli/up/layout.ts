// The paths, ports and metadata files of a `stockade up` cluster.

import { createServer } from 'node:net';
import { join } from 'node:path';
import * as Type from 'typebox';
import { adminName } from '#cli/initial-files.ts';
import type { Address } from '#config/own-addresses.ts';
import { CodedError } from '#errors.ts';
import { systemErrorCode } from '#io/file-system.ts';
import { parseMessage } from '#json/schema.ts';
import type { SupervisedNode } from './supervise.ts';

/** Paths of one node in the directory. */
export type NodeLayout = Readonly<UpLayout['nodes'][number]>;

/** Paths of the whole directory. */
export type UpLayout = Readonly<ReturnType<typeof upLayout>>;

const portsPerNode = 10;

/** Node i (from 1) has HTTPS on base + 10 (i - 1) and its peer port on the next one. */
export const upLayout = (root: string, count: number, portBase: number) => ({
  root,
  /** A non-empty directory without this marker is never modified. */
  manifest: join(root, 'up.json'),
  clusterFile: join(root, 'cluster.json'),
  authority: join(root, 'authority'),
  httpsCa: join(root, 'https-ca.crt'),
  peerCa: join(root, 'peer-ca.crt'),
  auth: join(root, 'auth.json'),
  adminPassword: join(root, 'admin.password'),
  adminCertificate: join(root, 'admin.crt'),
  adminKey: join(root, 'admin.key'),
  applicationToken: join(root, 'application.token'),
  /** The store file, and the directory that it names. */
  storeFile: join(root, 'backups.json'),
  backups: join(root, 'backups'),
  nodes: Array.from({ length: count }, (_, index) => {
    const name = `n${index + 1}`;
    const directory = join(root, name);
    return {
      name,
      directory,
      config: join(directory, 'node.yaml'),
      data: join(directory, 'data'),
      certs: join(directory, 'certs'),
      log: join(directory, 'node.log'),
      httpPort: portBase + portsPerNode * index,
      peerPort: portBase + portsPerNode * index + 1,
    };
  }),
});

const formatVersion = 1;

/** The content of up.json. */
const manifestFile = Type.Object({
  version: Type.Literal(formatVersion),
  nodes: Type.Number(),
  portBase: Type.Number(),
});

export type UpManifest = Omit<Type.Static<typeof manifestFile>, 'version'>;

export const formatManifest = (manifest: UpManifest): string =>
  `${JSON.stringify({ version: formatVersion, ...manifest }, null, 2)}\n`;

/** @throws CodedError `data_directory_foreign` for an invalid file or an unsupported version */
export const parseManifest = (path: string, text: string): UpManifest => {
  const manifest = parseMessage(manifestFile, text);
  if (manifest !== undefined) return manifest;
  throw new CodedError(
    'data_directory_foreign',
    `${path} was not created by this version of stockade up`,
    {
      hint: 'Use the version that made the directory, or another directory: --data DIR.',
    },
  );
};

/**
 * Formats cluster.json, with absolute paths. It is written once all nodes are ready, updated when a
 * process ID changes, and removed on a clean stop.
 */
export const formatClusterFile = (
  layout: UpLayout,
  nodes: readonly Pick<SupervisedNode<NodeLayout>, 'layout' | 'pid'>[],
): string =>
  `${JSON.stringify(
    {
      ca: layout.httpsCa,
      peerCa: layout.peerCa,
      clientCa: layout.httpsCa,
      authority: layout.authority,
      admin: {
        user: adminName,
        passwordFile: layout.adminPassword,
        certificate: layout.adminCertificate,
        key: layout.adminKey,
      },
      auth: layout.auth,
      nodes: nodes.map(({ layout: node, pid }) => ({
        name: node.name,
        url: `https://127.0.0.1:${node.httpPort}`,
        peer: `127.0.0.1:${node.peerPort}`,
        // Never 0: a script that signals PID 0 would hit its own process group.
        pid: pid === 0 ? null : pid,
        data: node.data,
        config: node.config,
      })),
    },
    null,
    2,
  )}\n`;

/** Tries to bind an address and resolves to the error code, if any. */
export const tryListen = ({ host, port }: Address): Promise<string | undefined> =>
  new Promise((resolve) => {
    const server = createServer();
    server.once('error', (error) => resolve(systemErrorCode(error) ?? error.message));
    server.listen({ host, port }, () => server.close(() => resolve(undefined)));
  });

/** @throws CodedError `address_in_use` for the first port that is in use */
export const requireFreePorts = async (layout: UpLayout): Promise<void> => {
  for (const { name, httpPort, peerPort } of layout.nodes) {
    for (const port of [httpPort, peerPort]) {
      const errorCode = await tryListen({ host: '127.0.0.1', port });
      if (errorCode === undefined) continue;
      const reason =
        errorCode === 'EADDRINUSE'
          ? 'is in use by another program'
          : `cannot be used: ${errorCode}`;
      throw new CodedError('address_in_use', `port ${port} (node ${name}) ${reason}`, {
        hint:
          'If this cluster is already running, use it. Otherwise choose other ports and another directory: ' +
          '--port-base 5001 --data DIR.',
      });
    }
  }
};
