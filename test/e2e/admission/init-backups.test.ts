// The choice of backups that `init` asks for.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { readStoreSettings } from '#backup/store/open-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { S3Server } from '#test/backup/store/s3-server.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { RunningCommand, stockade } from '#test/harness/command.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';

const prepareSite = async (t: TestContext) => {
  const root = temporaryDirectory(t);
  const at = (...names: readonly string[]): string => join(root, ...names);
  mkdirSync(at('store'));
  const port = await freePortBase(1);
  const place = ['--advertise=127.0.0.1', `--http-port=${port}`, `--peer-port=${port + 1}`];
  const init = (directory: string, ...options: readonly string[]) =>
    stockade(['init', '--name=n1', `--data=${at(directory)}`, ...place, ...options]);
  return { at, init };
};

test('init creates nothing without a usable choice of backups', async (t) => {
  const { at, init } = await prepareSite(t);
  const refusals: [string[], RegExp][] = [
    [[], /--backups PATH.*--no-backups/],
    [['--backups', at('unmounted')], /does not exist/],
    [['--no-backups', '--rebuild'], /--rebuild needs --backups/],
    [['--backups', at('store'), '--rebuild'], /has no backup to rebuild from/],
  ];
  for (const [options, message] of refusals) {
    const { code, stderr } = await init('n1', ...options);
    assert.notEqual(code, 0);
    assert.match(stderr, message);
  }
  assert.deepEqual(readdirSync(at(), { recursive: true }), ['store']);
});

test('a store that init was given gets backups, which only --rebuild continues', async (t) => {
  const { at, init } = await prepareSite(t);
  const run = async (directory: string) => {
    const node = new RunningCommand(['run', '--data', at(directory)]);
    t.after(() => node.stop('SIGKILL'));
    await node.waitForOutput(/"msg":"serving"/);
    return node;
  };
  const sql = async (directory: string, text: string): Promise<string> =>
    (await stockade(['shell', '--data', at(directory), text])).stdout;
  const backups = ['--backups', at('store')];
  assert.match((await init('first', ...backups)).stderr, /must be storage that all voters share/);
  const first = await run('first');
  await first.waitForOutput(/"msg":"backup stored and verified"/);
  await sql('first', "CREATE TABLE t AS SELECT 'red' || ' kite' AS a");
  await eventually('the write is in the store', async () =>
    /CREATE TABLE t/.test((await stockade(['history', '--data', at('first')])).stdout),
  );
  await first.stop();

  assert.match((await init('second', ...backups)).stderr, /has backups.*--rebuild.*--begin-empty/s);
  assert.equal(existsSync(at('second')), false);
  assert.equal((await init('empty', ...backups, '--begin-empty')).code, 0);
  assert.doesNotMatch(readFileSync(at('empty', 'node.yaml'), 'utf8'), /rebuild/);
  assert.equal((await init('second', ...backups, '--rebuild')).code, 0);
  await run('second');
  assert.match(await sql('second', 'SELECT a FROM t'), /red kite/);
});

test('a store file is tried, and its copy names the same store', async (t) => {
  const { at, init } = await prepareSite(t);
  const server = await S3Server.start(t, { plain: true });
  const files = {
    s3: server.settings({ insecure: true }),
    relative: { type: 'directory', path: 'store', identityFile: 'key.txt' },
  };
  for (const [name, file] of Object.entries(files)) {
    writeFileSync(at(`${name}.json`), JSON.stringify(file), { mode: 0o600 });
    const { code, stderr } = await init(name, '--backups', at(`${name}.json`));
    assert.equal(code, 0, stderr);
    assert.deepEqual(
      readStoreSettings(at(name, 'backups.json'), systemFiles),
      readStoreSettings(at(`${name}.json`), systemFiles),
    );
  }
  server.fault = () => ({ status: 403, code: 'AccessDenied' });
  assert.match((await init('refused', '--backups', at('s3.json'))).stderr, /AccessDenied/);
});
