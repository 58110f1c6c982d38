// Replicated users on three nodes made by `init` and `join`. The tests build on each other.
import assert from 'node:assert/strict';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { idOfToken } from '#security/auth/credentials.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import { compactLog } from '#test/e2e/support/writes.ts';
import { type Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { type RunningCommand, stockade } from '#test/harness/command.ts';
import { prepareEmptyCluster, runThree } from '#test/harness/join.ts';
import { retryUntilReady } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';

const password = 'a password of the tests';
const hash = hashPassword(password, 10);
const basic = (name: string): string => `Basic ${btoa(`${name}:${password}`)}`;
const entry = (username: string) => ({ username, password: hash, perms: ['query'] });

let cluster: Cluster;
let nodes: RunningCommand[] = [];
let revokedHeader = '';

const authPath = (at: number): string => cluster.node(at).pathOf('auth.json');
const usersAt = (at: number) => JSON.parse(readFileSync(authPath(at), 'utf8')) as object[];
const run = (at: number, ...args: string[]) =>
  stockade([...args, '--data', cluster.node(at).directory]);

const runUserCommand = async (at: number, ...args: string[]) => {
  const result = await run(at, 'user', ...args);
  assert.equal(result.code, 0, result.stderr);
  return result;
};

/** The status of a read that the node serves without the leader; 0 if it does not listen. */
const readStatus = (at: number, authorization: string): Promise<number> =>
  cluster.request(at, '/db/query?level=none&q=SELECT+1', { headers: { authorization } }).then(
    ({ status }) => status,
    () => 0,
  );

const start = (at: number, ...flags: string[]): void => {
  nodes[at] = cluster.node(at).start(...flags);
};

const waitForAlarm = (at: number, name: string, isRaised: boolean) =>
  eventually(
    `${name} is ${isRaised}`,
    async () => (await cluster.request(at, '/status')).text.includes(name) === isRaised,
  );

before(async () => {
  cluster = await prepareEmptyCluster();
  nodes = await runThree(cluster);
  await waitUntilReady(cluster, 0, 1, 2);
});
after(() => cluster.remove());

test('USR-02 differing auth files raise an alarm, and user apply makes one of them cluster-wide', async () => {
  // Enough users for overflow pages, which the backup test needs to see freed.
  const many = Array.from({ length: 500 }, (_, n) => entry(`u${n}`));
  writeFileSync(authPath(1), JSON.stringify([...usersAt(1), entry('app'), ...many]));
  await waitForAlarm(1, 'users_differ', true);
  assert.match((await run(0, 'user', 'grant', 'admin', 'query')).stderr, /differs on n2/);
  await runUserCommand(1, 'apply', authPath(1));
  for (const at of [0, 1, 2]) assert.equal(await readStatus(at, basic('app')), 200);
  await waitForAlarm(1, 'users_differ', false);
});

test('AUTH-10 an invalid file is refused with its line number, and the users are unchanged', async () => {
  const path = join(cluster.directory, 'invalid.json');
  writeFileSync(path, '[\n\n{"username": "x", "password": null, "perms": ["al"]}]');
  assert.match(
    (await run(1, 'user', 'apply', path)).stderr,
    /line 3: "perms\[\d\]" must be one of/,
  );
  assert.equal(await readStatus(1, basic('app')), 200);
});

test('USR-02 an edit of the local copy raises an alarm until it is applied', async () => {
  writeFileSync(authPath(1), JSON.stringify([...usersAt(1).slice(0, 3), entry('eve')]));
  await waitForAlarm(1, 'auth_file_ignored', true);
  assert.equal(await readStatus(1, basic('eve')), 401);
  await runUserCommand(1, 'apply', authPath(1));
  assert.equal(await readStatus(2, basic('eve')), 200);
  await waitForAlarm(1, 'auth_file_ignored', false);
});

test('USR-02 later changes neither erase an edit nor end its alarm, and the edit restores nothing unnoticed', async () => {
  const addToken = async () => (await runUserCommand(0, 'token', 'add', 'app')).stdout.trim();
  const stolen = await addToken();
  const edited = JSON.stringify(usersAt(1).slice(0, -1));
  assert.doesNotMatch(edited, /"eve"/);
  writeFileSync(authPath(1), edited);
  await waitForAlarm(1, 'auth_file_ignored', true);
  // Another edit is half done, and the node has had no time to see it.
  writeFileSync(authPath(2), '[{"username":');
  await runUserCommand(0, 'token', 'revoke', stolen);
  await nodes[1]?.stop();
  start(1);
  await waitUntilReady(cluster, 1);
  await addToken();
  for (const [at, text] of [
    [1, edited],
    [2, '[{"username":'],
  ] as const) {
    assert.equal(readFileSync(authPath(at), 'utf8'), text);
    assert.match((await cluster.request(at, '/status')).text, /auth_file_ignored/);
  }

  const refused = await run(1, 'user', 'apply', authPath(1));
  assert.equal(refused.code, 5);
  assert.match(refused.stderr, new RegExp(`added tokens and signers: ${idOfToken(stolen)}`));
  assert.equal(await readStatus(1, `Bearer ${stolen}`), 401);
  const current = join(cluster.directory, 'current.json');
  writeFileSync(current, (await runUserCommand(0, 'export')).stdout);
  const { stderr } = await runUserCommand(1, 'apply', authPath(1), '--force');
  assert.match(
    stderr,
    new RegExp(`added tokens and signers: ${idOfToken(stolen)}\\nremoved users: eve`),
  );
  assert.equal(await readStatus(1, basic('eve')), 401);
  await waitForAlarm(1, 'auth_file_ignored', false);
  await runUserCommand(0, 'apply', current);

  rmSync(authPath(2));
  await waitForAlarm(2, 'auth_file_ignored', false);
  assert.ok(existsSync(authPath(2)));
  assert.deepEqual(usersAt(2), usersAt(0));
});

test('USR-01 a revocation holds at once on running nodes, and on a returning node once it is ready', async () => {
  const token = (await runUserCommand(0, 'token', 'add', 'app')).stdout.trim();
  revokedHeader = `Bearer ${token}`;
  for (const at of [0, 1, 2]) assert.equal(await readStatus(at, revokedHeader), 200);
  await nodes[2]?.stop();
  assert.match((await run(2, 'user', 'remove', 'app')).stderr, /this node is not running/);
  // Concurrent commands must not overwrite each other.
  const [{ stderr }] = await Promise.all([
    runUserCommand(0, 'token', 'revoke', token),
    runUserCommand(0, 'passwd', 'eve', '--no-password'),
    runUserCommand(0, 'revoke', 'u0', 'query'),
  ]);
  assert.match(stderr, /not yet in force on .*n3/);
  const statuses = (at: number) =>
    Promise.all(
      [revokedHeader, basic('eve'), basic('u0'), basic('app')].map((each) => readStatus(at, each)),
    );
  for (const at of [0, 1]) assert.deepEqual(await statuses(at), [401, 401, 403, 200]);
  start(2);
  await waitUntilReady(cluster, 2);
  assert.deepEqual(await statuses(2), [401, 401, 403, 200]);
});

test('USR-03 no backup or query reveals current or former password hashes', async () => {
  for (const query of ['', '?vacuum', '?fmt=sql']) {
    const backup = await retryUntilReady(() => cluster.request(0, `/db/backup${query}`));
    assert.equal(backup.status, 200);
    assert.ok(!backup.text.includes(hash), query);
  }
  for (const table of ['_stockade_values', 'sqlite_dbpage']) {
    assert.match(
      (await cluster.tryQuery(0, `SELECT * FROM ${table}`, 'linearizable')).text,
      /"error"/,
    );
  }
});

test('USR-01 users survive a load, and reach a node through a snapshot', async () => {
  await nodes[2]?.stop();
  await runUserCommand(0, 'remove', 'u0');
  const file = join(cluster.directory, 'backup.db');
  for (const args of [
    ['backup', file],
    ['restore', file, '--force'],
  ]) {
    const result = await stockade([...args, '--server', cluster.node(0).directory]);
    assert.equal(result.code, 0, result.stderr);
  }
  // Either may lead when the node returns.
  for (const at of [0, 1]) await compactLog(cluster, at);
  start(2);
  await waitUntilReady(cluster, 2);
  assert.equal(await readStatus(2, basic('u0')), 401);
  assert.equal(await readStatus(2, basic('app')), 200);
  await nodes[2]?.waitForOutput(/snapshot installed/);
});

test('USR-04 without a quorum, auth.source=file gives access, and recovery keeps the replicated users', async () => {
  await cluster.stop();
  writeFileSync(authPath(0), JSON.stringify([...usersAt(0), entry('rescue')]));
  start(0, '--auth.source', 'file');
  await eventually(
    'the local user is served',
    async () => (await readStatus(0, basic('rescue'))) === 200,
  );
  await cluster.stop();
  const recovered = await stockade(['recover', cluster.node(0).data, '--voters', 'n1', '--apply']);
  assert.equal(recovered.code, 0, recovered.stderr);
  start(0);
  await waitUntilReady(cluster, 0);
  assert.equal(await readStatus(0, basic('rescue')), 401);
  assert.equal(await readStatus(0, revokedHeader), 401);
  assert.equal(await readStatus(0, basic('app')), 200);
});
