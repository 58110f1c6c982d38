// `backup.auto.rebuild` on a node from `stockade init`, with a store that fails.
import assert from 'node:assert/strict';
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { S3Server } from '#test/backup/store/s3-server.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { RunningCommand, stockade } from '#test/harness/command.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';

test('a rebuilt node accepts no write before its first backup, so it may die', async (t) => {
  const server = await S3Server.start(t, { plain: true });
  const root = temporaryDirectory(t);
  const storeFile = join(root, 'store.json');
  writeFileSync(storeFile, JSON.stringify(server.settings({ insecure: true })), { mode: 0o600 });
  const port = await freePortBase(1);
  const init = async (name: string) => {
    const directory = join(root, name);
    const addresses = ['--http-port', String(port), '--peer-port', String(port + 1)];
    const args = ['init', '--data', directory, '--name', 'n1', '--advertise', '127.0.0.1'];
    const made = await stockade([...args, ...addresses, '--no-backups']);
    assert.equal(made.code, 0, made.stderr);
    const config = join(directory, 'node.yaml');
    appendFileSync(
      config,
      `backup:\n  auto: {store: '${storeFile}', interval: 1h, rebuild: true}\n`,
    );
    const run = (...flags: readonly string[]): RunningCommand => {
      const node = new RunningCommand(['run', '--config', config, ...flags]);
      t.after(() => node.stop('SIGKILL'));
      return node;
    };
    const sql = async (text: string): Promise<string> => {
      const { stdout, stderr } = await stockade(['shell', '--server', directory, text]);
      return stdout + stderr;
    };
    return { directory, run, sql };
  };
  const serving = /"msg":"serving"/;

  const first = await init('first');
  const rewound = first.run('--restore.auto.store', storeFile, '--restore.auto.before', '5');
  assert.equal(await rewound.waitForExit(), 78);
  assert.match(rewound.stderr, /backup.auto.rebuild and restore.auto are both set/);
  server.fault = () => ({ status: 403, code: 'AccessDenied' });
  const refused = first.run();
  assert.equal(await refused.waitForExit(), 1);
  assert.match(refused.stderr, /AccessDenied/);
  assert.equal(existsSync(join(first.directory, 'data', 'raft')), false);
  server.fault = () => undefined;
  const original = first.run('--backup.auto.keepFor=90d');
  await original.waitForOutput(serving);
  await first.sql("CREATE TABLE t AS SELECT 'red' || ' kite' AS a; ANALYZE");
  await original.stop();

  server.fault = ({ method, url }) =>
    method === 'PUT' && url.includes('.sqlite') ? { status: 403, code: 'AccessDenied' } : undefined;
  const second = await init('second');
  const doomed = second.run();
  await doomed.waitForOutput(/"alarm":"backup_failed"/);
  assert.match(await second.sql("INSERT INTO t VALUES('lost')"), /starting from its backups/);
  assert.doesNotMatch(doomed.stderr, serving);
  await doomed.stop('SIGKILL');

  server.fault = () => undefined;
  const third = await init('third');
  const rebuilt = third.run();
  await rebuilt.waitForOutput(serving);
  assert.match(await third.sql('SELECT a FROM t'), /red kite/);
  assert.match(await third.sql("SELECT tbl || '=' || stat FROM sqlite_stat1"), /t=1/);
  await rebuilt.waitForOutput(/"keepFor":"7776000s".*retention is inherited/);
  await rebuilt.stop();

  // It has had no write of a client, and still recognizes its timeline.
  const idle = third.run();
  await idle.waitForOutput(serving);
  await eventually('the archive goes on', async () =>
    /archived\s+[1-9]/.test((await stockade(['status', '--server', third.directory])).stdout),
  );
  assert.doesNotMatch([...server.objects.keys()].join(), /stockade-log-\w+-2-/);
  await idle.stop();

  // From now on it needs no store to start, and the setting has no further effect.
  server.fault = () => 'drop';
  await third.run().waitForOutput(serving);
  assert.doesNotMatch(await third.sql("INSERT INTO t VALUES('kept')"), /error/i);
});

test('a store that is unmounted under a running node gets an alarm, not a backup', async (t) => {
  const root = temporaryDirectory(t);
  const [store, directory] = [join(root, 'store'), join(root, 'node')];
  mkdirSync(store);
  writeFileSync(join(store, 'stockade-store'), '');
  const storeFile = join(root, 'store.json');
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: store }), { mode: 0o600 });
  const port = await freePortBase(1);
  const addresses = ['--http-port', String(port), '--peer-port', String(port + 1)];
  const args = ['init', '--data', directory, '--name', 'n1', '--advertise', '127.0.0.1'];
  assert.equal((await stockade([...args, ...addresses, '--no-backups'])).code, 0);
  const config = join(directory, 'node.yaml');
  appendFileSync(config, `backup:\n  auto: {store: '${storeFile}', interval: 5s, rebuild: true}\n`);
  const node = new RunningCommand(['run', '--config', config]);
  t.after(() => node.stop('SIGKILL'));
  await node.waitForOutput(/"msg":"serving"/);

  renameSync(store, join(root, 'unmounted'));
  mkdirSync(store);
  await stockade(['shell', '--server', directory, 'CREATE TABLE t(a)']);
  await node.waitForOutput(/"alarm":"backup_failed".*may not be mounted/);
  assert.ok(!readdirSync(store).some((name) => name.includes('.sqlite')));
});
