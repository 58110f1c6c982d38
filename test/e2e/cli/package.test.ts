// The npm package as installed in node_modules, where Node.js does not run TypeScript.
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { eventually, freePortBase, removeDirectory } from '#test/e2e/support/cluster.ts';

const root = join(import.meta.dirname, '..', '..', '..');

/** An application's directory with the package, and its dependencies as npm lays them out. */
const installPackage = (directory: string): string => {
  const modules = join(directory, 'node_modules');
  mkdirSync(modules, { recursive: true });
  for (const name of readdirSync(join(root, 'node_modules'))) {
    if (!name.startsWith('.')) symlinkSync(join(root, 'node_modules', name), join(modules, name));
  }
  const target = join(modules, 'stockadedb');
  const build = spawnSync(
    process.execPath,
    [join(root, 'tools', 'package.mjs'), '--directory', target],
    {
      encoding: 'utf8',
    },
  );
  assert.equal(build.status, 0, build.stderr);
  return target;
};

test('the npm package runs a cluster from node_modules, with its own command', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-package-'));
  t.after(() => removeDirectory(directory));
  const target = installPackage(directory);
  const manifest = JSON.parse(readFileSync(join(target, 'package.json'), 'utf8')) as {
    readonly scripts?: unknown;
    readonly dependencies: object;
    readonly devDependencies?: unknown;
    readonly bin: Readonly<Record<string, string>>;
    readonly version: string;
  };
  assert.equal(manifest.scripts, undefined, 'the package has no install scripts');
  assert.equal(manifest.devDependencies, undefined);
  assert.ok('sqlite-vec' in manifest.dependencies, "it brings the binary for the user's platform");
  const command = (name: string): string => join(target, manifest.bin[name] ?? '');
  const certs = spawnSync(process.execPath, [command('stockade-certs'), '--version'], {
    encoding: 'utf8',
  });
  assert.match(certs.stdout, new RegExp(manifest.version.replaceAll('.', String.raw`\.`)));

  const portBase = await freePortBase(1);
  const args = [
    'up',
    '--nodes',
    '1',
    '--data',
    join(directory, 'data'),
    '--port-base',
    `${portBase}`,
  ];
  const up = spawn(process.execPath, [command('stockade'), ...args], { cwd: directory });
  const exited = new Promise<number | null>((resolve) => up.once('exit', resolve));
  t.after(() => up.kill('SIGKILL'));
  let output = '';
  for (const stream of [up.stdout, up.stderr]) {
    stream.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
  }
  await eventually(`the cluster is serving: ${output}`, () => {
    assert.equal(up.exitCode, null, output);
    return Promise.resolve(output.includes('Ctrl-C stops everything'));
  });
  const statements = [
    'CREATE TABLE t(a);',
    "INSERT INTO t VALUES('from the package');",
    'CREATE VIRTUAL TABLE v USING vec0(e float[2]);',
    "SELECT a FROM t WHERE a REGEXP '^from' AND NOT EXISTS (SELECT 1 FROM v);",
  ];
  const result = spawnSync(
    process.execPath,
    [
      command('stockade'),
      'shell',
      '--server',
      join(directory, 'data'),
      '--mode',
      'csv',
      ...statements,
    ],
    { encoding: 'utf8' },
  );
  assert.equal(result.stdout, 'a\r\nfrom the package\r\n', result.stderr);
  up.kill('SIGTERM');
  assert.equal(await exited, 0);
});
