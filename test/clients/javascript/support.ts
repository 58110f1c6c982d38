// Both ways to use the package, and a cluster's credentials for them.
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import type { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { clients, install } from '#test/orms/install.ts';
import {
  type Client,
  type ConnectionOptions,
  connection,
  createClient,
} from '../../../clients/javascript/src/index.ts';
import { warmUpText } from '../scripted-server.ts';

export type Connect = (options: ConnectionOptions) => Client;

await install(clients);

/** Loads a published package, which is not installed when types are checked. */
export const load = createRequire(join(clients, 'package.json'));
const stock = load('@libsql/client/http');

/** `createClient`, and the published `@libsql/client` on top of `connection`. */
export const functions: Readonly<Record<'createClient' | 'connection', Connect>> = {
  createClient,
  connection: (options) => stock.createClient(connection(options)),
};

/** Each function with each transport. The test's server decides whether there is a socket. */
export const variants = Object.entries(functions).flatMap(([name, connect]) => [
  { name: `${name} on a socket`, connect, hasSocket: true },
  { name: `${name} over HTTPS`, connect, hasSocket: false },
]);

/** Makes calls until a statement and a transaction have each gone over a socket. */
export const openSockets = (db: Client, countSocketCalls: () => number): Promise<unknown> =>
  eventually('the sockets are open', async () => {
    const before = countSocketCalls();
    await db.execute(`SELECT '${warmUpText}'`);
    const tx = await db.transaction('read');
    await tx.execute(`SELECT '${warmUpText}'`);
    await tx.rollback();
    return countSocketCalls() >= before + 3;
  });

/** The calls that a node has answered on sockets. */
export const countSocketCallsAt = async (cluster: Cluster, at: number): Promise<number> => {
  const metrics = await cluster.responseText(at, '/metrics');
  const count = /^stockade_http_requests_total\{.*route="\/v3\/socket".*"200".*\} (\d+)/m;
  return Number(count.exec(metrics)?.[1] ?? 0);
};

/** Time passes and no timer runs, as for a process on a machine that is suspended. */
export const skipAhead = (t: TestContext, ms: number): void => {
  const { now } = Date;
  t.mock.method(Date, 'now', () => now() + ms);
};

/** Connects to every node, as the user `application`. */
export const optionsOf = ({ file, directory }: Cluster) => ({
  urls: file.nodes.map(({ url }) => url),
  token: readFileSync(join(directory, 'application.token'), 'utf8').trim(),
  ca: file.ca,
});
