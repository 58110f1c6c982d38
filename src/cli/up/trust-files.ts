// Keeps the CA files that clients of a `stockade up` cluster use equal to those of its nodes.
import { dirname, join } from 'node:path';
import { publicFileMode, systemFiles } from '#base/io/file-system.ts';
import { replaceFiles } from '#base/io/write-file-atomically.ts';
import { nodeDirectory } from '#cli/cluster/node-directory.ts';
import { readPublicText } from '#config/data-directory/node-files.ts';
import { upLayout } from './layout.ts';

/** Copies the CA files of the node in `directory`. Does nothing unless `stockade up` created it. */
export const copyTrustFiles = (directory: string): void => {
  const { manifest, peerCa, httpsCa } = upLayout(dirname(directory), 0, 0);
  if (systemFiles.status(manifest) === undefined) return;
  for (const [name, path] of Object.entries({ 'peer-ca.crt': peerCa, 'client-ca.crt': httpsCa })) {
    const source = join(nodeDirectory(directory).certs, name);
    if (systemFiles.status(source) === undefined) continue;
    const text = readPublicText(source, systemFiles);
    // A cluster must start on a full disk, so nothing is written without need.
    if (systemFiles.status(path) !== undefined && readPublicText(path, systemFiles) === text)
      continue;
    replaceFiles([{ path, content: Buffer.from(text), mode: publicFileMode }], systemFiles);
  }
};
