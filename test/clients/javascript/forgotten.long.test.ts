// A write is applied, its response is lost, and the cluster changes before the client repeats it.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { idempotencyKeysPerUserMax } from '#base/limits.ts';
import { newUser, setUsers } from '#test/e2e/support/token-users.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { RunningCommand, stockade } from '#test/harness/command.ts';
import { isFullSize } from '#test/support/full-size.ts';
import type { Client } from '../../../clients/javascript/src/index.ts';
import { Relay } from './relay.ts';
import { functions } from './support.ts';

const connect = functions.createClient;

const app = newUser('app', { perms: ['query', 'execute', 'transaction'] });
const unknown = { code: 'OUTCOME_UNKNOWN' };

let cluster: Cluster;
let node: RunningCommand;

before(async () => {
  cluster = await Cluster.withoutNodes(1, 'compat: { plaintextPasswords: true }\n');
  node = new RunningCommand(['run', '--config', join(cluster.directory, 'n1', 'node.yaml')], {
    preload: new URL('./skipping-clock-main.ts', import.meta.url),
  });
  await node.waitForOutput(/"msg":"serving"/);
  await cluster.execute(0, ['CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT)']);
  await setUsers(cluster, [app.entry]);
});

after(async () => {
  await node.stop('SIGKILL');
  await cluster.remove();
});

const optionsFor = (urls: string) => ({
  urls,
  ca: cluster.file.ca,
  token: app.bearer.slice('Bearer '.length),
  timeoutMs: 3_600_000,
});

const insert = (name: string): string => `INSERT INTO t (name) VALUES ('${name}') RETURNING id`;

const idsOf = async (name: string, at = cluster) =>
  (await at.query(0, `SELECT id FROM t WHERE name = '${name}'`)).flat();

/**
 * Applies a statement and a transaction that insert `name`, and loses both responses after
 * `meanwhile`. Each call must then report that its outcome is unknown.
 */
const loseAround = async (relay: Relay, name: string, meanwhile: () => Promise<unknown>) => {
  const db = connect(optionsFor(relay.url));
  const tx = await db.transaction();
  await tx.execute(insert(name));
  const commit = assert.rejects(tx.commit(), unknown);
  const heldCommit = await relay.holdNext();
  const statement = assert.rejects(db.execute(insert(name)), unknown);
  const heldStatement = await relay.holdNext();
  await meanwhile();
  heldCommit.cut();
  heldStatement.cut();
  await Promise.all([commit, statement]);
};

test('after a token or a right is revoked, a repeat is unknown and not refused', async (t) => {
  t.after(() => setUsers(cluster, [app.entry]));
  for (const [name, revoked] of [
    ['token', { tokens: [] }],
    ['right', { perms: ['query'] }],
  ] as const) {
    using relay = await Relay.start(cluster);
    await setUsers(cluster, [app.entry]);
    await loseAround(relay, name, () => setUsers(cluster, [{ ...app.entry, ...revoked }]));
    assert.equal((await idsOf(name)).length, 2);
  }
});

test('a cluster that was rebuilt with the writes does not apply them again', async (t) => {
  using relay = await Relay.start(cluster);
  const rebuilt = await Cluster.startWith('compat: { plaintextPasswords: true }\n', [], 1);
  t.after(() => rebuilt.remove());
  await setUsers(rebuilt, [app.entry]);
  await loseAround(relay, 'rebuilt', async () => {
    const file = join(rebuilt.directory, 'backup.sqlite');
    for (const [{ directory }, ...command] of [
      [cluster, 'backup', file],
      [rebuilt, 'restore', file, '--force'],
    ] as const) {
      const { code, stderr } = await stockade([...command, '--server', directory]);
      assert.equal(code, 0, stderr);
    }
    relay.switchTo(rebuilt);
  });
  assert.equal((await idsOf('rebuilt', rebuilt)).length, 2);
  await connect(optionsFor(relay.url)).execute(insert('afterwards'));
});

/** Makes `count` writes that each have a key. */
const fill = async (db: Client, count: number): Promise<void> => {
  let left = count;
  const write = async (): Promise<void> => {
    while (left-- > 0) await db.execute('DELETE FROM t WHERE 0');
  };
  await Promise.all(Array.from({ length: 64 }, write));
};

test('a frozen process gets its result, or no second write once its key is gone', async () => {
  const other = connect({ ...optionsFor(cluster.file.nodes[0]?.url ?? ''), concurrency: 64 });
  const expire = async (): Promise<void> => {
    node.kill('SIGUSR2');
    await node.waitForOutput(/the clock has skipped/);
    await fill(other, 20);
  };
  const freezes = {
    short: () => fill(other, 20),
    ...(isFullSize && { evicted: () => fill(other, idempotencyKeysPerUserMax) }),
    expired: expire,
  };
  for (const [name, meanwhile] of Object.entries(freezes)) {
    using relay = await Relay.start(cluster);
    const script = new URL('./script-main.ts', import.meta.url).pathname;
    const args = [script, JSON.stringify(optionsFor(relay.url)), insert(name)];
    const running = promisify(execFile)(process.execPath, args);
    const held = await relay.holdNext();
    running.child.kill('SIGSTOP');
    held.cut();
    await meanwhile().finally(() => running.child.kill('SIGCONT'));
    const { outcome } = JSON.parse((await running).stdout);
    const [id, ...doubles] = await idsOf(name);
    assert.deepEqual(doubles, []);
    assert.deepEqual(outcome, name === 'short' ? [{ id }] : unknown.code);
  }
});
