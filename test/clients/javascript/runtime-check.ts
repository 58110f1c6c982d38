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
  'app.mjs': `import { createClient } from '@libsql/client/web';
    import { connection, withExtendedCodes } from 'stockadedb-client';`,
  'app.cjs': `const { createClient } = require('@libsql/client/web');
    const { connection, withExtendedCodes } = require('stockadedb-client');`,
};

const mockOfAnotherHost = `const nock = require('nock');
  (nock.default ?? nock)('https://example.com').get('/').reply(200);`;

/** Prints the rows or the code for each pair of options and SQL in its argument. */
const application = `(async () => {
  const outcomes = [];
  for (const [options, sql] of JSON.parse(process.argv[2])) {
    const result = withExtendedCodes(createClient)(connection(options)).execute(sql);
    outcomes.push(await result.then(({ rows }) => rows, (e) => e.extendedCode ?? e.code ?? e.stack));
  }
  console.log(JSON.stringify(outcomes));
})();`;

/**
 * Runs an application that loses a response, logs in with a certificate, and meets a wrong CA and a
 * wrong host name. With `app.cjs`, nock mocks another host meanwhile.
 *
 * @param project has the package, `@libsql/client` and nock installed
 * @param command runs a file
 */
export const checkRuntime = async (
  cluster: Upstream,
  project: string,
  [program = '', ...args]: readonly string[],
  file: keyof typeof preambles,
): Promise<void> => {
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
  const trials = [
    [login, `CREATE TABLE ${table} (id INTEGER PRIMARY KEY, name NOT NULL)`],
    [login, insert],
    [{ ...login, ...certificate, urls: otherCa.url, ca: path('peer-ca.crt') }, insert],
    [{ ...login, ...certificate, urls: otherHost.url }, insert],
    [login, `INSERT INTO ${table} VALUES (NULL, NULL)`],
    [{ ...login, ...certificate, token: undefined, urls: nodeUrl }, `SELECT * FROM ${table}`],
  ];
  const losses = (async () => {
    (await lossy.holdNext(/once/)).drop();
    (await lossy.holdNext(/once/)).cut();
  })();
  const mock = file === 'app.cjs' ? mockOfAnotherHost : '';
  writeFileSync(join(project, file), [preambles[file], mock, application].join('\n'));
  const { stdout } = await promisify(execFile)(program, [...args, file, JSON.stringify(trials)], {
    cwd: project,
    env: { PATH: process.env['PATH'], HOME: project, NODE_TLS_REJECT_UNAUTHORIZED: '0' },
    timeout: timeoutMs,
  });
  assert.deepEqual(JSON.parse(stdout), [
    [],
    [{ id: 1 }],
    'TLS_FAILED',
    'TLS_FAILED',
    'SQLITE_CONSTRAINT_NOTNULL',
    [{ id: 1, name: 'once' }],
  ]);
  await losses;
  // A runtime that sent a request again by itself would hide that the first may have run.
  const repeats = lossy.requests.filter(({ headers }) => 'stockade-repeat' in headers);
  assert.equal(repeats.length, 2);
  assert.deepEqual([...otherCa.requests, ...otherHost.requests], []);
};
