// The files and the process of `stockade up`, which runs all nodes of a cluster.
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { upLayout } from '#cli/up/layout.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { RunningCommand } from './command.ts';
import { newDirectory } from './files.ts';
import { freePortBase } from './ports.ts';

/** Where a cluster is. Node i (from 0) has the directory `n<i+1>`. */
export interface Place {
  readonly directory: string;
  readonly portBase: number;
  readonly nodeCount: number;
}

/** The fields of cluster.json that tests use. */
export interface ClusterFile {
  readonly ca: string;
  readonly peerCa: string;
  readonly authority: string;
  readonly admin: {
    readonly user: string;
    readonly passwordFile: string;
    readonly certificate: string;
    readonly key: string;
  };
  readonly auth: string;
  readonly nodes: readonly {
    readonly name: string;
    readonly url: string;
    readonly peer: string;
    readonly pid: number;
    readonly data: string;
    readonly config: string;
  }[];
}

export const readClusterFile = (directory: string): ClusterFile =>
  JSON.parse(readFileSync(join(directory, 'cluster.json'), 'utf8')) as ClusterFile;

/**
 * Prepares a directory like `stockade up`, with the lowest bcrypt cost to keep logins fast, and
 * with `settings` (YAML) appended to the configuration of each node.
 */
export const prepareUp = async (count: number, settings = '', parent?: string): Promise<Place> => {
  const root = newDirectory(parent);
  const portBase = await freePortBase(count);
  const effects = { files: systemFiles, random: cryptoRandom, progress: () => undefined };
  prepareDirectory({ root, count, portBase, hashCost: bcryptCostMin, ...effects });
  for (const { config } of upLayout(root, count, portBase).nodes) appendFileSync(config, settings);
  return { directory: root, portBase, nodeCount: count };
};

/** Starts `stockade up`, and waits until all nodes are ready. */
export const runUp = async (
  directory: string,
  options: readonly string[],
  program?: string,
): Promise<RunningCommand> => {
  const launch = { program, runtimeOptions: [], environment: process.env };
  const up = new RunningCommand(['up', '--data', directory, ...options], launch);
  await up.waitForOutput(/Ctrl-C stops everything/).catch((error: unknown) => {
    // This also stops its nodes, which would slow down later tests.
    up.kill('SIGKILL');
    throw error;
  });
  return up;
};
