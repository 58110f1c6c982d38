// The paths, ports and metadata files of a `stockade up` cluster.

import { createServer, isIPv6 } from 'node:net';
import { join } from 'node:path';
import { bindHostOf } from '#base/io/addresses.ts';
import { systemErrorCode } from '#base/io/file-system.ts';
import { adminName } from '#cli/initial-files.ts';
import { type Address, isWildcardAddress } from '#config/own-addresses.ts';
import type { SupervisedNode } from './supervise.ts';

/** Paths of one node in the directory. */
export type NodeLayout = Readonly<UpLayout['nodes'][number]>;

/** Paths of the whole directory. */
export type UpLayout = Readonly<ReturnType<typeof upLayout>>;

const portsPerNode = 10;

/** `host:port`, with brackets around an IPv6 address. */
const hostPort = (host: string, port: number): string =>
  `${isIPv6(host) ? `[${host}]` : host}:${port}`;

/** Where clients on this machine reach a node that listens on `listen`. */
export const localHostOf = (listen: string): string =>
  isWildcardAddress(listen) ? '127.0.0.1' : listen;

/** Node i (from 1) has HTTPS on base + 10 (i - 1) and its peer port on the next one. */
export const upLayout = (root: string, count: number, portBase: number, listen = '127.0.0.1') => ({
  root,
  /** The IP address of the HTTPS ports. Peers always use loopback. */
  listen,
  /** That of the first node. */
  url: `https://${hostPort(localHostOf(listen), portBase)}`,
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
    const httpPort = portBase + portsPerNode * index;
    return {
      name,
      directory,
      config: join(directory, 'node.yaml'),
      data: join(directory, 'data'),
      certs: join(directory, 'certs'),
      log: join(directory, 'node.log'),
      httpPort,
      httpListen: hostPort(listen, httpPort),
      httpAddress: hostPort(localHostOf(listen), httpPort),
      peerPort: httpPort + 1,
    };
  }),
});

/** The layout with only some of its nodes, as after `stockade remove`. */
export const withNodes = (layout: UpLayout, nodes: readonly NodeLayout[]): UpLayout => {
  const url = nodes[0] === undefined ? layout.url : `https://${nodes[0].httpAddress}`;
  return { ...layout, url, nodes: [...nodes] };
};

/** The value of DATABASE_URLS: the URL of each node, with commas between them. */
export const nodeUrlsOf = ({ nodes }: UpLayout): string =>
  nodes.map(({ httpAddress }) => `https://${httpAddress}`).join();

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
        url: `https://${node.httpAddress}`,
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
    server.listen({ host: bindHostOf(host), port }, () => server.close(() => resolve(undefined)));
  });
