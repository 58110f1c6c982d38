// Reads a node's configuration for a command: its file, the environment and options.

import { dirname, resolve } from 'node:path';
import { type CommandUnknownOpts, Option } from '@commander-js/extra-typings';
import { readStoreFile } from '#backup/store/open-store.ts';
import { followLink, systemFiles } from '#base/io/file-system.ts';
import { fileValues, type NodeConfig, parseConfig } from '#config/config.ts';
import { readPublicText } from '#config/data-directory/node-files.ts';
import { processEnvironment } from '#config/process-environment.ts';
import { environmentNameOf, settings } from '#config/settings.ts';
import { configFileOf, type Target } from './cluster/node-directory.ts';
import { requireInside, requirePrivateDirectory, untrustedDirectory } from './found-directory.ts';

/** Adds an option for each setting, such as `--http.listen`. */
export const addSettingOptions = (command: CommandUnknownOpts): void => {
  for (const [key, { schema }] of settings) {
    const help = `${schema.description} (${environmentNameOf(key)})`;
    command.addOption(new Option(`--${key} <VALUE>`, help).helpGroup('Settings:'));
  }
};

/**
 * @param options the parsed options of a command; those with a dot in their name are settings
 * @throws CodedError `config_invalid`
 */
export const readNodeConfig = (
  path: string,
  options: object = {},
  nodesOnMachine = 1,
): NodeConfig =>
  parseConfig({
    flags: new Map(Object.entries(options).filter(([name]) => name.includes('.'))),
    environment: processEnvironment(),
    file: { path, text: readPublicText(path, systemFiles) },
    nodesOnMachine,
  });

/** `readNodeConfig` for a target, or its first node. @throws also as `requireHarmlessConfig` */
export const readTargetConfig = (
  target: Target,
  options: object = {},
  nodesOnMachine = 1,
): NodeConfig => {
  const path = configFileOf(target);
  if (target.isFound) requireHarmlessConfig(target.shared, path);
  return readNodeConfig(path, options, nodesOnMachine);
};

/** Whether a setting loads code or weakens security. The threat model lists the latter. */
const needsTrust = (key: string, text: string): boolean => {
  if (key === 'node.confinement') return text === 'insecure-off';
  const isOn = !['', 'false', '[]'].includes(text);
  const keys = [
    'db.extensions',
    'compat.plaintextPasswords',
    'compat.rqlite',
    'compat.statusCodes',
  ];
  return isOn && (keys.includes(key) || key.startsWith('insecure.'));
};

/**
 * Checks the configuration file of a directory that was not named. Options and variables are the
 * operator's own, and may set anything.
 *
 * @throws CodedError `safety_check` for an extension, a weakened setting, or a path out of `root`
 */
export const requireHarmlessConfig = (root: string, path: string): void => {
  const directory = dirname(path);
  const content = readPublicText(path, systemFiles);
  // The directory may have been empty or missing when it was found.
  requirePrivateDirectory(root);
  for (const [key, text] of fileValues(path, content)) {
    if (needsTrust(key, text)) throw untrustedDirectory(root, `sets ${key}`);
    // Only the setting of a path resolves its text, so this also finds those that are added later.
    const named = resolve(directory, text);
    if (settings.get(key)?.convert(text, { key, directory }) !== named) continue;
    requireInside(root, key, named);
    if (key.endsWith('.store')) requireHarmlessStore(root, named);
  }
};

const requireHarmlessStore = (root: string, path: string): void => {
  if (systemFiles.status(followLink(path))?.kind !== 'file') return;
  const store = readStoreFile(path, systemFiles);
  requireInside(root, 'identityFile', resolve(dirname(path), store.identityFile));
  if (store.type !== 's3') return;
  if (store.insecure) throw untrustedDirectory(root, 'has a store without TLS');
  if (store.accessKeyId === '')
    throw untrustedDirectory(root, "has a store that would get this account's AWS credentials");
};
