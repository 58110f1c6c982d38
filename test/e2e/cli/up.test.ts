// `stockade up` as a new user runs it: example commands, resuming, and error messages.
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { removeDirectory } from '#test/harness/files.ts';
import { admitAndJoin } from '#test/harness/join.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { sendRequest } from '#test/harness/request.ts';
import { retryDuringElection } from '#test/harness/retry.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';
import { certsProgram } from '#test/support/programs.ts';

const shell = (command: string): Promise<{ stdout: string }> =>
  promisify(execFile)('/bin/sh', ['-c', command], { timeout: timeoutMs });

const hasCurl = await shell('command -v curl').then(
  () => true,
  () => false,
);

/** Extracts the curl commands from the output of `up`. */
const exampleCommands = (stdout: string): readonly string[] =>
  (stdout.match(/^ {2}curl .*\n {4}.*(?:\n {4}-H .*)?$/gm) ?? []).map((text) => `${text}\n`);

/** Runs a command, retrying during elections, and returns its output. */
const runExample = async (command: string): Promise<string> => {
  const { text } = await retryDuringElection(async () => {
    const { stdout } = await shell(command);
    return { status: stdout.startsWith('{"error"') ? 503 : 200, text: stdout };
  });
  return text;
};

test('three nodes start, the printed commands work, and the data survives a restart', async (t) => {
  const cluster = await Cluster.startFromNothing(3);
  t.after(() => cluster.remove());
  const commands = exampleCommands(cluster.stdout);
  assert.equal(commands.length, 3, cluster.stdout);
  if (hasCurl) {
    const responses: string[] = [];
    for (const command of commands) responses.push(await runExample(command));
    assert.deepEqual(responses, [
      '{"results":[{}]}',
      '{"results":[{"last_insert_id":1,"rows_affected":1}]}',
      '{"results":[{"columns":["id","text"],"types":["integer","text"],"values":[[1,"hello"]]}]}',
    ]);
  } else {
    t.diagnostic('no curl on this machine: the commands were read, not run');
    await cluster.execute(0, ['CREATE TABLE greeting (id INTEGER PRIMARY KEY, text TEXT)']);
    await cluster.execute(0, [['INSERT INTO greeting (text) VALUES (?)', 'hello']]);
  }

  const { directory, portBase } = cluster;
  assert.equal(await cluster.stop(), 0);
  assert.equal(existsSync(join(directory, 'cluster.json')), false);
  const resumed = await Cluster.resume(directory, portBase, 3);
  t.after(() => resumed.stop());
  assert.deepEqual(await resumed.query(1, 'SELECT text FROM greeting', 'linearizable'), [
    ['hello'],
  ]);

  await t.test('and so it does without a node that was removed', async () => {
    const removal = await stockade(['remove', 'n1', '--data', join(directory, 'n2')]);
    assert.equal(removal.code, 0, removal.stderr);
    await resumed.stop();
    const smaller = await Cluster.resume(directory, portBase, 3);
    t.after(() => smaller.stop());
    assert.deepEqual(
      smaller.file.nodes.map(({ name }) => name),
      ['n2', 'n3'],
    );
    assert.doesNotMatch(smaller.stdout, new RegExp(`:${portBase}\\b`));
    const command = await stockade(['up', '--data', directory, '--', 'printenv', 'DATABASE_URL']);
    assert.equal(command.stdout.trim(), smaller.file.nodes[0]?.url);
    assert.deepEqual(await smaller.query(1, 'SELECT text FROM greeting'), [['hello']]);
    await smaller.stop();
  });
});

test('`npm start` runs a cluster from the bundles and stops on a signal to its process group', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-npm-start-'));
  t.after(() => removeDirectory(directory));
  const root = join(import.meta.dirname, '..', '..', '..');
  const base = await freePortBase(1);
  const options = ['--nodes', '1', '--port-base', String(base), '--data', join(directory, 'c')];
  const child = spawn('npm', ['start', '--', ...options], { cwd: root, detached: true });
  const group = -(child.pid ?? assert.fail('npm did not start'));
  t.after(() => {
    if (child.exitCode === null && child.signalCode === null) process.kill(group, 'SIGKILL');
  });
  const exited = once(child, 'exit');
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
  }
  await eventually('the cluster is serving', () => {
    assert.equal(child.exitCode, null, output);
    return Promise.resolve(output.includes('Ctrl-C stops everything'));
  });
  const { nodes } = JSON.parse(readFileSync(join(directory, 'c', 'cluster.json'), 'utf8'));
  if (process.platform === 'linux') {
    assert.match(
      readFileSync(`/proc/${nodes[0].pid}/cmdline`, 'utf8'),
      /programs.\w+.src.cli.main\.js/,
    );
  }
  process.kill(group, 'SIGTERM');
  assert.deepEqual(await exited, [0, null], output);
  assert.match(readFileSync(join(directory, 'c', 'n1', 'node.log'), 'utf8'), /"stopped"/);
});

