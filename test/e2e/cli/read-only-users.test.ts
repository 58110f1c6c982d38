// `stockade user` where the auth file cannot be replaced, as in a pod that mounts it from a Secret.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { createAuthFile } from '#cli/users/auth-file-edit.ts';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import { stockade } from '#test/harness/command.ts';
import { mountSmallDisk } from '#test/support/small-disk.ts';

test('a change of an auth file on a read-only volume says where to make it', async (t) => {
  const volume = mountSmallDisk(t, 2 ** 20);
  if (volume === undefined) return skipOutsideCi(t, 'mounting is not permitted');
  const path = join(volume, 'auth.json');
  createAuthFile(path, [{ username: 'admin', password: null, perms: ['admin'] }]);
  execFileSync('/bin/mount', ['-o', 'remount,ro', volume]);
  const { stderr } = await stockade(['user', 'grant', 'admin', 'query', '--file', path]);
  assert.match(stderr, /is on a read-only file system.*the Secret NAME-auth/s);
});
