// Atomic directory creation leaves no keys behind and never removes what it does not own.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { createDirectoryAtomically, createTextWriter } from '#cli/atomic-directory.ts';

const effects = { files: systemFiles, random: cryptoRandom };

const createParent = (t: TestContext): string => {
  const parent = mkdtempSync(join(tmpdir(), 'stockade-atomic-'));
  t.after(() => rmSync(parent, { recursive: true, force: true }));
  return parent;
};

/** Creates the directory as a command would. */
const create = (root: string): void =>
  createDirectoryAtomically(root, effects, (directory) =>
    createTextWriter(effects)(join(directory, 'ca.key'), 'secret'),
  );

const moduleUrl = (path: string): string =>
  JSON.stringify(new URL(`../../src/${path}`, import.meta.url).href);

/**
 * Starts a process that blocks after writing a key into its temporary directory. Like a real
 * command, it has already yielded to the event loop.
 */
const startBlockedCreator = async (t: TestContext, root: string) => {
  const text = `
    import { readFile } from 'node:fs/promises';
    import { createDirectoryAtomically, createTextWriter } from ${moduleUrl('cli/atomic-directory.ts')};
    import { systemFiles } from ${moduleUrl('base/io/file-system.ts')};
    import { cryptoRandom } from ${moduleUrl('base/io/random.ts')};
    const effects = { files: systemFiles, random: cryptoRandom };
    await readFile(new URL(${moduleUrl('base/io/random.ts')}));
    createDirectoryAtomically(${JSON.stringify(root)}, effects, (directory) => {
      createTextWriter(effects)(directory + '/ca.key', 'secret');
      process.stdout.write('inside');
      const cell = new Int32Array(new SharedArrayBuffer(4));
      while (systemFiles.status(${JSON.stringify(`${root}.go`)}) === undefined) {
        Atomics.wait(cell, 0, 0, 20);
      }
    });`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', text], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exit: Promise<unknown[]> = once(child, 'close');
  const kill = async (): Promise<void> => {
    child.kill('SIGKILL');
    await exit;
  };
  t.after(kill);
  await once(child.stdout, 'data');
  return { kill, child, exit };
};

const listTemporaries = (parent: string): readonly string[] =>
  readdirSync(parent).filter((name) => name.endsWith('.tmp'));

test('a failure removes the temporary directory and reports its cause', (t) => {
  const parent = createParent(t);
  const root = join(parent, 'n1');
  const failing = (): void =>
    createDirectoryAtomically(root, effects, (directory) => {
      mkdirSync(join(directory, 'authority'));
      writeFileSync(join(directory, 'authority', 'ca.key'), 'secret');
      throw new Error('the passphrase is too short');
    });
  assert.throws(failing, /the passphrase is too short/);
  assert.deepEqual(readdirSync(parent), []);
});

test('a file system that keeps no modes is named before any key is written', (t) => {
  const parent = createParent(t);
  // As drive C under WSL, it ignores the mode that it is given.
  const createDirectory = (path: string) => systemFiles.createDirectory(path, 0o777);
  const files = { ...systemFiles, createDirectory };
  assert.throws(
    () => createDirectoryAtomically(join(parent, 'n1'), { ...effects, files }, () => assert.fail()),
    ({ message, details }: CodedError) =>
      /the file system of \S+\/n1 does not keep file modes.* --data DIR/.test(
        message + details.hint,
      ),
  );
  assert.deepEqual(readdirSync(parent), []);
});

test('of two runs that create the same directory, the first wins and the second is refused', (t) => {
  const parent = createParent(t);
  const root = join(parent, 'n1');
  const second = (): void =>
    createDirectoryAtomically(root, effects, (directory) => {
      writeFileSync(join(directory, 'ca.key'), 'of the second');
      create(root);
    });
  assert.throws(second, { code: 'already_exists' });
  assert.deepEqual(readdirSync(parent), ['n1']);
  assert.equal(readFileSync(join(root, 'ca.key'), 'utf8'), 'secret');
});

test('the next run removes the temporary directory of a killed run', async (t) => {
  const parent = createParent(t);
  const root = join(parent, 'n1');
  const { kill } = await startBlockedCreator(t, root);
  await kill();
  assert.equal(listTemporaries(parent).length, 1);
  create(join(parent, 'n10'));
  create(join(parent, 'n'));
  assert.equal(listTemporaries(parent).length, 1, 'an unrelated directory is kept');
  create(root);
  assert.deepEqual(readdirSync(parent), ['n', 'n1', 'n10']);
});

test('the temporary directory of a live process is kept', async (t) => {
  const parent = createParent(t);
  const root = join(parent, 'n1');
  await startBlockedCreator(t, root);
  const [temporary = ''] = listTemporaries(parent);
  create(root);
  assert.deepEqual(listTemporaries(parent), [temporary]);
  assert.ok(existsSync(join(parent, temporary, 'ca.key')));
});

test('Ctrl-C takes effect after the directory is complete', async (t) => {
  const parent = createParent(t);
  const root = join(parent, 'n1');
  const { child, exit } = await startBlockedCreator(t, root);
  child.kill('SIGINT');
  writeFileSync(`${root}.go`, '');
  assert.deepEqual(await exit, [null, 'SIGINT']);
  assert.deepEqual(readdirSync(parent), ['n1', 'n1.go']);
  assert.deepEqual(readdirSync(root), ['.gitignore', 'ca.key']);
});

test('a directory of uncertain origin is kept', async (t) => {
  const parent = createParent(t);
  const root = join(parent, 'n1');
  const { kill } = await startBlockedCreator(t, root);
  await kill();
  const [leftover = ''] = listTemporaries(parent);
  rmSync(join(parent, leftover), { recursive: true });
  const elsewhere = join(parent, 'elsewhere');
  mkdirSync(elsewhere, { mode: 0o700 });
  writeFileSync(join(elsewhere, 'kept'), '');
  const otherScope = leftover.replace(/-[0-9a-f]{8}-/, '-00000000-');
  const withRandomPart = (hex: string): string =>
    leftover.replace(/[0-9a-f]{8}\.tmp$/, `${hex}.tmp`);
  symlinkSync(elsewhere, join(parent, withRandomPart('0000000a')));
  writeFileSync(join(parent, withRandomPart('0000000b')), '');
  mkdirSync(join(parent, withRandomPart('0000000c')));
  chmodSync(join(parent, withRandomPart('0000000c')), 0o755);
  for (const name of [otherScope, 'n1.0123abcd.tmp', 'n1.notes.tmp', `${leftover}.tmp`]) {
    mkdirSync(join(parent, name), { mode: 0o700 });
  }
  const before = readdirSync(parent);
  create(root);
  assert.deepEqual(readdirSync(parent), [...before, basename(root)].sort());
  assert.deepEqual(readdirSync(elsewhere), ['kept']);
});

test('a leftover is only reported if other users could replace it with a link', async (t) => {
  const parent = createParent(t);
  const root = join(parent, 'n1');
  const { kill } = await startBlockedCreator(t, root);
  await kill();
  chmodSync(parent, 0o777);
  create(root);
  assert.equal(listTemporaries(parent).length, 1);
  chmodSync(parent, 0o1777);
  rmSync(root, { recursive: true });
  create(root);
  assert.equal(listTemporaries(parent).length, 0, 'the sticky bit prevents replacement');
});