describe('a new cluster of one node', () => {
  let cluster: Cluster;
  before(async () => {
    cluster = await Cluster.startFromNothing(1);
  });
  after(() => cluster.remove());

  test('a single node works, and its secrets are private', async () => {
    await cluster.execute(0, ['CREATE TABLE t (a)', 'INSERT INTO t VALUES (1)']);
    assert.deepEqual(await cluster.query(0, 'SELECT a FROM t', 'strong'), [[1]]);
    const { file } = cluster;
    const mode = (path: string): string => (statSync(path).mode & 0o777).toString(8);
    assert.equal(mode(cluster.directory), '700');
    assert.equal(mode(file.admin.passwordFile), '600');
    assert.equal(mode(file.admin.key), '600');
    assert.equal(mode(file.auth), '600');
    assert.equal(mode(join(file.authority, 'peer-ca.g1.key')), '600');
    assert.equal(mode(file.nodes[0]?.data ?? ''), '700');
    assert.match(readFileSync(file.auth, 'utf8'), /\$2[aby]\$12\$/);
    assert.doesNotMatch(readFileSync(file.auth, 'utf8'), new RegExp(cluster.password));
  });

  test('the archive of a new cluster brings back a dropped table', async () => {
    await cluster.execute(0, ['CREATE TABLE book (title)', "INSERT INTO book VALUES ('Emma')"]);
    await cluster.execute(0, ['DROP TABLE book']);
    const store = ['--store', join(cluster.directory, 'backups.json')];
    const index = await eventually('the statement is archived', async () => {
      const { stdout } = await stockade(['history', ...store, '--text', 'drop table']);
      return /^(\d+) +\S+Z +admin +- +127\.0\.0\.1 +DROP TABLE book\n$/.exec(stdout)?.[1];
    });
    const server = ['--force', '--server', cluster.directory];
    const { code, stderr } = await stockade(['restore', ...store, '--before', index, ...server]);
    assert.equal(code, 0, stderr);
    assert.deepEqual(await cluster.query(0, 'SELECT title FROM book'), [['Emma']]);
  });

  test('the files for clients stay valid during and after a rotation of the CAs', async () => {
    const { directory, file } = cluster;
    const read = (path: string): string => readFileSync(join(directory, path), 'utf8');
    for (const [args, code] of [
      [['rotate-ca'], 5],
      [['rotate-ca', '--clients-ready'], 0],
    ] as const) {
      const before = read('https-ca.crt');
      const result = await stockade([...args, '--data', directory]);
      assert.equal(result.code, code, result.stderr);
      assert.notEqual(read('https-ca.crt'), before);
      assert.equal(read('https-ca.crt'), read('authority/client-ca.crt'));
      assert.equal(read('peer-ca.crt'), read('authority/peer-ca.crt'));
    }
    const shellResult = await stockade(['shell', '--server', directory]);
    assert.equal(shellResult.code, 0, shellResult.stderr);
    const agent = new Agent({
      ca: readFileSync(file.ca),
      cert: read('admin.crt'),
      key: read('admin.key'),
    });
    assert.match(
      (await sendRequest(agent, cluster.portBase, '/whoami', {})).text,
      /"user":"admin"/,
    );
  });

  // This test is the last, because the cluster has no quorum once its new node has stopped.
  test('admit and join add a node to a `stockade up` cluster', async (t) => {
    const { admitting, joining } = await admitAndJoin(
      t,
      'n2',
      cluster.directory,
      join(cluster.directory, '..', 'further'),
    );
    await joining.waitForOutput(/^n2 is a member: n1 \(voter\), n2/m);
    assert.equal(await admitting.waitForExit(), 0);
    const { authority } = cluster.file;
    const status = await promisify(execFile)(process.execPath, [
      certsProgram,
      'list',
      '--authority',
      authority,
    ]);
    assert.match(
      status.stdout,
      /(g\d) +node:n1\n.*\1 +node:n2\n/s,
      'the CA records the issued certificates',
    );
  });
});

test('an unrelated directory is left untouched', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-foreign-'));
  t.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, 'thesis.txt'), 'three years of work');
  const result = await stockade(['up', '--data', directory]);
  assert.equal(result.code, 5);
  assert.match(
    result.stderr,
    /cannot be used: it holds files that were not created by stockade up\n {2}Choose/,
  );
  assert.equal(readFileSync(join(directory, 'thesis.txt'), 'utf8'), 'three years of work');
});

test('a port in use is reported before anything is created', async (t) => {
  const base = await freePortBase(2);
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(base + 11, '127.0.0.1', () => resolve()));
  const parent = mkdtempSync(join(tmpdir(), 'stockade-port-'));
  t.after(() => {
    server.close();
    rmSync(parent, { recursive: true });
  });
  const data = join(parent, 'cluster');
  const args = ['up', '--data', data, '--nodes', '2', '--port-base', String(base)];
  const result = await stockade(args);
  assert.equal(result.code, 78);
  assert.match(result.stderr, new RegExp(`port ${base + 11} \\(node n2\\) is in use`));
  assert.match(result.stderr, /--port-base/);
  assert.equal(existsSync(data), false);
});

test('an unwritable directory gives a short error', async () => {
  // A conflict on the default ports would be reported first.
  const ports = ['--port-base', String(await freePortBase(3))];
  const result = await stockade(['up', '--data', '/sys/stockade', ...ports]);
  assert.equal(result.code, 78);
  assert.match(
    result.stderr,
    /\/sys\/stockade cannot be written by this user\n {2}Choose a directory/,
  );
});

test('mistyped commands and options get a suggestion', async () => {
  const command = await stockade(['upp']);
  assert.equal(command.code, 2);
  assert.match(command.stderr, /unknown command 'upp' \(Did you mean up\?/);
  const option = await stockade(['up', '--node', '3']);
  assert.equal(option.code, 2);
  assert.match(option.stderr, /Did you mean --nodes\?/);
  const number = await stockade(['up', '--nodes', 'three']);
  assert.equal(number.code, 2);
  assert.match(number.stderr, /--nodes .* 'three' is invalid\. Use 1 to 9\./);
  const help = await stockade(['up', '--help']);
  assert.equal(help.code, 0);
  assert.match(help.stdout, /Usage: stockade up/);
  const version = await stockade(['--version']);
  assert.match(version.stdout, /^stockade \d+\.\d+\.\d+\n$/);
});
