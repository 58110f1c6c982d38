// `stockade up -- COMMAND`, with a temporary cluster and with one that lasts.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent, get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { after, type TestContext, test } from 'node:test';
import { rootCertificates } from 'node:tls';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { processTreeOf } from '#test/e2e/support/process-tree.ts';
import { RunningCommand, stockade } from '#test/harness/command.ts';
import { removeDirectory } from '#test/harness/files.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';

const parent = mkdtempSync(join(tmpdir(), 'stockade-up-'));
after(() => removeDirectory(parent));

const fileWith = (name: string, text: string): string => {
  writeFileSync(join(parent, name), text);
  return join(parent, name);
};

const schema = `CREATE TABLE author (id INTEGER PRIMARY KEY);
CREATE TABLE book (author REFERENCES author ON DELETE CASCADE);
INSERT INTO author VALUES (1); INSERT INTO book VALUES (1);`;
const sqlFile = fileWith('seed.sql', schema);
const scriptProgram = '/usr/bin/script';
const shell = [process.execPath, stockadeProgram, 'shell'];

/** Adds an author, prints what it sees, and exits with its argument. */
const application = fileWith(
  'application.mjs',
  `import { readFileSync } from 'node:fs';
  const { DATABASE_URL, DATABASE_TOKEN, PATH, NODE_EXTRA_CA_CERTS, SSL_CERT_FILE } = process.env;
  const body = '["INSERT INTO author VALUES (NULL)"]';
  const send = (headers) => fetch(DATABASE_URL + '/db/execute', { method: 'POST', body, headers: { ...headers, 'content-type': 'application/json' } });
  const { results } = await (await send({ authorization: 'Bearer ' + DATABASE_TOKEN })).json();
  const cas = [NODE_EXTRA_CA_CERTS, SSL_CERT_FILE].map((path) => readFileSync(path, 'utf8').match(/-BEGIN/g).length);
  console.log(JSON.stringify({ id: results[0].last_insert_id, anonymous: (await send()).status, PATH, cas }));
  process.exit(Number(process.argv[2]));`,
);

/** `left` lists what the run has in its working directory, which is also its TMPDIR. */
const startUp = (t: TestContext, args: readonly string[], environment = {}) => {
  const cwd = mkdtempSync(join(parent, 'run'));
  const up = new RunningCommand(['up', ...args], {
    cwd,
    environment: { ...environment, TMPDIR: cwd },
  });
  t.after(() => up.stop());
  return { up, left: () => readdirSync(cwd) };
};

/** A zombie has no command line. */
const isRunning = (pid: number): boolean => {
  try {
    return readFileSync(`/proc/${pid}/cmdline`).length > 0;
  } catch {
    return false;
  }
};

test('concurrent runs each get their own data, keep the environment, and return the exit code', async (t) => {
  const databaseFile = join(parent, 'seed.sqlite');
  using database = new DatabaseSync(databaseFile);
  database.exec(schema);
  const ownCa = fileWith('own.crt', rootCertificates[0] ?? '');
  const environment = { PATH: '/own/bin', NODE_EXTRA_CA_CERTS: ownCa, SSL_CERT_FILE: ownCa };
  const runs = [sqlFile, databaseFile].map((file, at) =>
    startUp(
      t,
      ['--temporary', '--load', file, '--', process.execPath, application, `${7 * at}`],
      environment,
    ),
  );
  for (const [at, { up, left }] of runs.entries()) {
    assert.equal(await up.waitForExit(), 7 * at, up.stderr);
    assert.deepEqual(JSON.parse(up.stdout), {
      id: 2,
      anonymous: 401,
      PATH: '/own/bin',
      cas: [2, 2],
    });
    assert.deepEqual(left(), []);
  }
});

for (const [signal, code] of [
  ['SIGINT', 130],
  ['SIGKILL', null],
] as const) {
  test(`after ${signal}, no process or file is left, not even a child of the command`, async (t) => {
    const { up, left } = startUp(t, [
      '--temporary',
      '--',
      'sh',
      '-c',
      'sleep 600 & echo started; wait',
    ]);
    await up.waitForOutput(/started/);
    const pids = processTreeOf(up.pid);
    assert.notDeepEqual(left(), []);
    assert.equal(await up.stop(signal), code, up.stderr);
    if (signal === 'SIGINT') assert.deepEqual(left(), []);
    await eventually('nothing is left', async () => !pids.some(isRunning) && left().length === 0);
  });
}

