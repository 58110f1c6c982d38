// Starts real nodes in the configurations of the recordings (configurations.json). As there, the
// first node is the initial leader.

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { hashPassword } from '#security/auth/hash-password.ts';
import { Cluster, keysOff } from '#test/harness/cluster.ts';
import { prepareEmptyCluster, runFirst, startAdmit, startJoin } from '#test/harness/join.ts';
import type { HttpResponse, RequestOptions } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';

export interface RecordedServer {
  readonly nodes: number;
  readonly portOf: (at: number) => number;
  /** Sends as the administrator by default. An undefined user sends no credentials. */
  readonly send: (at: number, path: string, options: RequestOptions) => Promise<HttpResponse>;
  /** Transfers leadership to a node unless it is already the leader. */
  readonly transferLeadership: (at: number) => Promise<void>;
  /** Undoes a scenario, unless it has removed a member. */
  readonly reset: () => Promise<void>;
  readonly remove: () => Promise<void>;
}

type Send = RecordedServer['send'];

interface RecordedUser {
  readonly username: string;
  readonly password?: string;
  readonly perms: readonly string[];
}

const configurations = JSON.parse(
  readFileSync(join(import.meta.dirname, 'configurations.json'), 'utf8'),
) as Readonly<Record<string, { readonly authFile?: readonly RecordedUser[] }>>;

/** The recorded users of a configuration; undefined if it had no authentication. */
export const usersOf = (configuration: string): readonly RecordedUser[] | undefined =>
  configurations[configuration]?.authFile;

/** The configuration whose nodes serve this one. Additional users change nothing for the others. */
export const serverConfigurationOf = (configuration: string): string =>
  configuration === 'cluster3' ? 'cluster3-auth' : configuration;

/** Starts the nodes of a configuration. Of its users, only those named are created. */
export const startRecorded = (
  configuration: string,
  userNames: ReadonlySet<string | undefined>,
): Promise<RecordedServer> => {
  const users = usersOf(configuration)?.filter(({ username }) => userNames.has(username));
  switch (configuration) {
    case 'single':
      return startCluster(1, users);
    case 'cluster3-auth':
      return startCluster(3, users);
    case 'replica':
      return startWithReplica();
    case 'no-leader':
      return startWithoutQuorum();
    default:
      throw new Error(`no such configuration: ${configuration}`);
  }
};

const likeRqlite = `${keysOff}compat: { rqlite: true }\n`;

const startCluster = async (
  nodes: number,
  users: readonly RecordedUser[] | undefined,
): Promise<RecordedServer> => {
  // The recordings depend on which node is the leader.
  const cluster = await (nodes === 3
    ? Cluster.startSteady([], likeRqlite)
    : Cluster.startWith(likeRqlite, [], nodes));
  if (users !== undefined) await addUsers(cluster, users);
  const send: Send = (at, path, options) => cluster.request(at, path, options);
  await transferLeadership(send, 0);
  return {
    nodes,
    portOf: (at) => cluster.portBase + 10 * at,
    send,
    transferLeadership: (at) => transferLeadership(send, at),
    reset: async () => {
      await transferLeadership(send, 0);
      await cluster.execute(0, ['DROP TABLE IF EXISTS t', 'DROP TABLE IF EXISTS loaded']);
      for (let at = 0; at < nodes; at++) {
        assert.deepEqual(await cluster.queryReplica(at, tableNames), []);
      }
    },
    remove: () => cluster.remove(),
  };
};

const tableNames = "SELECT name FROM sqlite_schema WHERE name NOT GLOB '_stockade*'";

/** Checks only that node, because others may have been removed. */
const transferLeadership = async (send: Send, target: number): Promise<void> => {
  await eventually(`node ${target} is the leader`, async () => {
    const { json } = await send(target, '/status?key=store.leader.node_id', {});
    if (typeof json !== 'string' || json === '') return false;
    if (json === `n${target + 1}`) return true;
    const body = JSON.stringify({ id: `n${target + 1}` });
    await send(Number(json.slice(1)) - 1, '/leader?wait', { body });
    return false;
  });
};

const addUsers = async (cluster: Cluster, users: readonly RecordedUser[]): Promise<void> => {
  const file = JSON.parse(readFileSync(cluster.file.auth, 'utf8')) as unknown[];
  for (const { username, password = '', perms } of users) {
    file.push({ username, password: hashPassword(password, 10), perms });
  }
  writeFileSync(cluster.file.auth, JSON.stringify(file));
  for (const { pid } of cluster.file.nodes) process.kill(pid, 'SIGHUP');
  const { username: name = '', password = '' } = users[0] ?? {};
  for (const at of [0, 1, 2]) {
    await eventually(`node ${at} has loaded the users`, async () => {
      const { status } = await cluster.request(at, '/whoami', { user: { name, password } });
      return status === 200;
    });
  }
};

const startWithReplica = async (): Promise<RecordedServer> => {
  // The recordings were made on connections that stay open.
  const cluster = await prepareEmptyCluster({ keepsAlive: true });
  await runFirst(cluster, '--cluster.replicaWrites=true');
  const { tokens } = await startAdmit(cluster, 0, ['n2'], ['--read-replica']);
  await startJoin(cluster.node(1), tokens[0] ?? '').waitForOutput(/^n2 is a member/m);
  const send: Send = (at, path, options) => cluster.request(at, path, options);
  return {
    nodes: 2,
    portOf: (at) => cluster.node(at).port,
    send,
    transferLeadership: (at) => transferLeadership(send, at),
    reset: () => Promise.reject(new Error('this cluster serves one scenario')),
    remove: () => cluster.remove(),
  };
};

/** One member of three, whose peers never come. */
const startWithoutQuorum = async (): Promise<RecordedServer> => {
  const cluster = await Cluster.withoutNodes(3, likeRqlite);
  cluster.node(0).start();
  await eventually('the node is serving', async () => {
    return (await cluster.request(0, '/readyz?noleader').catch(() => undefined))?.status === 200;
  });
  return {
    nodes: 1,
    portOf: (at) => cluster.portBase + 10 * at,
    send: (at, path, options) => cluster.request(at, path, options),
    transferLeadership: () =>
      Promise.reject(new Error('a node without a quorum cannot become the leader')),
    // Nothing can be written.
    reset: () => Promise.resolve(),
    remove: () => cluster.remove(),
  };
};
