// `stockade up --temporary`: a cluster on free ports, of which nothing remains.

import { join } from 'node:path';
import { inform, listenForStop } from '#base/command-line/process-io.ts';
import { readTextFile } from '#base/io/file-streams.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { upLayout } from './layout.ts';
import { memoryOptionFor, startNodes } from './nodes.ts';
import type { UpOptions } from './options.ts';
import { requireFreePorts, reservePorts } from './ports.ts';
import { openScratch } from './scratch.ts';

/** Nothing needs to be saved, but a node that stops by itself also waits for its children. */
const stopGraceMs = 5000;
const logBytesMax = 64 * 1024 * 1024;
const logLinesShown = 10;

/** Runs until the command in `words` has ended or, without one, until Ctrl-C. */
export const runTemporaryCluster = async (
  options: UpOptions,
  words: readonly string[],
): Promise<void> => {
  const { nodes: count = 1, listen, hosts, foreignKeys, load } = options;
  const memoryOption = memoryOptionFor(count, options.memoryBytes);
  const portBase = options.portBase ?? (await reservePorts(count));
  const stop = listenForStop();
  await using scratch = openScratch();
  const root = join(scratch.directory, 'up');
  const paths = upLayout(root, count, portBase, listen);
  // The nodes start before their directories exist.
  const layout = {
    ...paths,
    nodes: paths.nodes.map((node) => ({
      ...node,
      log: join(scratch.directory, `${node.name}.log`),
    })),
  };
  await requireFreePorts(layout);
  const failedLogs = new Set<string>();
  const nodes = startNodes(layout, options.restart, [memoryOption, '--await-config'], {
    onStarted: ({ name }, pid) => scratch.adopt(name, pid),
    onExited: ({ name, log }) => {
      scratch.release(name);
      failedLogs.add(log);
    },
  });
  try {
    const { prepareDirectory } = await import('./prepare.ts');
    const progress = (): void => undefined;
    prepareDirectory({
      root,
      count,
      portBase,
      listen,
      hosts,
      foreignKeys,
      // The password has 144 random bits, so a slower hash would protect nothing.
      hashCost: bcryptCostMin,
      files: systemFiles,
      random: cryptoRandom,
      progress,
    });
    const { serve } = await import('./serve.ts');
    await serve({
      kind: 'temporary',
      layout,
      nodes,
      load,
      awaitsBackup: false,
      words,
      stop,
      progress,
    });
  } finally {
    // The logs are about to be deleted.
    for (const log of failedLogs) await showEndOf(log);
    await Promise.all(nodes.map((node) => node.stop('SIGINT', stopGraceMs)));
    for (const { name } of layout.nodes) scratch.release(name);
  }
};

const showEndOf = async (log: string): Promise<void> => {
  const text = await readTextFile(log, logBytesMax).catch(String);
  inform(`The end of ${log}:\n${text.trimEnd().split('\n').slice(-logLinesShown).join('\n')}`);
};
