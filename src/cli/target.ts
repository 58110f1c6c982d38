// Finds the node or cluster that a command acts on: its target. Every command takes the same
// options for it, and asks this module for the part that it needs, such as the data directory.
//
// Health checks run these functions often, so the configuration is parsed only where it is needed.

import { basename, dirname, join, resolve } from 'node:path';
import { Command, type CommandUnknownOpts, Option } from '@commander-js/extra-typings';
import { CodedError } from '#base/errors.ts';
import { followLink } from '#base/io/file-system.ts';
import { processEnvironment, targetVariable } from '#config/process-environment.ts';
import { type AdminClient, chooseLocalNode, withLocalNode } from './cluster/admin-client.ts';
import {
  kindOf,
  nodeDirectory,
  resolveDataDirectory,
  type Target,
} from './cluster/node-directory.ts';
import { requirePrivateDirectory } from './found-directory.ts';

/** Where `init` and `join` create a node, and where `up` creates a cluster. */
export const defaultDirectories = { node: './stockade', up: './stockade-data' } as const;

/** Three spellings of one option. */
export type TargetOptions = {
  readonly [Name in 'data' | 'config' | 'server']?: string | undefined;
};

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

/** @throws CodedError `usage` for a URL or for options that disagree, or as `foundTarget` */
export const findTarget = (options: TargetOptions): Target => {
  const { node, up } = defaultDirectories;
  const named = namedTarget(options);
  if (named === undefined) return foundTarget([node, up].find(holdsNode) ?? node);
  const path = resolve(requirePath(named));
  if (basename(path) === 'cluster.json') return targetIn(dirname(path));
  const isFile = !isDirectory(path) && (options.config !== undefined || isPresent(path));
  return isFile ? { ...targetIn(dirname(path)), configFile: path } : targetIn(path);
};

/** The target in a default directory. @throws CodedError `safety_check` unless that is private */
export const foundTarget = (directory: string): Target => {
  const path = resolve(directory);
  const target = targetIn(path);
  if (holdsNode(path) || has(path, 'cluster.json')) requirePrivateDirectory(path);
  if (target.shared !== target.root) requirePrivateDirectory(target.shared);
  return { ...target, isFound: true };
};

/** For a command with `newDirectoryOption`: whether neither that nor the variable was given. */
export const usesDefaultDirectory = (command: CommandUnknownOpts): boolean =>
  command.getOptionValueSource('data') === 'default' && namedTarget({}) === undefined;

/**
 * For a command with `newDirectoryOption` that goes on with what is in its directory.
 * @throws CodedError `safety_check` if that was not named, and cannot be trusted
 */
export const checkResumedDirectory = async (
  command: CommandUnknownOpts,
  directory: string,
): Promise<void> => {
  if (!usesDefaultDirectory(command)) return;
  const target = foundTarget(directory);
  const { requireHarmlessConfig } = await import('./node-config.ts');
  for (const { config } of target.nodes.map(nodeDirectory))
    if (isPresent(config)) requireHarmlessConfig(target.shared, config);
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

const isDirectory = (path: string): boolean => kindOf(path) === 'directory';
const isPresent = (path: string): boolean => !['missing', 'inaccessible'].includes(kindOf(path));
const has = (directory: string, name: string): boolean => isPresent(join(directory, name));

/** The data directory of each node of the target. @throws CodedError `config_invalid` */
export const dataDirectoriesOf = async (target: Target): Promise<readonly string[]> => {
  if (target.configFile === undefined) return target.nodes.map(resolveDataDirectory);
  const { readTargetConfig } = await import('./node-config.ts');
  return [readTargetConfig(target).node.data];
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
