// The real FileSystem: modes, symbolic links, directory operations and writes.
import assert from 'node:assert/strict';
import { chmodSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { isDiskFull, systemErrorCode, systemErrorText, systemFiles } from '#base/io/file-system.ts';

const temporaryDirectory = (context: TestContext): string => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-io-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
};

const hasCode = (code: string) => (error: unknown) => systemErrorCode(error) === code;

test('PERM-05 modes default to 0600 and 0700 and ignore the umask', (context) => {
  const directory = temporaryDirectory(context);
  const before = process.umask();
  context.after(() => process.umask(before));
  for (const umask of [0o000, 0o077, 0o777]) {
    process.umask(umask);
    const path = (name: string): string => join(directory, `${umask}-${name}`);
    systemFiles.create(path('file')).close();
    systemFiles.create(path('public'), 0o644).close();
    systemFiles.createDirectory(path('directory'));
    assert.equal(systemFiles.status(path('file'))?.mode, 0o600);
    assert.equal(systemFiles.status(path('public'))?.mode, 0o644);
    assert.equal(systemFiles.status(path('directory'))?.mode, 0o700);
  }
});

test('a write in parts is read back at its position, and reads stop at the end', (context) => {
  const file = systemFiles.create(join(temporaryDirectory(context), 'file'));
  const parts = Array.from({ length: 40 }, (_, at) => Buffer.alloc(at % 3 === 0 ? 0 : at, at));
  file.write(parts, 5);
  file.syncData();
  const expected = Buffer.concat([Buffer.alloc(5), ...parts]);
  const read = Buffer.alloc(expected.length + 10);
  assert.equal(file.read(read, 0), expected.length);
  assert.ok(read.subarray(0, expected.length).equals(expected));
  assert.equal(file.read(read, 1_000_000), 0);
  assert.equal(file.status().bytes, expected.length);
  file.close();
});

test('create fails if the path exists, even as a symbolic link', (context) => {
  const directory = temporaryDirectory(context);
  const target = join(directory, 'target');
  const link = join(directory, 'link');
  writeFileSync(target, 'kept');
  symlinkSync(target, link);
  assert.throws(() => systemFiles.create(target), hasCode('EEXIST'));
  assert.throws(() => systemFiles.create(link), hasCode('EEXIST'));
  assert.throws(() => systemFiles.createDirectory(link), hasCode('EEXIST'));
  assert.throws(() => systemFiles.open(link, 'read'), hasCode('ELOOP'));
  assert.equal(systemFiles.status(link)?.kind, 'link');
  assert.equal(systemFiles.status(join(directory, 'nothing')), undefined);
});

test('names are listed sorted, renamed, linked and removed', (context) => {
  const directory = temporaryDirectory(context);
  const at = (name: string): string => join(directory, name);
  for (const name of ['b', 'a', 'c']) systemFiles.create(at(name)).close();
  systemFiles.rename(at('c'), at('d'));
  systemFiles.link(at('d'), at('e'));
  systemFiles.remove(at('a'));
  systemFiles.syncDirectory(directory);
  assert.deepEqual(systemFiles.list(directory), ['b', 'd', 'e']);
  assert.throws(() => systemFiles.link(at('d'), at('b')), hasCode('EEXIST'));
});

test('a file opened for reading cannot be written', (context) => {
  const path = join(temporaryDirectory(context), 'file');
  systemFiles.create(path).close();
  chmodSync(path, 0o600);
  const file = systemFiles.open(path, 'read');
  assert.throws(() => file.write([Buffer.from('x')], 0), hasCode('EBADF'));
  file.close();
});

test('disk space is reported', (context) => {
  const { freeBytes, totalBytes } = systemFiles.space(temporaryDirectory(context));
  assert.ok(freeBytes > 0 && freeBytes <= totalBytes);
});

test('unnamed errno values get a name, and an exceeded quota counts as a full disk', () => {
  const number = constants.errno.EDQUOT;
  const code = `Unknown system error -${number}`;
  const quota = Object.assign(new Error(`${code}: ${code}, write`), { errno: -number, code });
  assert.equal(systemErrorCode(quota), 'EDQUOT');
  assert.equal(systemErrorText(quota), 'EDQUOT, write');
  assert.equal(isDiskFull(quota), true);
  const broken = Object.assign(new Error('EIO: i/o error, write'), { code: 'EIO' });
  assert.equal(systemErrorText(broken), 'EIO: i/o error, write');
  assert.equal(isDiskFull(broken), false);
});
