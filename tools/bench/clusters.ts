// Clusters with TLS, passwords and the tables of the workloads.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { upLayout } from '#cli/up/layout.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { sendRequest } from '#test/harness/request.ts';
import type { Place } from '#test/harness/up.ts';
import { eventually } from '#test/harness/wait.ts';
import { rows, tablesOf } from './workloads.ts';

export interface BenchCluster {
  /** The API port of the leader. */
  readonly port: number;
  readonly followerPort: number;
  /** That of the first node. */
  readonly portBase: number;
  /** That of the node which leads now. */
  readonly leaderPort: () => Promise<number>;
  /** The password of the user `admin`. */
  readonly password: string;
  readonly pids: readonly number[];
  /** Sends a request to the leader, and returns the response. @throws AssertionError */
  readonly post: (path: string, body?: string | Buffer, contentType?: string) => Promise<string>;
  /** @throws AssertionError if a statement fails */
  readonly execute: (statements: readonly unknown[], path?: string) => Promise<void>;
  /** Returns the leader's response. */
  readonly get: (path: string) => Promise<string>;
  /** Waits for the followers, whose work would slow the next measurement. */
  readonly settle: () => Promise<unknown>;
}

/** The other programs that were started, such as clients and HAProxy. */
export const servers: ChildProcess[] = [];
const clusters: Cluster[] = [];

/** Stops those, and all clusters. */
export const stopServers = (): Promise<unknown> =>
  Promise.all([
    ...servers.map((server) => killAndWait(server, 'SIGTERM')),
    ...clusters.map((cluster) => cluster.stop()),
  ]);

/** Returns the ID of the process. */
export const startServer = (command: string, args: readonly string[]): number => {
  const server = spawn(command, args, { stdio: 'ignore' });
  servers.push(server);
  return server.pid ?? assert.fail(`${command} cannot be started`);
};

/** Waits for a leader and fills the database. */
const prepare = async (
  portBase: number,
  ca: string,
  password: string,
  pids: readonly number[],
): Promise<BenchCluster> => {
  const agent = new Agent({ ca: readFileSync(ca), keepAlive: true, timeout: 4000 });
  const user = { name: 'admin', password };
  const leaderPort = () =>
    eventually('a leader is elected', async () => {
      const response = await sendRequest(agent, portBase, '/leader', { user }).catch(
        () => undefined,
      );
      return Number(/"api_addr":\s*"[^"]*:(\d+)"/.exec(response?.text ?? '')?.[1]) || undefined;
    });
  const port = await leaderPort();
  const post: BenchCluster['post'] = async (path, body = '', type = 'application/json') => {
    const headers = { 'content-type': type };
    const { status, text } = await sendRequest(agent, port, path, {
      user,
      body,
      headers,
      timeoutMs: 600_000,
    });
    assert.ok(status === 200 && !text.includes('"error"'), text);
    return text;
  };
  const execute = async (statements: readonly unknown[], path = '/db/execute'): Promise<void> => {
    await post(path, JSON.stringify(statements));
  };
  const settle = () =>
    eventually('all nodes have applied every entry', async () => {
      const { text } = await sendRequest(agent, port, '/nodes?lag', { user });
      return text.match(/"lag_entries":0\b/g)?.length === pids.length;
    });
  await execute(tablesOf(rows));
  const get = async (path: string) => (await sendRequest(agent, port, path, { user })).text;
  const followerPort = port === portBase ? portBase + 10 : portBase;
  return { port, followerPort, portBase, leaderPort, password, pids, post, get, execute, settle };
};

/**
 * @param program the bundled main program of `stockade`
 * @param archive whether to archive the writes, and to keep running drills
 */
export const startStockade = async (
  program: string,
  directory: string,
  count: number,
  archive: 'off' | 'on' | 'drilled' = 'off',
  upOptions: readonly string[] = [],
): Promise<BenchCluster> => {
  const portBase = await freePortBase(count);
  if (archive === 'drilled') {
    const effects = { files: systemFiles, random: cryptoRandom, progress: () => undefined };
    prepareDirectory({ root: directory, count, portBase, archives: true, ...effects });
    // Each file ends with the section backup.auto.
    for (const { config } of upLayout(directory, count, portBase).nodes) {
      appendFileSync(config, '    drillInterval: 1s\n');
    }
  }
  // Early commits have no archive.
  const canArchive = readFileSync(program, 'utf8').includes('--no-archive');
  const options = [...upOptions, ...(archive === 'off' && canArchive ? ['--no-archive'] : [])];
  return prepareStockade(
    await startUp(program, { directory, portBase, nodeCount: count }, options),
  );
};

/** Starts three nodes without an archive, after `edit` has changed each one's configuration. */
export const startEdited = async (
  program: string,
  directory: string,
  edit: (config: string) => string,
): Promise<BenchCluster> => {
  const place = { directory, portBase: await freePortBase(3), nodeCount: 3 };
  // The program writes its own files, because an older one may not understand those of this tree.
  const first = await startUp(program, place, ['--no-archive']);
  await first.stop();
  for (const { config } of first.indexes.map((at) => first.node(at)))
    writeFileSync(config, edit(readFileSync(config, 'utf8')));
  return prepareStockade(await startUp(program, place, ['--no-archive']));
};

const startUp = async (program: string, place: Place, options: readonly string[]) => {
  const { directory, portBase, nodeCount } = place;
  const all = [`--port-base=${portBase}`, `--nodes=${nodeCount}`, ...options];
  const cluster = await Cluster.resume(directory, portBase, nodeCount, all, program);
  clusters.push(cluster);
  return cluster;
};

const prepareStockade = ({ portBase, password, file }: Cluster) => {
  const pids = file.nodes.map(({ pid }) => pid);
  return prepare(portBase, file.ca, password, pids);
};
