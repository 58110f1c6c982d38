// Tokens come and go under open transactions, at the leader and through a follower.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { withTimeout } from '#base/io/timers.ts';
import { startPatientCluster } from '#test/e2e/support/token-users.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';

let cluster: Cluster;

const user = async (...args: readonly string[]): Promise<string> => {
  const { code, stdout, stderr } = await stockade(['user', ...args, '--data', cluster.directory]);
  assert.equal(code, 0, stderr);
  return stdout.trim();
};
const addToken = () => user('token', 'add', 'app');

/** All tokens share the connections, as in an application's pool. */
const post = (at: number, token: string, path: string, body = '') =>
  cluster.request(at, path, {
    user: undefined,
    headers: { authorization: `Bearer ${token}` },
    body,
  });

const insert = '["INSERT INTO t VALUES (1)"]';

const begin = async (at: number, token: string): Promise<string> => {
  const { json } = await post(at, token, '/db/transaction');
  return `/db/transaction/${(json as { id: string }).id}`;
};

/** Runs a transaction that keeps sending statements for as long as `change` takes. */
const during = async (
  at: number,
  token: string,
  change: () => Promise<string>,
): Promise<string> => {
  const path = await begin(at, token);
  assert.doesNotMatch((await post(at, token, path, insert)).text, /error/);
  const changed = change();
  while ((await withTimeout(changed, 20, undefined)) === undefined)
    assert.doesNotMatch((await post(at, token, path, '["SELECT 1"]')).text, /error/);
  assert.match((await post(at, token, `${path}/commit`)).text, /"committed"/);
  return changed;
};

before(async () => {
  cluster = await startPatientCluster(2);
  await cluster.execute(0, ['CREATE TABLE t(v)']);
  await user('add', 'app', '--no-password', '--perms', 'query,execute,transaction');
});
after(() => cluster.remove());

test('ten rotations under transactions fail no request', async () => {
  let token = await addToken();
  for (let round = 0; round < 10; round++) {
    const old = token;
    token = await during(round % 2, old, addToken);
    await during(round % 2, token, () => user('token', 'revoke', old));
  }
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM t'), [[20]]);
});

test('AZ-04 a transaction ends with any token that wrote in it, and with the rights of its user', async () => {
  const own = await addToken();
  const stolen = await addToken();
  for (const [at, writer, change] of [
    [0, stolen, ['token', 'revoke', stolen]],
    [1, own, ['rules', 'app', '--read', 't']],
  ] as const) {
    const path = await begin(at, own);
    assert.doesNotMatch((await post(at, writer, path, insert)).text, /error/);
    await user(...change);
    assert.match((await post(at, own, `${path}/commit`)).text, /rolled back: its credential or/);
  }
});
