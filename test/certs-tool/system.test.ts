// File creation, permissions and symbolic links on a real file system.
import assert from 'node:assert/strict';
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { diskFiles, publicMode, secretMode } from '#certs-tool/system.ts';
import { temporaryDirectory } from './fixture.ts';

const modeOf = (path: string): number => lstatSync(path).mode & 0o777;

const freshPath = (context: TestContext): string => join(temporaryDirectory(context), 'file');

for (const mask of [0o000, 0o022, 0o077, 0o777]) {
  test(`PERM-05 under umask ${mask.toString(8)} keys are 0600, certificates 0644, directories 0700`, (context) => {
    const directory = temporaryDirectory(context);
    const before = process.umask(mask);
    context.after(() => process.umask(before));
    const inner = join(directory, 'inner');
    // A umask of 0777 removes even the owner's permissions from a new directory.
    if (mask === 0o777) mkdirSync(inner);
    else diskFiles.ensureDirectory(inner);
    if (mask === 0o777) chmodSync(inner, 0o700);
    const [key, crt, log] = ['a.key', 'a.crt', 'a.jsonl'].map((name) => join(inner, name));
    assert.ok(key !== undefined && crt !== undefined && log !== undefined);
    diskFiles.createAll([
      { path: key, text: 'k', mode: secretMode },
      { path: crt, text: 'c', mode: publicMode },
    ]);
    diskFiles.replace({ path: key, text: 'k2', mode: secretMode });
    diskFiles.appendLine(log, 'line');
    assert.equal(modeOf(key), 0o600);
    assert.equal(modeOf(crt), 0o644);
    assert.equal(modeOf(log) & 0o077, 0);
    assert.equal(modeOf(inner), 0o700);
  });
}

test('if one file of a set exists, none is written', (context) => {
  const directory = temporaryDirectory(context);
  const [one, two] = [join(directory, 'one'), join(directory, 'two')];
  writeFileSync(two, 'mine');
  const set = [one, two].map((path) => ({ path, text: 'new', mode: secretMode }));
  assert.throws(() => diskFiles.createAll(set), { code: 'already_exists' });
  assert.equal(readFileSync(two, 'utf8'), 'mine');
  assert.deepEqual(readdirSync(directory), ['two']);
});

test('a file that appears after the existence check is not overwritten', (context) => {
  const path = freshPath(context);
  const twice = ['first', 'second'].map((text) => ({ path, text, mode: secretMode }));
  assert.throws(() => diskFiles.createAll(twice), { code: 'already_exists' });
});

test('when a later file of a set fails the earlier ones are removed', (context) => {
  const directory = temporaryDirectory(context);
  const set = [join(directory, 'one'), join(directory, 'missing', 'two')].map((path) => ({
    path,
    text: 'new',
    mode: secretMode,
  }));
  assert.throws(() => diskFiles.createAll(set), { code: 'storage_failed' });
  assert.deepEqual(readdirSync(directory), []);
});

test('PERM-03 a symbolic link at a key path is rejected, even if it dangles', (context) => {
  const directory = temporaryDirectory(context);
  const [link, target] = [join(directory, 'node.key'), join(directory, 'target')];
  symlinkSync(target, link);
  const create = () => diskFiles.createAll([{ path: link, text: 'secret', mode: secretMode }]);
  assert.throws(create, { code: 'already_exists' });
  assert.ok(!existsSync(target));
  writeFileSync(target, 'theirs');
  assert.throws(create, { code: 'already_exists' });
  assert.throws(() => diskFiles.appendLine(link, 'line'), { code: 'storage_failed' });
  assert.equal(readFileSync(target, 'utf8'), 'theirs');
});

test('replacing a symbolic link does not modify its target', (context) => {
  const directory = temporaryDirectory(context);
  const [link, target] = [join(directory, 'node.crt'), join(directory, 'target')];
  writeFileSync(target, 'theirs');
  symlinkSync(target, link);
  // A leftover temporary file must neither block nor redirect the write.
  symlinkSync(target, `${link}.new`);
  diskFiles.replace({ path: link, text: 'new', mode: publicMode });
  assert.ok(lstatSync(link).isFile());
  assert.equal(readFileSync(target, 'utf8'), 'theirs');
  assert.deepEqual(readdirSync(directory), ['node.crt', 'target']);
});

test('PERM-01 a secret that others can read, or that is a link, is refused', (context) => {
  const path = freshPath(context);
  writeFileSync(path, 'secret', { mode: 0o600 });
  assert.equal(diskFiles.readSecret(path), 'secret');
  for (const mode of [0o640, 0o604, 0o620, 0o610]) {
    chmodSync(path, mode);
    assert.throws(() => diskFiles.readSecret(path), { code: 'file_permissions' });
  }
  chmodSync(path, 0o600);
  symlinkSync(path, `${path}.link`);
  assert.throws(() => diskFiles.readSecret(`${path}.link`), { code: 'storage_failed' });
});

test('PERM-04 a directory that others can write to, or that is a link, is refused', (context) => {
  const directory = temporaryDirectory(context);
  const inner = join(directory, 'inner');
  diskFiles.ensureDirectory(inner);
  symlinkSync(inner, join(directory, 'link'));
  assert.throws(() => diskFiles.ensureDirectory(join(directory, 'link')), {
    code: 'file_permissions',
  });
  for (const mode of [0o770, 0o702, 0o777]) {
    chmodSync(inner, mode);
    assert.throws(() => diskFiles.ensureDirectory(inner), { code: 'file_permissions' });
  }
});

test('reading a directory, an oversized file or a missing file fails', (context) => {
  const path = freshPath(context);
  writeFileSync(path, 'x'.repeat(11));
  assert.equal(diskFiles.readText(path, 11).length, 11);
  assert.throws(() => diskFiles.readText(path, 10), { message: /larger than 10 bytes/ });
  assert.throws(() => diskFiles.readText(join(path, '..')), { message: /not a regular file/ });
  assert.throws(() => diskFiles.readText(`${path}.no`), { message: /no such file/ });
});
