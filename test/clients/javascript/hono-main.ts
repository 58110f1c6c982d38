// An application on Hono's server. It runs each statement in its arguments in a request to itself,
// with each function, and prints the rows or the codes of the errors. The first argument is as for
// script-main.ts.
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { serve } from '@hono/node-server';
import { functions } from './support.ts';

const [options = '', ...statements] = process.argv.slice(2);
const dbs = Object.values(functions).map((connect) => connect(JSON.parse(options)));
const server = serve({
  hostname: '127.0.0.1',
  port: 0,
  fetch: async (request: Request) =>
    Response.json(
      await dbs[Number(request.url.at(-1))]?.execute(await request.text()).then(
        ({ rows }) => rows,
        ({ code }) => code,
      ),
    ),
});
await once(server, 'listening');
const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
const outcomes: unknown[] = [];
for (const at of dbs.keys())
  for (const body of statements)
    outcomes.push(await (await fetch(`${url}/${at}`, { method: 'POST', body })).json());
process.stdout.write(JSON.stringify(outcomes));
server.close();
