// The archive for servers, installed outside the repository with the commands of the guide.
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { version } from '#base/version.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { removeDirectory } from '#test/harness/files.ts';
import { eventually } from '#test/harness/wait.ts';

const root = join(import.meta.dirname, '..', '..', '..');
const directory = mkdtempSync(join(tmpdir(), 'stockade-archive-'));
const opt = join(directory, 'opt');
const installed = join(opt, 'stockade');

const read = (...path: readonly string[]): string => readFileSync(join(...path), 'utf8');

const run = (program: string, ...args: readonly string[]): string =>
  execFileSync(program, args, { cwd: directory, encoding: 'utf8', stdio: 'pipe' });

before(() => {
  run(process.execPath, join(root, 'tools/package/main.mjs'), '--only', process.arch, '--output=.');
  mkdirSync(opt);
  const [, commands = ''] = /```sh\n(.*?)```/s.exec(read(root, 'docs/guides/deployment.md')) ?? [];
  const script = commands
    .replaceAll('/opt', opt)
    .replaceAll('amd64', process.arch === 'arm64' ? 'arm64' : 'amd64');
  assert.ok(run('sh', '-ec', `cd archives\n${script}`).endsWith(`stockade ${version}\n`));
});
after(() => removeDirectory(directory));

test('its packages are the locked ones and in the SBOM, without what no server loads', () => {
  const { packages } = JSON.parse(read(root, 'package-lock.json'));
  const components: readonly { name: string; version: string }[] = JSON.parse(
    read(installed, 'sbom.cdx.json'),
  ).components;
  const listed = components.map((component) => `${component.name}@${component.version}`);
  const manifests = globSync('**/node_modules/{*,@*/*}/package.json', { cwd: `${installed}/` });
  assert.ok(manifests.length > 50);
  for (const path of manifests) {
    const found = JSON.parse(read(installed, path));
    assert.equal(found.version, packages[dirname(path)].version, path);
    assert.ok(listed.includes(`${found.name}@${found.version}`), path);
  }
  assert.ok(listed.includes(`node-linux-${process.arch}@${process.versions.node}`));
  for (const path of ['node_modules/preact', 'node_modules/esbuild', 'runtime/include']) {
    assert.equal(existsSync(join(installed, path)), false, path);
  }
  for (const path of ['licenses/preact', 'node_modules/fastify', 'runtime']) {
    assert.ok(existsSync(join(installed, path, 'LICENSE')), path);
  }
});

test('every package loads from the files that were kept, including those loaded on demand', () => {
  const script = `for (const path of fs.globSync(process.argv[1] + '/node_modules/{[a-z]*,@*/*}')) {
    try {
      require('node:module').createRequire(path)(path.split('node_modules/').at(-1));
    } catch (error) {
      console.log(path.split('node_modules/').at(-1));
    }
  }`;
  const failed = run(join(installed, 'runtime/bin/node'), '-e', script, installed);
  // These have no main module.
  const expected = /^(?:@aws-sdk\/nested-clients|@noble\/.*|sqlite-vec-linux-.*|stockadedb)\n/gm;
  assert.equal(failed.replaceAll(expected, ''), '');
});

test('the paths in the unit and the scripts of 1.2 still work', () => {
  const modules = join(installed, 'node_modules');
  const main = join(modules, 'stockadedb/src/cli/main.js');
  assert.ok(run(join(modules, '.bin/node'), main, '--version').includes(version));
  assert.match(run(join(modules, '../bin/stockade-kubernetes'), '--help'), /sidecar/);
  assert.ok(run(join(modules, '.bin/stockade-certs'), '--version').includes(version));
});

test("the unit's command becomes a confined node, on the archive's Node.js", async (t) => {
  const cluster = await Cluster.withoutNodes(1);
  const [, command = ''] =
    /^ExecStart=(.*)/m.exec(read(installed, 'config/stockade.service')) ?? [];
  const [program = '', ...args] = command
    .replace('/opt', opt)
    .replace('/var/lib/stockade/node', join(cluster.directory, 'n1'))
    .split(' ');
  const node = spawn(program, args, { env: {}, stdio: ['ignore', 'ignore', 'pipe'] });
  const log = text(node.stderr);
  const exited = once(node, 'exit');
  t.after(async () => {
    node.kill('SIGINT');
    await exited;
    await cluster.remove();
  });
  await eventually('the node is ready', async () => {
    if (node.exitCode !== null) assert.fail(await log);
    return (await cluster.request(0, '/readyz').catch(() => undefined))?.status === 200;
  });
  const { processes } = (await cluster.request(0, '/status')).json as {
    readonly processes: { readonly node: number; readonly writer: { readonly pid: number } };
  };
  assert.equal(processes.node, node.pid);
  assert.equal(readlinkSync(`/proc/${node.pid}/exe`), `${installed}-${version}/runtime/bin/node`);
  const filtersOf = (pid: number): number =>
    Number(/^Seccomp_filters:\s(\d+)/m.exec(read(`/proc/${pid}/status`))?.[1]);
  assert.equal(filtersOf(processes.writer.pid), filtersOf(processes.node) + 1);

  await cluster.execute(0, ["CREATE TABLE t AS SELECT vec_length('[1, 0]'), 'a' REGEXP '^a'"]);
  assert.deepEqual(await cluster.query(0, 'SELECT * FROM t'), [[2, 1]]);
  assert.equal((await cluster.request(0, '/console/console.js')).status, 200);
});

test(
  'the template unit is valid, and gives each cluster its own user and directory',
  requires('systemd-analyze'),
  () => {
    const settingsOf = (name: string): readonly string[] =>
      read(installed, 'config', name).match(/^\w+=.*/gm) ?? [];
    const plain = settingsOf('stockade.service');
    assert.deepEqual(
      settingsOf('stockade@.service').filter((line, index) => line !== plain[index]),
      [
        'Description=Stockade, a replicated SQLite server (%i)',
        'User=stockade-%i',
        'Group=stockade-%i',
        'WorkingDirectory=/var/lib/stockade-%i',
        'ExecStart=/opt/stockade/bin/stockade run --config /var/lib/stockade-%i/node/node.yaml',
        'StateDirectory=stockade-%i',
      ],
    );
    const template = read(installed, 'config/stockade@.service').replaceAll('/opt', opt);
    writeFileSync(join(directory, 'stockade@.service'), template);
    const args = ['verify', '--man=no', join(directory, 'stockade@shop.service')];
    const { status, stderr } = spawnSync('systemd-analyze', args, { encoding: 'utf8' });
    assert.doesNotMatch(stderr, /stockade@/);
    assert.equal(status, 0);
  },
);
