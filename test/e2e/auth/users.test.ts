// Reloading of the auth file, auditing and login throttling on a running node.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { hashPassword } from '#security/auth/hash-password.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

const password = 'a password of the tests';
const entry = { username: 'eve', password: hashPassword(password, 10), perms: ['status'] };
let cluster: Cluster;

before(async () => {
  cluster = await Cluster.start(1);
});
after(() => cluster.remove());

/** Returns 0 if the connection was closed, as it is for a removed user. */
const statusOf = (name: string): Promise<number> =>
  cluster.request(0, '/whoami', { user: { name, password } }).then(
    ({ status }) => status,
    () => 0,
  );

/** Process ids of the API servers, as /status shows them. */
const apiServers = async (): Promise<readonly number[]> => {
  const { json } = await cluster.request(0, '/status');
  return (json as { processes: { api_servers: { pids: number[] } } }).processes.api_servers.pids;
};

test('a user that is added to the file can log in, one that is removed cannot', async () => {
  const original = readFileSync(cluster.file.auth, 'utf8');
  const users = JSON.parse(original) as object[];
  writeFileSync(cluster.file.auth, JSON.stringify([...users, entry]));
  await eventually('eve is added', async () => (await statusOf('eve')) === 200);
  writeFileSync(cluster.file.auth, original);
  await eventually('eve is removed', async () => (await statusOf('eve')) === 401);
});

test('AUTH-10 an invalid auth file is ignored, even by a restarted API server', async () => {
  const original = readFileSync(cluster.file.auth, 'utf8');
  writeFileSync(cluster.file.auth, original.slice(0, -10));
  const reply = await cluster.request(0, '/auth/reload', { method: 'POST' });
  assert.equal(reply.status, 422, reply.text);
  const [apiServer = assert.fail()] = await apiServers();
  process.kill(apiServer, 'SIGKILL');
  const other = await eventually('the restarted API server responds', async () => {
    const pids = await apiServers().catch(() => []);
    return pids.find((pid) => pid !== apiServer);
  });
  assert.notEqual(other, apiServer);
  writeFileSync(cluster.file.auth, original);
  const good = await cluster.request(0, '/auth/reload', { method: 'POST' });
  assert.equal(good.status, 200, good.text);
});

test('AUD-01 AUD-06 actions are recorded in the audit log, and the log verifies', async () => {
  const [node = assert.fail()] = cluster.file.nodes;
  const path = join(node.data, 'audit', 'audit.log');
  await cluster.request(0, '/leader', { method: 'POST' });
  const text = await eventually('the audit line is written', async () => {
    const content = readFileSync(path, 'utf8');
    return (
      content.includes('"action":"POST /leader","status"') && content.endsWith('\n') && content
    );
  });
  const events = text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as { event: string; action?: string; code?: string });
  assert.equal(events[0]?.event, 'start');
  assert.ok(events.some(({ event, code }) => event === 'users' && code === 'auth_file_invalid'));
  assert.ok(events.some(({ action }) => action === 'POST /auth/reload'));
  const intact = await stockade(['audit', 'verify', path]);
  assert.equal(intact.code, 0, intact.stderr);
  const copy = join(cluster.directory, 'copy.log');
  writeFileSync(copy, text.replace('"event":"users"', '"event":"login"'));
  const changed = await stockade(['audit', 'verify', copy]);
  assert.equal(changed.code, 1);
  assert.match(changed.stderr, /line \d+: it was changed/);
});

test('BF-09 AUD-09 during a flood of invented names a user at that address logs in, and the logs stay small', async () => {
  const [node = assert.fail()] = cluster.file.nodes;
  const users = JSON.parse(readFileSync(cluster.file.auth, 'utf8')) as object[];
  const names = ['first', 'second', 'third'];
  writeFileSync(
    cluster.file.auth,
    JSON.stringify([...users, ...names.map((username) => ({ ...entry, username }))]),
  );
  await cluster.request(0, '/auth/reload', { method: 'POST' });
  const audit = (): string => readFileSync(join(node.data, 'audit', 'audit.log'), 'utf8');
  const bytesBefore = audit().length;
  for (const name of names) {
    const flood = Array.from({ length: 50 }, (_, n) =>
      cluster.request(0, n % 2 === 0 ? '/status' : '/invented-path', {
        user: { name: `invented-${name}-${n}${n < 25 ? '' : '\u0001'.repeat(700)}`, password },
      }),
    );
    assert.equal(await statusOf(name), 200);
    await Promise.all(flood);
  }
  await eventually('the last login is recorded', async () => audit().includes('"user":"third"'));
  assert.ok(audit().length - bytesBefore < 15_000);
  assert.doesNotMatch(
    audit() + readFileSync(join(node.data, '..', 'node.log'), 'utf8'),
    /invented/,
  );
});
