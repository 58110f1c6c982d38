// A node whose wall clock is wrong at startup, and jumps in both directions while it runs.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { chmodSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';

const dayMs = 86_400_000;

let cluster: Cluster;
let node: ChildProcess;
let output = '';

const shiftFile = (): string => join(cluster.directory, 'clock-shift');

const shiftClock = (ms: number): void => {
  writeFileSync(`${shiftFile()}.new`, String(ms));
  renameSync(`${shiftFile()}.new`, shiftFile());
};

const waitForOutput = (pattern: RegExp): Promise<boolean> =>
  eventually(`the node logs ${pattern}`, () => {
    assert.equal(node.exitCode, null, output);
    return Promise.resolve(pattern.test(output));
  });

const startNode = (...settings: readonly string[]): void => {
  const preload = new URL('../support/shifted-clock.ts', import.meta.url).href;
  const config = join(cluster.directory, 'n1', 'node.yaml');
  output = '';
  node = spawn(
    process.execPath,
    ['--import', preload, stockadeProgram, 'run', '--config', config, ...settings],
    {
      env: { PATH: '/usr/bin:/bin', CLOCK_SHIFT_FILE: shiftFile() },
    },
  );
  node.stderr?.on('data', (chunk) => {
    output += chunk;
  });
};

const restartNode = async (shiftMs: number): Promise<void> => {
  await killAndWait(node, 'SIGTERM');
  shiftClock(shiftMs);
  startNode();
};

const post = (path: string, statements: readonly string[] = [], headers = {}) =>
  cluster.request(0, path, { body: JSON.stringify(statements), headers });

before(async () => {
  cluster = await Cluster.withoutNodes(1);
  shiftClock(0);
  startNode();
  await waitForOutput(/"msg":"serving"/);
  await cluster.execute(0, ['CREATE TABLE login(expires)', 'CREATE TABLE payment(cents)']);
});

after(async () => {
  await killAndWait(node, 'SIGTERM');
  await cluster.remove();
});

test('an idempotency key and a transaction ID outlast a jump forwards', async () => {
  const pay = (key: string) =>
    post('/db/execute', ['INSERT INTO payment VALUES (1)'], { 'idempotency-key': key });
  await pay('first');
  const { id } = (await post('/db/transaction')).json as { id: string };
  await post(`/db/transaction/${id}`, ['INSERT INTO payment VALUES (10)']);
  assert.equal((await post(`/db/transaction/${id}/commit`)).status, 200);

  shiftClock(2 * dayMs);
  await pay('second');
  const other = (await post('/db/transaction')).json as { id: string };
  await post(`/db/transaction/${other.id}/commit`);
  await pay('first');
  const commit = await post(`/db/transaction/${id}/commit`);
  shiftClock(0);
  assert.deepEqual(await cluster.query(0, 'SELECT sum(cents) FROM payment'), [[12]]);
  assert.equal(commit.status, 200, commit.text);
});

test("'now' in a write follows the clock after it is corrected, and after a restart", async () => {
  const deleteExpired = async () => {
    await cluster.execute(0, ['DELETE FROM login WHERE expires < unixepoch()']);
    return cluster.query(0, 'SELECT count(*) FROM login');
  };
  await cluster.execute(0, ["INSERT INTO login VALUES (unixepoch('now', '+1 day'))"]);
  shiftClock(2 * dayMs);
  await cluster.execute(0, ['INSERT INTO payment VALUES (0)']);
  shiftClock(0);
  assert.deepEqual(await deleteExpired(), [[1]]);
  await restartNode(0);
  await waitForOutput(/"msg":"serving"/);
  assert.deepEqual(await deleteExpired(), [[1]]);
  shiftClock(2 * dayMs);
  assert.deepEqual(await deleteExpired(), [[0]]);
});

test('a node whose certificate is not valid yet says so, and serves once the clock is set', async () => {
  await restartNode(-4 * 365 * dayMs);
  await waitForOutput(/waiting for the clock: .*\.crt is not valid before/);
  assert.doesNotMatch(output, /"msg":"serving"/);
  shiftClock(0);
  await waitForOutput(/"msg":"serving"/);
  const { node: status } = (await cluster.request(0, '/status')).json as {
    node: { uptime: string };
  };
  assert.doesNotMatch(status.uptime, /h/, 'the jump does not count as uptime');
});

test('a node that starts with its clock past every expiry waits, and serves once it is set', async () => {
  await restartNode(20 * 365 * dayMs);
  await waitForOutput(/waiting for a new certificate.*if this machine's clock is right/);
  shiftClock(0);
  await waitForOutput(/"msg":"serving"/);
});

test('EXP-02 a renewal that fails raises an alarm with the reason, until a retry succeeds', async () => {
  const key = join(cluster.directory, 'authority', 'peer-ca.g1.key');
  const alarm = async () =>
    /"renewal_failed","message":"(.*?)","since"/.exec(
      (await cluster.request(0, '/status')).text,
    )?.[1];
  await killAndWait(node, 'SIGTERM');
  chmodSync(key, 0o644);
  // The shorter lifetime makes the certificates due, and the retries frequent.
  startNode('--ca.lifetime', '90s');
  await waitForOutput(/"msg":"serving"/);
  assert.match(await eventually('the alarm is raised', alarm), /n1: .*g1\.key.*chmod go=/);
  chmodSync(key, 0o600);
  await waitForOutput(/n1: new peer certificate/);
  await eventually('the alarm is cleared', async () => (await alarm()) === undefined);
});
