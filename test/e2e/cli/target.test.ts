// Every command finds its node in the same ways: by default, by a variable, or by an option.
import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { readNodeConfig } from '#cli/node-config.ts';
import { bootstrapFileName } from '#config/data-directory/identity-file.ts';
import { openStartingSocket } from '#server/admin/starting-socket.ts';
import { prepareNode } from '#test/e2e/lifecycle/prepared-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { RunningCommand, stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

let cluster: Cluster;
/** Has the cluster as ./stockade-data, as after `npm start`. */
let project: string;
before(async () => {
  cluster = await Cluster.startFromNothing(1);
  project = dirname(cluster.directory);
  symlinkSync(cluster.directory, join(project, 'stockade-data'));
});
after(() => cluster.remove());

const succeed = async (args: readonly string[], cwd: string, environment = {}) => {
  const command = new RunningCommand(args, { cwd, environment });
  const code = await command.waitForExit();
  assert.equal(code, 0, `${args.join(' ')}: ${command.stdout}${command.stderr}`);
  return command.stdout;
};

test('beside a cluster of `up`, no command needs an option', async () => {
  // A clone of the repository is not a node.
  mkdirSync(join(project, 'stockade'));
  const commands = ['status', 'nodes', 'ready', 'deny --list', 'renew', 'user list', 'check'];
  for (const line of [...commands, 'audit verify', 'top', 'backups', 'history'])
    await succeed(line.split(' '), project);
  await succeed(['restore', '--output', 'copy.sqlite'], project);
  for (const name of ['run', 'recover'])
    assert.match((await stockade([name], project)).stderr, /another server holds/);
  assert.match((await stockade(['restore', '--force'], project)).stderr, /specify a file/);
});

test('commands of each kind take each option, and the variable', async () => {
  const node = join(cluster.directory, 'n1');
  for (const args of [['status'], ['shell', 'SELECT 1'], ['user', 'list'], ['backups']]) {
    await succeed([...args, '--data', node], '/', { STOCKADE_DATA: '/nowhere' });
    await succeed([...args, '--config', join(node, 'node.yaml')], '/');
    await succeed([...args, '--server', join(cluster.directory, 'cluster.json')], '/');
    await succeed(args, '/', { STOCKADE_DATA: join(node, 'data') });
  }
});

test('a mistyped path is not reported as a stopped node or a faulty configuration', async () => {
  const { stderr } = await stockade(['status', '--data', 'stockade-dta'], project);
  assert.match(stderr, /stockade-dta\/data is not running\n {2}That directory does not exist/);
  const checked = await stockade(['check', '--config', 'nod.yaml'], project);
  assert.match(checked.stderr, /there is no .*nod\.yaml\n {2}Check the path\. /);
});

test('a configuration apart from the data leads to the node', async () => {
  const text = readFileSync(join(cluster.directory, 'n1', 'node.yaml'), 'utf8');
  const absolute = text.replaceAll(/: (?=data$|certs\/|\.\.\/)/gm, `: ${cluster.directory}/n1/`);
  mkdirSync(join(project, 'etc'));
  writeFileSync(join(project, 'etc', 'node.yaml'), absolute);
  for (const args of [['ready'], ['audit', 'verify']])
    await succeed([...args, '--data', join(project, 'etc')], '/');
});

test('--store takes the directory of the backups', async () => {
  const args = ['backups', '--json', '--store', join(cluster.directory, 'backups')];
  assert.equal(JSON.parse(await succeed(args, '/')).backups.length, 1);
});

test('a restore of a moment does not choose between two default clusters', async () => {
  const both = join(project, 'both');
  mkdirSync(join(both, 'stockade-data'), { recursive: true });
  writeFileSync(join(both, 'stockade-data', 'cluster.json'), '{}');
  symlinkSync(join(cluster.directory, 'n1'), join(both, 'stockade'));
  assert.match((await stockade(['restore', '--to', '1s', '--force'], both)).stderr, /Add --data/);
  assert.match((await stockade(['restore', '--to', '1s'], project)).stderr, /pass --force/);
});

test("restore with another node's --config leaves the default cluster alone", async () => {
  const other = join((await prepareNode()).directory, 'node.yaml');
  writeFileSync(join(project, 'once.sql'), 'CREATE TABLE once (id);');
  const restore = ['restore', 'once.sql', '--force', '--config'];
  assert.match((await stockade([...restore, other], project)).stderr, /Add --data/);
  // This would fail if the table had been created.
  await succeed([...restore, 'stockade-data/n1/node.yaml'], project);
  writeFileSync(join(project, 'once.sql'), 'DROP TABLE once;');
  await succeed([...restore, other, '--data', 'stockade-data'], project);
});

test('the earlier default of each command still wins, unless the variable is set', async () => {
  mkdirSync(join(project, 'stockade', 'data'), { recursive: true });
  chmodSync(join(project, 'stockade'), 0o700);
  writeFileSync(join(project, 'stockade', 'node.yaml'), '');
  const { stderr } = await stockade(['status'], project);
  assert.match(stderr, /stockade\/data is not running\n {2}Start it/);
  await succeed(['shell', 'SELECT 1'], project);
  await succeed(['status'], project, { STOCKADE_DATA: 'stockade-data' });
});

test('while the first node of a cluster starts, commands ask another', async (t) => {
  const three = await Cluster.start();
  t.after(() => three.remove());
  const first = three.file.nodes[0] ?? assert.fail();
  // The node will wait for this address to exist, and so stay in its start.
  const config = join(three.directory, 'n1', 'node.yaml');
  const text = readFileSync(config, 'utf8').replaceAll("listen: '127.0.0.1", "listen: '192.0.2.1");
  assert.match(text, /192\.0\.2\.1/);
  writeFileSync(config, text);
  await three.transferTo(1);
  process.kill(first.pid, 'SIGKILL');
  await eventually('up has started the node again', () =>
    Promise.resolve((three.file.nodes[0]?.pid ?? first.pid) !== first.pid),
  );
  // The node would open this socket next, but keep it for too short a time to test.
  await using _starting = await openStartingSocket(readNodeConfig(config).node, systemFiles);
  assert.match((await stockade(['nodes', '--data', config])).stderr, /not finished starting/);
  assert.equal(await succeed(['shell', 'SELECT 7', '--data', three.directory], '/'), '7\n');
  assert.match(await succeed(['nodes', '--data', three.directory], '/'), /^n[23] .*leader/m);
});

test('a node that waits for its bootstrap says so', async (t) => {
  const { data, directory, peerPort } = await prepareNode();
  rmSync(join(data, bootstrapFileName));
  const settings = ['--cluster.bootstrapExpect=3', `--cluster.join=127.0.0.1:${peerPort + 10}`];
  const node = new RunningCommand(['run', '--data', directory, ...settings]);
  t.after(() => node.stop());
  for (const name of ['status', 'nodes', 'ready']) {
    await eventually(`${name} gives the reason`, async () => {
      assert.equal(node.code, undefined, node.stderr);
      const { code, stderr } = await stockade([name, '--data', directory]);
      assert.equal(code, 4);
      return /n1 is running, but has not finished starting: \w/.test(stderr);
    });
  }
});
