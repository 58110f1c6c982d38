// up.json, which marks the directory of `stockade up` and holds what was fixed at its creation.

import { join } from 'node:path';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { parseMessage } from '#base/json/schema.ts';
import { loopbackHosts, parseHost } from '#certs-tool/pki/host.ts';
import { listDirectory } from '#cli/admission/node-location.ts';
import { readPublicText } from '#config/data-directory/node-files.ts';
import type { UpOptions } from './options.ts';

const formatVersion = 1;

/** The content of up.json. */
const manifestFile = Type.Object({
  version: Type.Literal(formatVersion),
  nodes: Type.Number(),
  portBase: Type.Number(),
  // These are absent before 1.3.
  listen: Type.String({ default: '127.0.0.1' }),
  hosts: Type.Array(Type.String(), { default: loopbackHosts }),
  foreignKeys: Type.Boolean({ default: false }),
});

export type UpManifest = Omit<Type.Static<typeof manifestFile>, 'version'>;

export const formatManifest = (manifest: UpManifest): string =>
  `${JSON.stringify({ version: formatVersion, ...manifest }, null, 2)}\n`;

/** @throws CodedError `data_directory_foreign` for an invalid file or an unsupported version */
const parseManifest = (path: string, text: string): UpManifest => {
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

/** The cluster to resume, if any. Rejects unrelated directories and conflicting options. */
export const readManifest = (root: string, options: UpOptions): UpManifest | undefined => {
  const kind = systemFiles.status(root)?.kind ?? 'directory';
  if (kind !== 'directory') throw foreignDirectoryError(root, 'it is not a directory');
  const names = listDirectory(root, systemFiles);
  if (names.length === 0) return undefined;
  if (!names.includes('up.json'))
    throw foreignDirectoryError(root, 'it holds files that were not created by stockade up');
  const path = join(root, 'up.json');
  const manifest = parseManifest(path, readPublicText(path, systemFiles));
  const refuse = (option: string, fact: string): never => {
    throw new CodedError('config_invalid', `the cluster in ${root} ${fact}`, {
      hint: `Omit ${option} to resume it, or choose another directory with --data DIR.`,
    });
  };
  const { nodes, portBase, listen, hosts, foreignKeys } = { ...manifest, ...options };
  if (nodes !== manifest.nodes) refuse('--nodes', `has ${manifest.nodes} nodes`);
  if (portBase !== manifest.portBase) refuse('--port-base', `uses ports from ${manifest.portBase}`);
  if (listen !== manifest.listen) refuse('--listen', `listens on ${manifest.listen}`);
  if (hosts.some((host) => !manifest.hosts.includes(parseHost(host))))
    refuse('--hosts', `was created for ${manifest.hosts.join(', ')} only`);
  if (foreignKeys && !manifest.foreignKeys)
    refuse('--foreign-keys', 'was created without foreign keys');
  if (!foreignKeys && manifest.foreignKeys)
    refuse('--no-foreign-keys', 'was created with foreign keys');
  return manifest;
};

const foreignDirectoryError = (root: string, reason: string): CodedError =>
  new CodedError('data_directory_foreign', `${root} cannot be used: ${reason}`, {
    hint: 'Choose an empty or a new directory with --data DIR.',
  });
