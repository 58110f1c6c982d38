// Starts the clusters that the benchmark compares. Both use TLS and passwords.
import assert from 'node:assert/strict';
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { Agent } from 'node:https';
import { join } from 'node:path';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { upLayout } from '#cli/up/layout.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { type ClusterFile, eventually, freePortBase } from '#test/e2e/support/cluster.ts';
import { runtimeOf } from '#test/e2e/support/old-release.ts';
import { sendRequest } from '#test/e2e/support/request.ts';
import { killPid } from '#test/e2e/support/run-node.ts';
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
  /** Waits for the followers, whose work would slow the next measurement. Not for rqlite. */
  readonly settle: () => Promise<unknown>;
}

/** All started servers, for the caller to stop. */
export const servers: ChildProcess[] = [];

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
 * @param archive whether to archive the writes, which rqlite cannot, and to keep running drills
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
  const { file } = await startUp(program, directory, [
    `--port-base=${portBase}`,
    `--nodes=${count}`,
    ...upOptions,
    ...(archive === 'off' && canArchive ? ['--no-archive'] : []),
  ]);
  return prepareStockade(portBase, file);
};

/** Starts three nodes without an archive, after `edit` has changed each one's configuration. */
export const startEdited = async (
  program: string,
  directory: string,
  edit: (config: string) => string,
): Promise<BenchCluster> => {
  const portBase = await freePortBase(3);
  const options = [`--port-base=${portBase}`, '--nodes=3', '--no-archive'];
  // The program writes its own files, because an older one may not understand those of this tree.
  const first = await startUp(program, directory, options);
  await killPid(first.pid, 'SIGTERM');
  for (const { config } of first.file.nodes)
    writeFileSync(config, edit(readFileSync(config, 'utf8')));
  const { file } = await startUp(program, directory, options);
  return prepareStockade(portBase, file);
};

const startUp = async (program: string, directory: string, options: readonly string[]) => {
  const path = join(directory, 'cluster.json');
  rmSync(path, { force: true });
  const pid = startServer(runtimeOf(program), [program, 'up', '--data', directory, ...options]);
  await eventually('Stockade has started', () => Promise.resolve(existsSync(path)));
  const file: ClusterFile = JSON.parse(readFileSync(path, 'utf8'));
  return { pid, file };
};

const prepareStockade = (portBase: number, { ca, admin, nodes }: ClusterFile) => {
  const password = readFileSync(admin.passwordFile, 'utf8').trim();
  const pids = nodes.map(({ pid }) => pid);
  return prepare(portBase, ca, password, pids);
};

export const startRqlite = async (program: string, directory: string): Promise<BenchCluster> => {
  const portBase = await freePortBase(3);
  const password = crypto.randomUUID();
  const certificate = join(directory, 'node.crt');
  const key = join(directory, 'node.key');
  const auth = join(directory, 'auth.json');
  mkdirSync(directory);
  writeFileSync(auth, JSON.stringify([{ username: 'admin', password, perms: ['all'] }]));
  const request =
    'req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=rqlite -addext subjectAltName=IP:127.0.0.1';
  execFileSync('openssl', [...request.split(' '), '-keyout', key, '-out', certificate], {
    stdio: 'ignore',
  });
  const ports = [portBase, portBase + 10, portBase + 20];
  const pids = ports.map((port) =>
    startServer(program, [
      `-http-addr=127.0.0.1:${port}`,
      `-raft-addr=127.0.0.1:${port + 1}`,
      `-http-cert=${certificate}`,
      `-http-key=${key}`,
      `-node-cert=${certificate}`,
      `-node-key=${key}`,
      `-node-ca-cert=${certificate}`,
      '-node-verify-client',
      '-node-verify-server-name=127.0.0.1',
      `-auth=${auth}`,
      '-join-as=admin',
      '-bootstrap-expect=3',
      `-join=${ports.map((other) => `127.0.0.1:${other + 1}`).join()}`,
      join(directory, `${port}`),
    ]),
  );
  return prepare(portBase, certificate, password, pids);
};
