// Reloading the auth file when it changes on disk.
import assert from 'node:assert/strict';
import { chmodSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { FileGroup } from '#base/configured-files/file-group.ts';
import { CodedError } from '#base/errors.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { readPrivateText } from '#config/data-directory/node-files.ts';
import type { UsersReply } from '#security/auth/auth-file-watcher.ts';
import { AuthFileWatcher, failedReload } from '#security/auth/auth-file-watcher.ts';

const reloadedReply: UsersReply = {
  kind: 'reloaded',
  reload: {
    added: [],
    removed: [],
    changed: [],
    issued: [],
    revoked: [],
    newPasswords: [],
    newRights: [],
    editedTokens: [],
    granted: [],
  },
  cutOff: 0,
};

const setUp = async (context: TestContext) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-watcher-'));
  const path = join(directory, 'auth.json');
  const write = (text: string): void => writeFileSync(path, text, { mode: 0o600 });
  write('first');
  /** Texts passed to the API servers, which refuse those containing `error`. */
  const applied: string[] = [];
  const files = new FileGroup(() => [path]);
  await files.load();
  const watcher = new AuthFileWatcher({
    path,
    files,
    read: () => readPrivateText(path, files),
    apply: (text) => {
      applied.push(text);
      if (text === 'during a restart' && applied.length === 1)
        return Promise.resolve(failedReload(new CodedError('not_ready', 'no API server')));
      const error = text.includes('bad')
        ? new CodedError('auth_file_invalid', 'line 1')
        : undefined;
      return Promise.resolve(error === undefined ? reloadedReply : failedReload(error));
    },
    onReloaded: () => {},
    log: createLogger('silent', 'json', { node: 'n1', part: 'node' }),
  });
  context.after(() => {
    watcher.close();
    rmSync(directory, { recursive: true, force: true });
  });
  return { path, write, applied, watcher };
};

const until = async (condition: () => boolean): Promise<void> => {
  while (!condition()) await new Promise((resolve) => setTimeout(resolve, 10));
};

test('a changed or renamed-over file is reloaded automatically', async (context) => {
  const { path, write, applied, watcher } = await setUp(context);
  watcher.watch();
  write('second');
  await until(() => watcher.text === 'second');
  writeFileSync(`${path}.new`, 'third', { mode: 0o600 });
  renameSync(`${path}.new`, path);
  await until(() => watcher.text === 'third');
  assert.deepEqual(applied, ['second', 'third']);
});

test('AUTH-10 an invalid file is tried once, and the last valid text stays in use', async (context) => {
  const { write, applied, watcher } = await setUp(context);
  watcher.watch();
  write('bad');
  await until(() => applied.length === 1);
  write('good again');
  await until(() => watcher.text === 'good again');
  assert.deepEqual(applied, ['bad', 'good again'], 'the invalid file is not retried on every poll');
});

test('a change that found no API server running is tried again', {
  timeout: 60_000,
}, async (context) => {
  const { write, applied, watcher } = await setUp(context);
  watcher.watch();
  write('during a restart');
  await until(() => watcher.text === 'during a restart' || context.signal.aborted);
  assert.deepEqual(applied, ['during a restart', 'during a restart']);
});

test('PERM-04 a world-readable or missing file is refused', async (context) => {
  const { path, write, applied, watcher } = await setUp(context);
  write('second');
  chmodSync(path, 0o644);
  const worldReadable = await watcher.reload('test');
  assert.ok(
    worldReadable.kind === 'kept' && worldReadable.code === 'file_permissions',
    JSON.stringify(worldReadable),
  );
  rmSync(path);
  const missing = await watcher.reload('test');
  assert.ok(missing.kind === 'kept' && missing.code === 'config_invalid', JSON.stringify(missing));
  assert.equal(watcher.text, 'first');
  assert.deepEqual(applied, []);
});

test('reloads are serialized, and each reads the current text', async (context) => {
  const { write, applied, watcher } = await setUp(context);
  write('second');
  const replies = await Promise.all([watcher.reload('a'), watcher.reload('b')]);
  assert.deepEqual(
    replies.map(({ kind }) => kind),
    ['reloaded', 'reloaded'],
  );
  assert.deepEqual(applied, ['second', 'second']);
  assert.equal(watcher.text, 'second');
});
