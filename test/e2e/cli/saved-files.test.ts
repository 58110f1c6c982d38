// Every command that saves a file looks at what is at its target.
import assert from 'node:assert/strict';
import { lstatSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { stockade } from '#test/harness/command.ts';
import { initFirst, prepareEmptyCluster } from '#test/harness/join.ts';

process.umask(0o077);

test('no command replaces a link, or a database that has a WAL', async (t) => {
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  await initFirst(cluster);
  const data = ['--data', cluster.node(0).directory];
  await cluster.command(['run', ...data]).waitForOutput(/serving/);
  const pathOf = (name: string): string => join(cluster.directory, name);
  const [file, link, store] = [pathOf('db'), pathOf('link'), pathOf('store.json')];
  // A backup leaves nothing beside itself that would stop the next one.
  for (const options of [[], ['--gzip']]) {
    const { code, stderr } = await stockade(['backup', file, ...options, ...data]);
    assert.equal(code, 0, stderr);
  }

  const before = readFileSync(file);
  writeFileSync(`${file}-wal`, '');
  symlinkSync('/dev/stdout', link);
  writeFileSync(store, JSON.stringify({ type: 'directory', path: cluster.directory }));
  for (const [target, refusal] of [
    [file, /db-wal exists/],
    [link, /is a link.* - for standard output/s],
  ] as const) {
    for (const command of [
      ['backup', target],
      ['dump', target],
      ['shell', `.backup ${target}`],
      ['restore', '--store', store, '--force', '--output', target],
    ]) {
      const { code, stderr } = await stockade([...command, ...data]);
      assert.notEqual(code, 0);
      assert.match(stderr, refusal);
    }
  }
  assert.deepEqual(readFileSync(file), before);
  assert.ok(lstatSync(link).isSymbolicLink());

  const [users, usersLink] = [pathOf('users.json'), pathOf('users-link')];
  writeFileSync(users, (await stockade(['user', 'export', ...data])).stdout);
  symlinkSync(users, usersLink);
  const unedited = readFileSync(users, 'utf8');
  const { stderr } = await stockade(['user', 'token', 'add', 'admin', '--file', usersLink]);
  assert.notEqual(readFileSync(users, 'utf8'), unedited, stderr);
});
