// What the installed package must do in every runtime. tools/clients runs this with all of them.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { timeoutMs } from '#test/harness/wait.ts';
import { Relay, type Upstream } from './relay.ts';

/** The first lines of the application, by the name of its file. */
const preambles = {
  'app.mjs': `import * as stock from '@libsql/client/web';
    import { connection, createClient, withExtendedCodes } from 'stockadedb-client';`,
  'app.cjs': `const stock = require('@libsql/client/web');
    const { connection, createClient, withExtendedCodes } = require('stockadedb-client');`,
};

const mockOfAnotherHost = `const nock = require('nock');
  (nock.default ?? nock)('https://example.com').get('/').reply(200);`;

/**
 * Prints the rows or the code for each pair of options and SQL in its argument. It repeats a query
 * that says "over HTTPS", until that changes or an event says that it will not.
 */
const application = `(async () => {
  const outcomes = [];
  const connect = process.argv[3] === 'createClient' ? createClient
    : (options) => withExtendedCodes(stock.createClient)(connection(options));
  for (const [options, sql] of JSON.parse(process.argv[2])) {
    let hasNoSocket = false;
    const db = connect({ ...options, onEvent: ({ kind }) => { hasNoSocket ||= kind === 'https'; } });
    const run = () => db.execute(sql).then(({ rows }) => rows, (e) => e.extendedCode ?? e.code ?? e.stack);
    let outcome = await run();
    while (outcome[0]?.way === 'over HTTPS' && !hasNoSocket) {
      await new Promise((resolve) => setTimeout(resolve, 20));
      outcome = await run();
    }
    outcomes.push(outcome);
  }
  console.log(JSON.stringify(outcomes));
})();`;

/**
 * Runs an application that loses a response, logs in with a certificate, opens a socket, and meets
 * a wrong CA and a wrong host name, with each function. With `app.cjs`, nock mocks another host.
 *
 * @param project has the package, `@libsql/client` and nock installed
 * @param command runs a file
 * @param hasSocket false for a runtime in which the client must keep to HTTPS
 */
export const checkRuntime = async (
  cluster: Upstream,
  project: string,
  command: readonly string[],
  file: keyof typeof preambles,
  hasSocket = true,
): Promise<void> => {
  const mock = file === 'app.cjs' ? mockOfAnotherHost : '';
  writeFileSync(join(project, file), [preambles[file], mock, application].join('\n'));
  for (const name of ['createClient', 'connection'])
    await checkFunction(cluster, project, [...command, file], name, hasSocket);
};

const checkFunction = async (
  cluster: Upstream,
  project: string,
  [program = '', ...args]: readonly string[],
  name: string,
  hasSocket: boolean,
): Promise<void> => {
  using withSocket = await Relay.withSocket(cluster);
  withSocket.rewrite = (message) => message.replace('over HTTPS', 'on a socket');
  using impostor = await Relay.withSocket(cluster);
  impostor.rewrite = withSocket.rewrite;
  impostor.onPipeline = () => impostor.changeCertificate();
  using lossy = await Relay.start(cluster);
  using otherCa = await Relay.start(cluster);
  using otherHost = await Relay.start(cluster, '127.0.0.2');
  const path = (name: string): string => join(cluster.directory, name);
  const token = readFileSync(path('application.token'), 'utf8');
  const login = { urls: lossy.url, ca: path('https-ca.crt'), token };
  const certificate = { cert: path('admin.crt'), key: path('admin.key') };
  const nodeUrl = `https://127.0.0.1:${cluster.portBase}`;
  const table = `t${randomUUID().slice(0, 8)}`;
  const insert = `INSERT INTO ${table} VALUES (NULL, 'once') RETURNING id`;
  const way = "SELECT 'over HTTPS' AS way";
  const trials = [
    [login, `CREATE TABLE ${table} (id INTEGER PRIMARY KEY, name NOT NULL)`],
    [login, insert],
    [{ ...login, ...certificate, urls: otherCa.url, ca: path('peer-ca.crt') }, insert],
    [{ ...login, ...certificate, urls: otherHost.url }, insert],
    [login, `INSERT INTO ${table} VALUES (NULL, NULL)`],
    [{ ...login, ...certificate, token: undefined, urls: nodeUrl }, `SELECT * FROM ${table}`],
    [{ ...login, urls: withSocket.url }, way],
    // The connection for HTTPS stays open, and that for the socket meets another CA.
    [{ ...login, urls: impostor.url }, way],
  ];
  const losses = (async () => {
    (await lossy.holdNext(/once/)).drop();
    (await lossy.holdNext(/once/)).cut();
  })();
  const { stdout } = await promisify(execFile)(program, [...args, JSON.stringify(trials), name], {
    cwd: project,
    env: { PATH: process.env['PATH'], HOME: project, NODE_TLS_REJECT_UNAUTHORIZED: '0' },
    timeout: timeoutMs,
  });
  const outcomes = JSON.parse(stdout);
  // A runtime that keeps no connection meets the other CA over HTTPS too.
  assert.match(JSON.stringify(outcomes.pop()), /over HTTPS|TLS_FAILED/);
  assert.deepEqual(outcomes, [
    [],
    [{ id: 1 }],
    'TLS_FAILED',
    'TLS_FAILED',
    'SQLITE_CONSTRAINT_NOTNULL',
    [{ id: 1, name: 'once' }],
    [{ way: hasSocket ? 'on a socket' : 'over HTTPS' }],
  ]);
  await losses;
  // A runtime that sent a request again by itself would hide that the first may have run.
  const repeats = lossy.requests.filter(({ headers }) => 'stockade-repeat' in headers);
  assert.equal(repeats.length, 2);
  assert.deepEqual([...otherCa.requests, ...otherHost.requests], []);
  assert.deepEqual(
    [otherCa, otherHost, impostor].flatMap(({ handshakes }) => handshakes),
    [],
  );
};
