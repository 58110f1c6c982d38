// The npm package as installed in node_modules, where Node.js does not run TypeScript. Its
// dependencies are links to the repository's; `npm run test:package` gets them from the registry,
// and lets npm install the last commit from git.

import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { version } from '#base/version.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { pretendVersion } from '#test/tools/pretend.ts';
import { fetchPackage } from '../../../tools/launcher/fetch-package.mjs';

const root = join(import.meta.dirname, '..', '..', '..');
const packager = join(root, 'tools', 'package', 'main.mjs');

interface Manifest {
  readonly scripts?: { readonly prepare?: string };
  readonly files?: readonly string[];
  readonly dependencies: object;
  readonly optionalDependencies?: object;
  readonly devDependencies?: unknown;
  readonly bin?: Readonly<Record<string, string>>;
}

const manifestOf = (directory: string): Manifest =>
  JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));

const dependenciesOf = ({ dependencies, optionalDependencies }: Manifest): readonly string[] =>
  Object.keys({ ...dependencies, ...optionalDependencies });

const installWithNpm = (directory: string, source: string): void => {
  // Without the settings that npm has passed on from the repository's .npmrc.
  execFileSync('npm', ['install', '-D', '--ignore-scripts=false', '--prefix', directory, source]);
  assert.equal(existsSync(join(directory, 'node_modules', '.bin', 'node')), false);
};

const linkDependencies = (target: string): void => {
  for (const name of dependenciesOf(manifestOf(target))) {
    const link = join(dirname(target), name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(join(root, 'node_modules', name), link);
  }
};

/** Installs the package in an empty directory, and returns its path. */
const installPackage = (directory: string): string => {
  const target = join(directory, 'node_modules', 'stockadedb');
  execFileSync(process.execPath, [packager, '--only=npm', '--output', directory], {
    stdio: 'pipe',
  });
  const file = join(directory, `stockadedb-${version}.tgz`);
  if (isFullSize) {
    installWithNpm(directory, file);
    return target;
  }
  mkdirSync(target, { recursive: true });
  execFileSync('tar', ['-xzf', file, '--strip-components=1', '-C', target]);
  linkDependencies(target);
  return target;
};

/** Like `installPackage`. npm runs the script `prepare` in a clone, and keeps `files` and `bin`. */
const installFromGit = (directory: string): string => {
  const target = join(directory, 'node_modules', 'stockadedb');
  if (isFullSize) {
    installWithNpm(directory, `git+file://${root}`);
    return target;
  }
  const { scripts, files = [], bin = {} } = manifestOf(root);
  execFileSync('sh', ['-c', scripts?.prepare ?? ''], { cwd: root });
  for (const path of ['package.json', ...files, ...Object.values(bin)])
    cpSync(join(root, path), join(target, path), { recursive: true });
  linkDependencies(target);
  return target;
};

test('an install from git runs a cluster, or says that it was not built', async (t) => {
  const target = installFromGit(temporaryDirectory(t));
  const program = join(target, manifestOf(target).bin?.['stockade'] ?? '');
  const cluster = await Cluster.startFromNothing(isFullSize ? 3 : 1, [], program);
  t.after(() => cluster.remove());
  assert.deepEqual(await cluster.query(0, 'SELECT 6 * 7'), [[42]]);
  assert.equal((await cluster.request(0, '/console/console.js')).status, 200);
  assert.equal(await cluster.stop('SIGTERM'), 0);

  rmSync(join(target, 'build'), { recursive: true });
  await assert.rejects(promisify(execFile)(process.execPath, [program, '--version']), {
    stderr: /^stockade: an install from git has to run its build script/,
  });
});

test('the npm package runs a cluster, a vector query, the console and a restore', async (t) => {
  const directory = temporaryDirectory(t);
  const target = installPackage(directory);
  const manifest = manifestOf(target);
  for (const name of dependenciesOf(manifest)) {
    const bundled = join(target, 'node_modules', name);
    const path = existsSync(bundled) ? bundled : join(directory, 'node_modules', name);
    assert.ok(!existsSync(join(path, 'binding.gyp')), `npm ci would run node-gyp for ${name}`);
    const { bin } = manifestOf(path);
    assert.equal(bin?.['node'], undefined, `${name} would replace the application's node`);
  }
  assert.equal(manifest.scripts, undefined, 'the package has no install scripts');
  assert.equal(manifest.devDependencies, undefined);
  assert.ok('sqlite-vec' in manifest.dependencies, "it brings the binary for the user's platform");
  const programOf = (name: string): string => join(target, manifest.bin?.[name] ?? '');
  const run = async (name: string, ...args: readonly string[]): Promise<string> => {
    const options = { cwd: directory, timeout: timeoutMs };
    return (await promisify(execFile)(process.execPath, [programOf(name), ...args], options))
      .stdout;
  };
  assert.ok((await run('stockade-certs', '--version')).includes(version));

  // Under another Node.js, the first commands fetch the pinned one, which the cluster then uses.
  const onOtherNode = [pretendVersion('26.0.0'), programOf('stockade'), '--version'];
  await Promise.all([1, 2].map(() => promisify(execFile)(process.execPath, onOtherNode)));
  assert.deepEqual(readdirSync(join(target, 'runtime')), [
    `node-linux-${process.arch}-${process.versions.node}`,
  ]);

  const cluster = await Cluster.startFromNothing(isFullSize ? 3 : 1, [], programOf('stockade'));
  t.after(() => cluster.remove());
  assert.ok(readlinkSync(`/proc/${cluster.file.nodes[0]?.pid}/exe`).startsWith(target));
  const server = ['--server', cluster.directory];
  const sql = (...statements: readonly string[]) =>
    run('stockade', 'shell', ...server, '--mode', 'csv', ...statements);
  const nearest = "SELECT rowid FROM v WHERE e MATCH '[0, 1]' AND k = 1 AND 'text' REGEXP '^t';";
  await sql(
    'CREATE VIRTUAL TABLE v USING vec0(e float[2]);',
    "INSERT INTO v (e) VALUES ('[1, 0]'), ('[0, 1]');",
  );
  assert.equal(await sql(nearest), 'rowid\r\n2\r\n');

  // A release is made on a machine that offers every protection.
  const confined = isFullSize ? /"confinement":\{"mode":"on","missing":\[\]/ : /"mode":"on"/;
  assert.match((await cluster.request(0, '/status')).text, confined);

  for (const file of ['', 'console.js', 'console.css', 'icon.svg']) {
    const { status, text } = await cluster.request(0, `/console/${file}`);
    assert.ok(status === 200 && text.length > 100, `/console/${file}: ${status}`);
  }

  await sql('DROP TABLE v;');
  const store = ['--store', join(cluster.directory, 'backups.json')];
  const drop = await eventually('the mistake is archived', async () => {
    return /^\d+/.exec(await run('stockade', 'history', ...store, '--text', 'drop table'))?.[0];
  });
  await run('stockade', 'restore', ...server, ...store, '--before', drop, '--force');
  assert.equal(await sql(nearest), 'rowid\r\n2\r\n');
  assert.equal(await cluster.stop('SIGTERM'), 0);
});

test('a download without the locked checksum is refused, and leaves nothing', (t) => {
  const directory = temporaryDirectory(t);
  const locked = { name: 'ipaddr.js', version: '2.5.0', integrity: 'sha512-other' };
  assert.throws(() => fetchPackage(locked, join(directory, 'package')), /the locked checksum/);
  assert.deepEqual(readdirSync(directory), []);
});
