// The code cache of bundled programs is used when valid, and rebuilt when damaged or stale.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryDirectory } from '../db/support.ts';

const loader = join(import.meta.dirname, '..', '..', 'tools', 'load-program.cjs');

/** A program that prints a word and whether it was asked to signal the end of startup. */
const program = (t: TestContext) => {
  const directory = temporaryDirectory(t);
  const cache = join(directory, 'build', 'code-cache');
  writeFileSync(join(directory, 'package.json'), '{"type":"commonjs"}');
  writeFileSync(join(directory, 'main.js'), readFileSync(loader, 'utf8').replace("'ROOT'", "'.'"));
  const writeBundle = (word: string): void => {
    const body = `const writeCache = globalThis[Symbol.for('stockade.writeCodeCache')];
      process.stdout.write((() => '${word}')() + (writeCache ? ' miss' : ' hit')); writeCache?.();`;
    writeFileSync(join(directory, 'main.bundle.js'), `(function () { ${body} })`);
  };
  const run = (...options: readonly string[]): string => {
    const args = [...options, join(directory, 'main.js')];
    const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', env: {} });
    return stdout + stderr;
  };
  writeBundle('one');
  return { cache, writeBundle, run, file: () => join(cache, readdirSync(cache).join()) };
};

test('the second start uses the cache of the first, which is private to its user', (t) => {
  const { run, file } = program(t);
  assert.deepEqual([run(), run()], ['one miss', 'one hit']);
  assert.equal(statSync(file()).mode & 0o077, 0);
});

test('the cache of another source of equal length is rejected, although V8 would accept it', (t) => {
  const { run, writeBundle } = program(t);
  run();
  writeBundle('two');
  assert.deepEqual([run(), run()], ['two miss', 'two hit']);
});

test('a damaged, truncated or empty cache is rebuilt', (t) => {
  const { run, file } = program(t);
  run();
  const intact = readFileSync(file());
  const damaged = Buffer.from(intact);
  damaged.write('two', intact.lastIndexOf('one'));
  for (const bytes of [damaged, intact.subarray(0, 100), Buffer.alloc(0)]) {
    writeFileSync(file(), bytes);
    assert.equal(run(), 'one miss');
  }
});

test('a cache created with other V8 options is rebuilt', (t) => {
  const { run } = program(t);
  run();
  assert.deepEqual([run('--no-opt'), run('--no-opt')], ['one miss', 'one hit']);
});

test('the program runs when the cache cannot be written', (t) => {
  const { run, cache } = program(t);
  mkdirSync(dirname(cache));
  writeFileSync(cache, '');
  assert.deepEqual([run(), run()], ['one miss', 'one miss']);
});
