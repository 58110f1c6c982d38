// Finds the node or cluster that a command acts on: its target. Every command takes the same
// options for it, and asks this module for the part that it needs, such as the data directory.
//
// Health checks run these functions often, so the configuration is parsed only where it is needed.

import { basename, dirname, join, resolve } from 'node:path';
import { Command, Option } from '@commander-js/extra-typings';
import { processEnvironment, targetVariable } from '#config/process-environment.ts';
import { CodedError } from '#errors.ts';
import { followLink, systemErrorCode, systemFiles } from '#io/file-system.ts';
import { type AdminClient, chooseLocalNode, withLocalNode } from './cluster/admin-client.ts';
import { nodeDirectory, resolveDataDirectory } from './cluster/node-directory.ts';

/** Where `init` and `join` create a node, and where `up` creates a cluster. */
export const defaultDirectories = { node: './stockade', up: './stockade-data' } as const;

/** Three spellings of one option. Before 1.3, each command had only one of them. */
export type TargetOptions = {
  readonly [Name in 'data' | 'config' | 'server']?: string | undefined;
};

/** Absolute paths, which need not exist. */
export interface Target {
  /** The directory that was named, or that of the named file. */
  readonly root: string;
  /** The node's directory, or for a cluster of `up` those of all its nodes. */
  readonly nodes: readonly [string, ...string[]];
  /** Has the auth file and the CA keys: `root`, or for a node of `up` its parent. */
  readonly shared: string;
  /** Set if the node's paths come from this file, rather than from the layout of its directory. */
  readonly configFile?: string;
}

/** A command that acts on an existing node. Only one that uses the HTTPS API takes a URL. */
export const targetCommand = (name: string, reach: 'local' | 'https' = 'local') => {
  const { node, up } = defaultDirectories;
  return new Command(name)
    .option(
      '--data <PATH>',
      `the node or cluster: its directory or node.yaml (default: $${targetVariable}, or what is in ${node} or ${up})`,
    )
    .option('--config <PATH>', 'the same as --data')
    .option(
      reach === 'https' ? '--server <URL>' : '--server <PATH>',
      `${reach === 'https' ? 'https://host:port, or ' : ''}the same as --data`,
      // Refused while parsing, or the --ca that comes with a URL would be reported instead.
      (text) => (reach === 'https' ? text : requirePath(text)),
    );
};

/** The `--data` of a command that creates its directory. */
export const newDirectoryOption = (kind: keyof typeof defaultDirectories, description: string) =>
  new Option('--data <DIR>', description).default(
    namedTarget({}) ?? defaultDirectories[kind],
    `$${targetVariable}, or ${defaultDirectories[kind]}`,
  );

export const isUrl = (text: string): boolean => /^https?:\/\//.test(text);

/** Returns `text`. @throws CodedError `usage` if it is a URL */
export const requirePath = (text: string): string => {
  if (!isUrl(text)) return text;
  throw new CodedError('usage', "this command works on the node's own machine, not through a URL", {
    hint: 'Run it there, with --data DIR. To see a cluster from elsewhere: stockade shell --server URL .nodes',
  });
};

/** The path or URL in the options, or else in the variable. @throws CodedError `usage` for two */
export const namedTarget = ({ data, config, server }: TargetOptions): string | undefined => {
  const [first, second] = new Set([data, config, server].filter((text) => text !== undefined));
  if (second !== undefined) {
    throw new CodedError('usage', '--data, --config and --server all name the node or cluster', {
      hint: 'Give only one of them.',
    });
  }
  return first ?? (processEnvironment()[targetVariable] || undefined);
};

/** @throws CodedError `usage` for a URL, or for options that disagree */
export const findTarget = (options: TargetOptions): Target => {
  const { node, up } = defaultDirectories;
  const named = namedTarget(options) ?? [node, up].find(holdsNode) ?? node;
  const path = resolve(requirePath(named));
  if (basename(path) === 'cluster.json') return targetIn(dirname(path));
  const isFile = !isDirectory(path) && (options.config !== undefined || isPresent(path));
  return isFile ? { ...targetIn(dirname(path)), configFile: path } : targetIn(path);
};

const targetIn = (path: string): Target => {
  const isDataDirectory = basename(path) === 'data' && !has(path, 'node.yaml');
  const isInNode = isDataDirectory && has(dirname(path), 'node.yaml');
  const root = followLink(isInNode ? dirname(path) : path);
  if (has(root, 'up.json')) {
    const others: string[] = [];
    for (let n = 2; has(root, `n${n}`); n++) others.push(join(root, `n${n}`));
    return { root, nodes: [join(root, 'n1'), ...others], shared: root };
  }
  const shared = has(dirname(root), 'up.json') ? dirname(root) : root;
  // As in /etc/stockade, where the configuration is apart from the data.
  const isApart = has(root, 'node.yaml') && !has(root, 'data') && !has(root, 'identity.json');
  return { root, nodes: [root], shared, ...(isApart && { configFile: join(root, 'node.yaml') }) };
};

/** A clone of the repository is also called `stockade`, so the name alone is not enough. */
const holdsNode = (directory: string): boolean =>
  ['node.yaml', 'data', 'identity.json', 'auth.json', 'authority', 'up.json'].some(
    // Another user's node must give an error, rather than send the command to another cluster.
    (name) => kindOf(join(directory, name)) !== 'missing',
  );

const kindOf = (path: string) => {
  try {
    return systemFiles.status(followLink(path))?.kind ?? 'missing';
  } catch (error) {
    return systemErrorCode(error) === 'ENOTDIR' ? 'missing' : 'inaccessible';
  }
};

const isDirectory = (path: string): boolean => kindOf(path) === 'directory';
const isPresent = (path: string): boolean => !['missing', 'inaccessible'].includes(kindOf(path));
const has = (directory: string, name: string): boolean => isPresent(join(directory, name));

/** The configuration file of the target, or of its first node. */
export const configFileOf = ({ configFile, nodes }: Target): string =>
  configFile ?? nodeDirectory(nodes[0]).config;

/** The data directory of each node of the target. @throws CodedError `config_invalid` */
export const dataDirectoriesOf = async (target: Target): Promise<readonly string[]> => {
  if (target.configFile === undefined) return target.nodes.map(resolveDataDirectory);
  const { readNodeConfig } = await import('./node-config.ts');
  return [readNodeConfig(target.configFile).node.data];
};

/** The data directory of the target. Of several nodes, one stands for all. */
export const dataDirectoryOf = async (target: Target): Promise<string> => {
  const directories = await dataDirectoriesOf(target);
  const chosen = await chooseLocalNode(directories.map((data) => ({ data })));
  return chosen?.data ?? resolveDataDirectory(target.nodes[0]);
};

/** Calls the target through its admin socket. @throws CodedError as `withLocalNode` */
export const withTargetNode = async <Value>(
  options: TargetOptions,
  call: (node: AdminClient['node']) => Promise<Value>,
): Promise<Value> => withLocalNode(await dataDirectoryOf(findTarget(options)), call);