test(
  'at a terminal, the command can read it, and decides what Ctrl-C does',
  requires(scriptProgram),
  async (t) => {
    const directory = join(parent, 'terminal');
    mkdirSync(directory);
    const script = fileWith(
      'ask.sh',
      'trap "exit 9" INT; read word </dev/tty; echo "got $word"; while :; do sleep 1; done',
    );
    const line = `exec ${process.execPath} ${stockadeProgram} up --temporary -- sh ${script}`;
    const terminal = spawn(scriptProgram, ['-qfec', line, '/dev/null'], {
      env: { PATH: '/usr/bin:/bin', TMPDIR: directory },
    });
    t.after(() => terminal.kill('SIGKILL'));
    let output = '';
    terminal.stdout.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
    terminal.stdin.write('yes\n');
    await eventually('the command has read the word', async () => output.includes('got yes'));
    terminal.stdin.write('\x03');
    assert.deepEqual(await once(terminal, 'exit'), [9, null], output);
    assert.deepEqual(readdirSync(directory), []);
  },
);

test('Ctrl-C during the start is a failure, and leaves nothing', async (t) => {
  const { up, left } = startUp(t, ['--temporary', '--', 'sleep', '600']);
  await eventually('it has begun', async () => left().length > 0);
  assert.equal(await up.stop('SIGINT'), 130, up.stderr);
  assert.deepEqual(left(), []);
});

test('the command does not run after a load has failed', async (t) => {
  const file = fileWith('bad.sql', 'INSERT INTO nowhere VALUES (1);');
  const { up, left } = startUp(t, ['--temporary', '--load', file, '--', 'echo', 'ran']);
  assert.equal(await up.waitForExit(), 1);
  assert.match(up.stderr, /no such table: nowhere/);
  assert.deepEqual([up.stdout, left()], ['', []]);
});

test('a lasting cluster keeps its data, address, names and foreign keys', async (t) => {
  const root = join(parent, 'lasting');
  const port = await freePortBase(1);
  const options = [
    ...['--data', root, '--nodes', '1', '--port-base', String(port), '--load', sqlFile],
    ...['--listen', '127.0.0.2', '--hosts', 'db.test', '--foreign-keys'],
  ];
  const statements = ['DELETE FROM author', 'SELECT count(*) FROM book'];
  const first = await stockade(['up', ...options, '--', ...shell, ...statements]);
  assert.deepEqual([first.code, first.stdout], [0, '0\n'], first.stderr);

  const { up } = startUp(t, options);
  await up.waitForOutput(/Ctrl-C stops/);
  assert.match(up.stderr, /seed\.sql is not loaded/);
  assert.ok(up.stdout.includes(`Console: https://127.0.0.2:${port}/`), up.stdout);
  assert.ok(up.stdout.includes(`stockade shell --data ${root}\n`), up.stdout);
  assert.match(up.stdout, /does not work from \.env/);

  const beside = await stockade(['up', '--data', root, '--', process.execPath, application, '0']);
  assert.equal(JSON.parse(beside.stdout).id, 1, beside.stderr);
  assert.equal((await stockade(['up', '--data', root, '--', 'no-such-program'])).code, 127);

  assert.equal((await stockade(['renew', '--data', root])).code, 0);
  const agent = new Agent({ ca: readFileSync(join(root, 'https-ca.crt')) });
  const request = get(`https://127.0.0.2:${port}/readyz`, { agent, headers: { host: 'db.test' } });
  const [response] = await once(request, 'response');
  assert.equal(response.resume().statusCode, 200);

  const renamed = await stockade(['up', '--data', root, '--hosts', 'other.test']);
  assert.equal(renamed.code, 78);
  assert.match(renamed.stderr, /was created for .*db\.test only/);
});
