// The layout of the directory that `stockade init` and `stockade join` create.
import { join, resolve } from 'node:path';
import { followLink, systemErrorCode, systemFiles } from '#base/io/file-system.ts';

/** The authority and administrator files exist only on the first node. */
export type NodeDirectory = Readonly<ReturnType<typeof nodeDirectory>>;

export const nodeDirectory = (root: string) => ({
  root: followLink(root),
  config: join(root, 'node.yaml'),
  data: followLink(join(root, 'data')),
  certs: join(root, 'certs'),
  log: join(root, 'node.log'),
  auth: join(root, 'auth.json'),
  authority: join(root, 'authority'),
  adminPassword: join(root, 'admin.password'),
  adminCertificate: join(root, 'admin.crt'),
  adminKey: join(root, 'admin.key'),
});

/** What is at a path that may be a node's. Never throws. */
export const kindOf = (path: string) => {
  try {
    return systemFiles.status(followLink(path))?.kind ?? 'missing';
  } catch (error) {
    return systemErrorCode(error) === 'ENOTDIR' ? 'missing' : 'inaccessible';
  }
};

/** The data directory for `--data`, which is a node directory or the value of `node.data`. */
export const resolveDataDirectory = (path: string): string => {
  const { root, data } = nodeDirectory(resolve(path));
  try {
    // The module that has this name would make every health check load the JSON validator.
    return systemFiles.status(join(root, 'identity.json')) === undefined ? data : root;
  } catch {
    // The caller reports an inaccessible directory when it uses the path.
    return data;
  }
};

/** What a command acts on (target.ts), as absolute paths, which need not exist. */
export interface Target {
  /** The directory that was named, or that of the named file. */
  readonly root: string;
  /** The node's directory, or for a cluster of `up` those of all its nodes. */
  readonly nodes: readonly [string, ...string[]];
  /** Has the auth file and the CA keys: `root`, or for a node of `up` its parent. */
  readonly shared: string;
  /** Set if the node's paths come from this file, rather than from the layout of its directory. */
  readonly configFile?: string;
  /** No option or variable named it, so it is trusted less. See found-directory.ts. */
  readonly isFound?: true;
}

/** The configuration file of the target, or of its first node. */
export const configFileOf = ({ configFile, nodes }: Target): string =>
  configFile ?? nodeDirectory(nodes[0]).config;
