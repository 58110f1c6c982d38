// Ownership and permission checks for secret files.
import assert from 'node:assert/strict';
import { chmodSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { readPrivateFile, requirePrivate } from '#base/io/private-path.ts';

const isExposed = (pattern: RegExp) => (error: unknown) =>
  error instanceof CodedError && error.code === 'file_permissions' && pattern.test(error.message);

test('PERM-01 a secret accessible to other users is refused with its mode and a fix', (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-io-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  const path = join(directory, 'key');
  writeFileSync(path, 'secret');
  for (const mode of [0o644, 0o604, 0o602, 0o601]) {
    chmodSync(path, mode);
    assert.throws(
      () => readPrivateFile(path, 100, systemFiles),
      (error) =>
        isExposed(new RegExp(`key has mode 0${mode.toString(8)}`))(error) &&
        error instanceof CodedError &&
        error.details.hint === `chmod 0600 ${path}`,
    );
  }
  for (const mode of [0o600, 0o400, 0o440, 0o660]) {
    chmodSync(path, mode);
    assert.equal(readPrivateFile(path, 100, systemFiles).toString(), 'secret');
  }
});

test('PERM-01 a secret that is open to a group of other users is refused', () => {
  const group = Math.max(...(process.getgroups?.() ?? [])) + 1;
  const status = { kind: 'file', bytes: 1, owner: 0, group } as const;
  for (const mode of [0o640, 0o620]) {
    assert.throws(() => requirePrivate('/key', { ...status, mode }), isExposed(/has mode/));
  }
  requirePrivate('/key', { ...status, mode: 0o600 });
});

test('PERM-02 a secret owned by another user is refused, unless that user is root', () => {
  const self = process.geteuid?.() ?? 0;
  const status = { kind: 'file', bytes: 1, mode: 0o600 } as const;
  assert.throws(
    () => requirePrivate('/key', { ...status, owner: self + 1 }),
    isExposed(/belongs to user/),
  );
  requirePrivate('/key', { ...status, owner: self });
  requirePrivate('/key', { ...status, owner: 0 });
});

test('the hint for root does not suggest changing the owner', (context) => {
  const status = { kind: 'file', bytes: 1, mode: 0o600, owner: 999 } as const;
  const hintFor = (self: number): string => {
    context.mock.method(process as { geteuid(): number }, 'geteuid', () => self);
    try {
      requirePrivate('/auth.json', status);
    } catch (error) {
      if (error instanceof CodedError) return error.details.hint ?? '';
    }
    return '';
  };
  assert.match(hintFor(0), /^Run the same command as that user: runuser/);
  assert.equal(hintFor(1000), 'Run as the owner, or: chown 1000 /auth.json');
});

test('PERM-03 a link to an exposed secret, a directory and a file that is too large are refused', (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-io-'));
  context.after(() => rmSync(directory, { recursive: true, force: true }));
  const path = join(directory, 'key');
  writeFileSync(path, 'secret', { mode: 0o600 });
  writeFileSync(`${path}.open`, 'secret');
  chmodSync(`${path}.open`, 0o666);
  symlinkSync(`${path}.open`, join(directory, 'link'));
  assert.throws(
    () => readPrivateFile(join(directory, 'link'), 100, systemFiles),
    isExposed(/link has mode 0666/),
  );
  assert.throws(
    () => readPrivateFile(directory, 100, systemFiles),
    isExposed(/not a regular file/),
  );
  assert.throws(() => readPrivateFile(path, 5, systemFiles), /larger than 5 bytes/);
});
