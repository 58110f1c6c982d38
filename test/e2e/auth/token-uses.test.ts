// The last use of each token, as `stockade user token list` shows it.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { idOfToken } from '#security/auth/credentials.ts';
import { stockade } from '#test/harness/command.ts';
import { prepareEmptyCluster, runThree } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';
import { SocketClient } from '#test/http/hrana/socket-client.ts';

test('token list has the last use at any member, and names those that do not answer', async (t) => {
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  const nodes = await runThree(cluster);
  const user = async (...args: readonly string[]) => {
    const result = await stockade(['user', ...args, '--data', cluster.node(0).directory]);
    assert.equal(result.code, 0, result.stderr);
    return result;
  };
  const lastUseOf = async (token: string): Promise<string | null> => {
    const { stdout } = await user('token', 'list', '--json');
    const listed: { id: string; last_used: string | null }[] = JSON.parse(stdout);
    return (listed.find(({ id }) => id === idOfToken(token)) ?? assert.fail()).last_used;
  };
  const addToken = async () => (await user('token', 'add', 'admin')).stdout.trim();
  const [old, fresh] = [await addToken(), await addToken()];

  const startMs = Date.now();
  await eventually('n2 takes the token', async () => {
    const headers = { authorization: `Bearer ${old}` };
    return (await cluster.request(1, '/status', { headers })).status === 200;
  });
  const usedMs = Date.parse((await lastUseOf(old)) ?? '');
  assert.ok(startMs - 1000 < usedMs && usedMs <= Date.now());
  assert.equal(await lastUseOf(fresh), null);

  // A WebSocket logs in only once.
  const ca = readFileSync(cluster.node(0).pathOf('certs/client-ca.crt'));
  const client = new SocketClient(cluster.portBase, { ca });
  t.after(() => client.socket.terminate());
  assert.equal(await client.hello(fresh), 'ok');
  const loggedIn = await lastUseOf(fresh);
  assert.notEqual(loggedIn, null);
  await eventually('an open socket counts', async () => (await lastUseOf(fresh)) !== loggedIn);

  await nodes[2]?.stop();
  const { stdout, stderr } = await user('token', 'list');
  assert.match(stdout, new RegExp(`^${idOfToken(old)} +admin +\\d\\S+Z .* \\d\\S+Z$`, 'm'));
  assert.match(stderr, /n3 did not answer/);
});
