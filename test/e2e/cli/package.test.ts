// The npm package as installed in node_modules, where Node.js does not run TypeScript. Its
// dependencies are links to the repository's; `npm run test:package` gets them from the registry.

import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { temporaryDirectory } from '#test/db/support.ts';
import { Cluster, eventually, timeoutMs } from '#test/e2e/support/cluster.ts';
import { isFullSize } from '#test/full-size.ts';
import { version } from '#version.ts';

const root = join(import.meta.dirname, '..', '..', '..');
const packager = join(root, 'tools', 'package.mjs');

/** Installs the package in an empty directory, and returns its path. */
const installPackage = (directory: string): string => {
  const modules = join(directory, 'node_modules');
  const target = join(modules, 'stockadedb');
  if (isFullSize) {
    execFileSync(process.execPath, [packager], { stdio: 'pipe' });
    const file = join(root, 'build', `stockadedb-${version}.tgz`);
    // Without the settings that npm has passed on from the repository's .npmrc.
    execFileSync('npm', ['install', '--ignore-scripts=false', '--prefix', directory, file]);
    return target;
  }
  mkdirSync(modules);
  for (const name of readdirSync(join(root, 'node_modules'))) {
    if (!name.startsWith('.')) symlinkSync(join(root, 'node_modules', name), join(modules, name));
  }
  execFileSync(process.execPath, [packager, '--directory', target]);
  return target;
};

test('the npm package runs a cluster, a vector query, the console and a restore', async (t) => {
  const directory = temporaryDirectory(t);
  const target = installPackage(directory);
  const manifest = JSON.parse(readFileSync(join(target, 'package.json'), 'utf8')) as {
    readonly scripts?: unknown;
    readonly dependencies: object;
    readonly devDependencies?: unknown;
    readonly bin: Readonly<Record<string, string>>;
  };
  assert.equal(manifest.scripts, undefined, 'the package has no install scripts');
  assert.equal(manifest.devDependencies, undefined);
  assert.ok('sqlite-vec' in manifest.dependencies, "it brings the binary for the user's platform");
  const programOf = (name: string): string => join(target, manifest.bin[name] ?? '');
  const run = async (name: string, ...args: readonly string[]): Promise<string> => {
    const options = { cwd: directory, timeout: timeoutMs };
    return (await promisify(execFile)(process.execPath, [programOf(name), ...args], options))
      .stdout;
  };
  assert.ok((await run('stockade-certs', '--version')).includes(version));

  const cluster = await Cluster.startFromNothing(isFullSize ? 3 : 1, [], programOf('stockade'));
  t.after(() => cluster.remove());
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
  // The command passes this signal on to the cluster.
  assert.equal(await cluster.stop('SIGTERM'), 0);
});
