// A node with default settings, and every way in which an application can run SQL on it.
import type { TestContext } from 'node:test';
import { newUser, setUsers, type TestUser } from '#test/e2e/support/token-users.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { commandWays } from './command-ways.ts';
import { dbWays } from './db-ways.ts';
import { Entrance } from './entrance.ts';
import { javascriptWays } from './javascript-ways.ts';
import { libsqlWays } from './libsql-ways.ts';
import { startPythonWays } from './python-ways.ts';

/** Starts the node and Python, for as long as the test runs. */
export const startWays = async (t: TestContext) => {
  const pythonWays = await startPythonWays(t);
  const cluster = await Cluster.startWith('compat: { plaintextPasswords: true }\n', [], 1);
  const enter = ({ bearer }: TestUser, parameter?: string): Entrance => {
    const token = bearer.replace('Bearer ', '');
    return new Entrance(
      { port: cluster.portBase, urls: [cluster.node(0).url], ca: cluster.file.ca, token },
      parameter,
    );
  };
  const owner = newUser('owner', { perms: ['all'] });
  const sensor = newUser('sensor', { perms: ['execute', 'transaction'] });
  const senders = {
    owner: enter(owner),
    sensor: enter(sensor),
    misspeller: enter(owner, 'transactional'),
  };
  t.after(() => {
    for (const entrance of Object.values(senders)) entrance.close();
    return cluster.remove();
  });
  await setUsers(cluster, [owner.entry, sensor.entry]);
  const ways = [...dbWays, ...libsqlWays, ...commandWays, ...javascriptWays, ...pythonWays];
  return { cluster, senders, ways };
};
