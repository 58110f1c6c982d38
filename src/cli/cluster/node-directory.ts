// The layout of the directory that `stockade init` and `stockade join` create.
import { join } from 'node:path';

/** The authority and administrator files exist only on the first node. */
export interface NodeDirectory {
  readonly root: string;
  readonly config: string;
  readonly data: string;
  readonly certs: string;
  readonly log: string;
  readonly auth: string;
  readonly authority: string;
  readonly adminPassword: string;
  readonly adminCertificate: string;
  readonly adminKey: string;
}

/** The default of `--data`. */
export const defaultDirectory = './stockade';

export const nodeDirectory = (root: string): NodeDirectory => ({
  root,
  config: join(root, 'node.yaml'),
  data: join(root, 'data'),
  certs: join(root, 'certs'),
  log: join(root, 'node.log'),
  auth: join(root, 'auth.json'),
  authority: join(root, 'authority'),
  adminPassword: join(root, 'admin.password'),
  adminCertificate: join(root, 'admin.crt'),
  adminKey: join(root, 'admin.key'),
});
