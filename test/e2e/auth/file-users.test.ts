// Users that a tool, such as a kubelet, distributes as a file to each node.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { hashPassword } from '#security/auth/hash-password.ts';
import { prepareEmptyCluster, runThree } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

/** The longest that a kubelet needs to update a mounted Secret. */
const distributionMs = 90_000;

test('with auth.source=file, users_differ waits for the file to arrive, but not forever', async (t) => {
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  await runThree(cluster, '--auth.source', 'file');
  const authPath = (at: number): string => cluster.node(at).pathOf('auth.json');
  const hasAlarm = async (): Promise<boolean> =>
    (await cluster.request(1, '/status')).text.includes('users_differ');
  const users = JSON.parse(readFileSync(authPath(0), 'utf8')) as readonly object[];
  const app = { username: 'app', password: hashPassword('a password', 10), perms: ['query'] };
  const newFile = JSON.stringify([...users, app]);

  const changedMs = performance.now();
  writeFileSync(authPath(1), newFile);
  await eventually('the alarm is raised', hasAlarm);
  assert.ok(performance.now() - changedMs > distributionMs);

  for (const at of [0, 2]) writeFileSync(authPath(at), newFile);
  await eventually('the alarm is cleared', async () => !(await hasAlarm()));
});
