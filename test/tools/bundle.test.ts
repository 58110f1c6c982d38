// A program that runs from a checkout keeps its code while the sources change.
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, symlinkSync, unlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryDirectory } from '../db/support.ts';

const root = join(import.meta.dirname, '..', '..');

/** Prints its path, waits for its input to end, and then starts a child, as a node does. */
const mainProgram = `import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
console.log(process.argv[1]);
process.stdin.resume().on('end', () => {
  const child = fileURLToPath(new URL('./child-main.ts', import.meta.url));
  execFileSync(process.execPath, [child], { stdio: 'inherit' });
});`;

/** A checkout with the real tools and two tiny programs. */
const createCheckout = (t: TestContext) => {
  const directory = temporaryDirectory(t);
  for (const name of ['src/cli', 'src/console', 'certs-tool']) {
    mkdirSync(join(directory, name), { recursive: true });
  }
  for (const name of ['tools', 'package.json']) {
    cpSync(join(root, name), join(directory, name), { recursive: true });
  }
  for (const name of ['index.html', 'icon.svg', 'console.tsx', 'console.css']) {
    writeFileSync(join(directory, 'src/console', name), '');
  }
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
  writeFileSync(join(directory, 'src/cli/main.ts'), mainProgram);
  return {
    directory,
    command: join(directory, 'tools', 'stockade.mjs'),
    editChild: (word: string) =>
      writeFileSync(join(directory, 'src/cli/child-main.ts'), `console.log('${word}');`),
  };
};

test('without its dependencies, the command says how to install them', (t) => {
  const { directory, command } = createCheckout(t);
  unlinkSync(join(directory, 'node_modules'));
  const { status, stderr } = spawnSync(process.execPath, [command], { encoding: 'utf8' });
  assert.equal(status, 1);
  assert.match(stderr, /^stockade: the dependencies are not installed\. Run `npm ci` in \/.*\n$/);
});

test('a running program keeps its build after an edit; an unused build is deleted', async (t) => {
  const { command, editChild } = createCheckout(t);
  const runCommand = () => spawnSync(process.execPath, [command], { encoding: 'utf8' }).stdout;
  editChild('old');
  const running = spawn(process.execPath, [command]);
  t.after(() => running.stdin.end());
  const [firstLine] = await once(running.stdout, 'data');
  const oldProgram = String(firstLine).trim();

  editChild('new');
  assert.match(runCommand(), /^new$/m);
  running.stdin.end();
  const [output] = await Promise.all([running.stdout.toArray(), once(running, 'exit')]);
  assert.equal(output.join(''), 'old\n');

  runCommand();
  assert.equal(existsSync(oldProgram), false);
});
