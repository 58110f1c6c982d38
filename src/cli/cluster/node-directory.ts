// The layout of the directory that `stockade init` and `stockade join` create.
import { join, resolve } from 'node:path';
import { followLink, systemFiles } from '#io/file-system.ts';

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
