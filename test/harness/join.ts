// Forms a cluster with `init`, `admit` and `join`, as in production.
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import type { TestContext } from 'node:test';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import { Cluster, type ClusterOptions, readLogin } from './cluster.ts';
import { RunningCommand } from './command.ts';
import { newDirectory } from './files.ts';
import type { ClusterNode } from './node.ts';
import { freePortBase } from './ports.ts';
import { eventually } from './wait.ts';

/** A cluster whose administrator and CA are those that `init` creates on its first node. */
export const emptyClusterAt = (options: ClusterOptions): Cluster => {
  const cluster: Cluster = new Cluster({
    ...options,
    loginAt: () => {
      const first = cluster.node(0);
      return readLogin(first.pathOf('certs/client-ca.crt'), first.pathOf('admin.password'));
    },
  });
  return cluster;
};

/** An empty directory, and ports for six nodes. */
export const prepareEmptyCluster = async ({ keepsAlive = false } = {}): Promise<Cluster> => {
  const directory = newDirectory();
  mkdirSync(directory, { mode: 0o700 });
  return emptyClusterAt({ directory, portBase: await freePortBase(6), nodeCount: 6, keepsAlive });
};

const startInit = (node: ClusterNode, options: readonly string[]): RunningCommand => {
  const place = ['--data', node.directory, '--advertise', node.host, ...node.portOptions];
  return node.command(['init', '--name', node.name, ...place, '--no-backups', ...options]);
};

/** Gives the administrator the lowest bcrypt cost. Call it between `init` and the first start. */
export const makeLoginsFast = (first: ClusterNode): void => {
  const path = first.pathOf('auth.json');
  const [admin] = JSON.parse(readFileSync(path, 'utf8')) as readonly object[];
  const password = readFileSync(first.pathOf('admin.password'), 'utf8').trim();
  const hash = hashPassword(password, bcryptCostMin);
  writeFileSync(path, JSON.stringify([{ ...admin, password: hash }]));
};

/** Prepares the first node, with fast logins. Does not start it. */
export const initFirst = async (cluster: Cluster): Promise<ClusterNode> => {
  const first = cluster.node(0);
  await startInit(first, []).expectExit();
  makeLoginsFast(first);
  return first;
};

/** Prepares the first node, and runs it with these options. */
export const runFirst = async (cluster: Cluster, ...settings: readonly string[]) =>
  (await initFirst(cluster)).serve(...settings);

/** Starts the first node with `init --admit`. Returns the tokens of `names` in order. */
export const initAndAdmit = (
  cluster: Cluster,
  names: readonly string[],
  options: readonly string[] = [],
): Promise<readonly string[]> =>
  waitForTokens(startInit(cluster.node(0), ['--admit', names.join(), ...options]), names.length);

/** Opens grants on node `from`. Returns the running command and its tokens. */
export const startAdmit = async (
  cluster: Cluster,
  from: number,
  names: readonly string[],
  options: readonly string[] = [],
  input?: string,
): Promise<{ readonly run: RunningCommand; readonly tokens: readonly string[] }> => {
  const node = cluster.node(from);
  const place = ['--data', node.directory, '--authority', cluster.node(0).pathOf('authority')];
  const run = node.command(['admit', ...names, ...place, ...options], { input });
  return { run, tokens: await waitForTokens(run, names.length) };
};

/** Waits for a command to print its join lines, and returns their tokens. */
const waitForTokens = async (run: RunningCommand, count: number): Promise<readonly string[]> => {
  await run.waitForOutput(/waiting for /);
  // That message is on standard error, which may be read before standard output.
  await run.waitForOutput(new RegExp(`(?:^stockade join STK1-[^\\n]+\\n){${count}}`, 'm'));
  const lines = run.stdout.match(/^stockade join STK1-[^\n]+$/gm) ?? [];
  assert.equal(lines.length, count, run.stdout);
  return lines.map((line) => line.slice('stockade join '.length));
};

/** Joins with a token on standard input. Without --no-start, the command also runs the node. */
export const startJoin = (
  node: ClusterNode,
  token: string,
  options: readonly string[] = [],
  directory = node.directory,
): RunningCommand =>
  node.command(['join', '-', ...options, '--data', directory, ...node.portOptions], {
    input: `${token}\n`,
  });

/** Joins as node `nodeIndex`, runs it with these options, and waits until it is a voter. */
export const runVoter = async (
  cluster: Cluster,
  nodeIndex: number,
  token: string,
  ...settings: readonly string[]
): Promise<RunningCommand> => {
  const node = cluster.node(nodeIndex);
  await startJoin(node, token, ['--no-start']).expectExit();
  const run = await node.serve(...settings);
  await eventually('the node is a voter', async () => {
    const { nodes } = (await cluster.status(nodeIndex)).store;
    return nodes.some(({ id, suffrage }) => id === node.name && suffrage === 'voter');
  });
  return run;
};

/** Forms three voters that run with these options. */
export const runThree = async (cluster: Cluster, ...settings: readonly string[]) => {
  const first = await runFirst(cluster, ...settings);
  const { tokens } = await startAdmit(cluster, 0, ['n2', 'n3']);
  const others = tokens.map((token, at) => runVoter(cluster, at + 1, token, ...settings));
  return [first, ...(await Promise.all(others))];
};

/** Admits a node to the `stockade up` cluster in `directory`, and lets it join with its `data`. */
export const admitAndJoin = async (
  t: TestContext,
  name: string,
  directory: string,
  data: string,
) => {
  const admitting = new RunningCommand(['admit', name, '--data', directory]);
  t.after(() => admitting.stop());
  const line = new RegExp(`^stockade join (STK1-${name}-\\S+)$`, 'm');
  const [, token = ''] = await admitting.waitForOutput(line);
  const port = await freePortBase(1);
  const ports = ['--http-port', String(port), '--peer-port', String(port + 1)];
  const joining = new RunningCommand(['join', '-', '--data', data, ...ports], {
    input: `${token}\n`,
  });
  t.after(() => joining.stop());
  return { admitting, joining, port };
};

/** Opens the join port of a node that `stockade up` runs. Stop the command when done. */
export const openJoinPort = async (
  { file }: Cluster,
  at: number,
  name = 'r1',
): Promise<RunningCommand> => {
  const data = file.nodes[at]?.data ?? '';
  const options = ['--data', data, '--authority', file.authority, '--read-replica'];
  const admit = new RunningCommand(['admit', name, '--ttl=60m', ...options]);
  await admit.waitForOutput(/STK1-/);
  return admit;
};
