// Compiled code that shipped programs keep between their starts: used when it is right, and never
// when it is damaged or of another source.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryDirectory } from '../db/support.ts';

const loader = join(import.meta.dirname, '..', '..', 'tools', 'load-program.cjs');

/** A program that says a word, and whether it was asked to tell the end of its start. */
const program = (t: TestContext) => {
  const directory = temporaryDirectory(t);
  const cache = join(directory, 'build', 'code-cache');
  writeFileSync(join(directory, 'package.json'), '{"type":"commonjs"}');
  writeFileSync(join(directory, 'main.js'), readFileSync(loader, 'utf8').replace("'ROOT'", "'.'"));
  const say = (word: string): void => {
    const body = `const keep = globalThis[Symbol.for('stockade.keepCode')];
      process.stdout.write((() => '${word}')() + (keep ? ' again' : ' kept')); keep?.();`;
    writeFileSync(join(directory, 'main.bundle.js'), `(function () { ${body} })`);
  };
  const run = (...options: readonly string[]): string => {
    const words = [...options, join(directory, 'main.js')];
    const { stdout, stderr } = spawnSync(process.execPath, words, { encoding: 'utf8', env: {} });
    return stdout + stderr;
  };
  say('one');
  return { cache, say, run, file: () => join(cache, readdirSync(cache).join()) };
};

test('the second start runs what the first has compiled, which only its user may read', (t) => {
  const { run, file } = program(t);
  assert.deepEqual([run(), run()], ['one again', 'one kept']);
  assert.equal(statSync(file()).mode & 0o077, 0);
});

test('code of another source of the same length is not run (V8 alone would)', (t) => {
  const { run, say } = program(t);
  run();
  say('two');
  assert.deepEqual([run(), run()], ['two again', 'two kept']);
});

test('code that is damaged, cut off or empty is made again', (t) => {
  const { run, file } = program(t);
  run();
  const whole = readFileSync(file());
  const damaged = Buffer.from(whole);
  damaged.write('two', whole.lastIndexOf('one'));
  for (const bytes of [damaged, whole.subarray(0, 100), Buffer.alloc(0)]) {
    writeFileSync(file(), bytes);
    assert.equal(run(), 'one again');
  }
});

test('code that V8 refuses, being made with other options, is made again', (t) => {
  const { run } = program(t);
  run();
  assert.deepEqual([run('--no-opt'), run('--no-opt')], ['one again', 'one kept']);
});

test('where nothing can be kept the program runs all the same', (t) => {
  const { run, cache } = program(t);
  mkdirSync(dirname(cache));
  writeFileSync(cache, '');
  assert.deepEqual([run(), run()], ['one again', 'one again']);
});
