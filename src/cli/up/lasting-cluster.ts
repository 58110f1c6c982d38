// `stockade up` with a directory that stays. The first run creates it, and later runs resume it.

import { join, resolve } from 'node:path';
import { listenForStop, report } from '#base/command-line/process-io.ts';
import { followLink, removeAll, systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { isNodeRunning } from '#cli/cluster/admin-client.ts';
import { requirePrivateDirectory } from '#cli/found-directory.ts';
import { requireHarmlessConfig } from '#cli/node-config.ts';
import { foundTarget, requirePath } from '#cli/target.ts';
import { runApplication } from './application.ts';
import { type NodeLayout, type UpLayout, upLayout, withNodes } from './layout.ts';
import { readManifest } from './manifest.ts';
import { memoryOptionFor, startNodes } from './nodes.ts';
import { nodesDefault, portBaseDefault, type UpOptions } from './options.ts';
import { requireFreePorts } from './ports.ts';
import { prepareDirectory } from './prepare.ts';
import { serve } from './serve.ts';
import { copyTrustFiles } from './trust-files.ts';

const stopGraceMs = 15_000;

const progress = (message: string): void => report(`${message} ...`);

/**
 * Runs until the command in `words` has ended or, without one, until Ctrl-C.
 * @param isFound no option or variable named the directory
 */
export const runLastingCluster = async (
  options: UpOptions,
  words: readonly string[],
  isFound: boolean,
): Promise<void> => {
  const path = resolve(requirePath(options.data));
  const root = isFound ? foundTarget(path).root : followLink(path);
  const manifest = readManifest(root, options);
  const isNew = manifest === undefined;
  const { nodes: count = nodesDefault, portBase = portBaseDefault, listen } = manifest ?? options;
  const layout = upLayout(root, count, portBase, listen);
  if (!isNew && isFound) requireHarmlessCluster(layout);
  if (!isNew && options.load !== undefined)
    report(`${options.load} is not loaded, because the cluster exists; see stockade restore`);
  const serving = words.length > 0 ? await servingNodes(layout) : [];
  if (serving.length > 0) {
    process.exitCode = await runApplication(words, withNodes(layout, serving));
    return;
  }
  const memoryOption = memoryOptionFor(count, options.memoryBytes);
  await requireFreePorts(layout);
  if (isNew) {
    prepareDirectory({
      root,
      count,
      portBase,
      listen,
      hosts: options.hosts,
      foreignKeys: options.foreignKeys,
      archives: options.archive,
      files: systemFiles,
      random: cryptoRandom,
      progress,
    });
  }
  copyTrustFiles(join(root, 'n1'));
  const stop = listenForStop();
  const nodes = startNodes(layout, options.restart, [memoryOption]);
  try {
    progress(`starting ${count === 1 ? 'the node' : `${count} nodes`}`);
    await serve({
      kind: isNew ? 'new' : 'resumed',
      layout,
      nodes,
      load: isNew ? options.load : undefined,
      awaitsBackup: isNew && options.archive,
      words,
      stop,
      progress,
    });
  } finally {
    progress('stopping');
    removeAll(layout.clusterFile, systemFiles);
    await Promise.all(nodes.map((node) => node.stop('SIGINT', stopGraceMs)));
  }
  report('stopped; the same command resumes this cluster');
};

/** The nodes are told their files by name, and so will trust them. */
const requireHarmlessCluster = ({ root, nodes }: UpLayout): void => {
  requirePrivateDirectory(root);
  for (const { config } of nodes)
    if (systemFiles.status(config) !== undefined) requireHarmlessConfig(root, config);
};

/** The nodes that another `up` runs. One that was killed has left its cluster.json. */
const servingNodes = async ({ clusterFile, nodes }: UpLayout): Promise<readonly NodeLayout[]> => {
  if (systemFiles.status(clusterFile) === undefined) return [];
  const running = await Promise.all(nodes.map(({ data }) => isNodeRunning(data)));
  return nodes.filter((_, at) => running[at]);
};
