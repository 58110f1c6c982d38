// The check of `stockade user apply` on a node's edited copy of the replicated users.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { requireCurrentCopy } from '#cli/users/import-command.ts';
import { replicatedUsersMarker } from '#protocol/admin-rpc.ts';
import { diffUsers, lenientRules, parseAuthFile, usersDigest } from '#security/auth/auth-file.ts';

const data = mkdtempSync(join(tmpdir(), 'stockade-apply-'));
after(() => rmSync(data, { recursive: true }));

const fileOf = (...names: string[]): string =>
  JSON.stringify(names.map((username) => ({ username, password: null, perms: ['all'] })));

const check = (files: { copied: string; edited: string; current: string }): void => {
  writeFileSync(join(data, replicatedUsersMarker), usersDigest(files.copied));
  const parse = (text: string) => parseAuthFile(text, lenientRules);
  requireCurrentCopy(diffUsers(parse(files.current), parse(files.edited)), data, files.current);
};

test('an edit that removes a user is refused only if it may also remove what was added since', () => {
  const [copied, edited] = [fileOf('app', 'eve'), fileOf('app')];
  check({ copied, edited, current: copied });
  assert.throws(() => check({ copied, edited, current: fileOf('app', 'eve', 'later') }), {
    code: 'safety_check',
    message: /removed users: eve, later/,
  });
});
