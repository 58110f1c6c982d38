// `stockade check` says what an upgrade will change for a node, from the files that 1.7 has made.
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { lstatSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { CheckLine } from '#cli/check/check-line.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { programOfCommit, releaseWithKeysOff } from '#test/e2e/support/old-release.ts';
import { emptyClusterAt, prepareEmptyCluster } from '#test/harness/join.ts';

process.umask(0o077);

/** Every name below a directory, with its time of change and its content. */
const describeFiles = (directory: string): readonly string[] =>
  readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .map((name) => {
      const path = join(directory, name);
      const status = lstatSync(path);
      if (!status.isFile()) return name;
      return `${name} ${status.ctimeMs} ${hash('sha256', readFileSync(path))}`;
    })
    .sort();

const topics = {
  habits: /rqlite's habits/,
  quotes: /^"text" is a name/,
  streamQuotes: /^in libSQL's protocol and the shell, "text"/,
  pauses: /db\.transactionBlockMs/,
  download: /downloaded backup/,
  changes: /ID of a change/,
  restore: /restore\.auto\.file/,
  emptyNodes: /instead of creating an empty cluster/,
  users: /^execute without query/,
  rest: /depend on the SQL/,
};

const topicsOf = (details: readonly string[]): string =>
  details
    .map((detail) => Object.entries(topics).find(([, pattern]) => pattern.test(detail))?.[0] ?? '?')
    .join(' ');

test('the check before an upgrade', requiresCommit(releaseWithKeysOff), async (t) => {
  const { directory, portBase } = await prepareEmptyCluster();
  const place = { directory, portBase, keepsAlive: true, nodeCount: 1 };
  const launch = { program: programOfCommit(releaseWithKeysOff) };
  const oldCluster = emptyClusterAt({ ...place, nodeOptionsOf: () => ({ launch }) });
  const cluster = emptyClusterAt(place);
  t.after(async () => {
    await oldCluster.stop();
    await cluster.remove();
  });
  const [old, current] = [oldCluster.node(0), cluster.node(0)];
  const target = ['--data', old.directory];
  const asOld = (...args: readonly string[]) => old.command([...args, ...target]).expectExit();
  const check = async (...settings: readonly string[]): Promise<readonly string[]> => {
    const { stdout } = await current
      .command(['check', '--json', ...target, ...settings])
      .expectExit();
    const { checks } = JSON.parse(stdout) as { readonly checks: readonly CheckLine[] };
    return checks.filter(({ what }) => what === 'upgrade to 2.0').map(({ detail }) => detail);
  };
  const usual = 'habits quotes pauses download';
  await asOld('init', '--name', old.name, '--advertise', old.host, ...old.portOptions);

  await t.test('says nothing of a node that has never run', async () => {
    assert.deepEqual(await check(), []);
  });

  await t.test('names the defaults beside the running node', async () => {
    await old.serve();
    assert.equal(topicsOf(await check()), `${usual} rest`);
  });

  const authFile = old.pathOf('auth.json');
  const firstUsers = readFileSync(authFile);
  const assertUsers = async (): Promise<void> => {
    const details = await check();
    assert.equal(topicsOf(details), `${usual} users rest`);
    assert.match(details.at(-2) ?? '', /CREATE TABLE: sensor, the token \w+ of app$/);
  };

  await t.test('names the users and tokens with execute, but without query', async () => {
    await asOld('user', 'add', 'sensor', '--no-password', '--perms', 'execute');
    await asOld('user', 'add', 'app', '--no-password', '--perms', 'execute,query');
    for (const perms of ['execute', 'query'])
      await asOld('user', 'token', 'add', 'app', '--perms', perms);
    await assertUsers();
  });

  await t.test('changes no file of the stopped node', async () => {
    await old.stop();
    const before = describeFiles(old.directory);
    await assertUsers();
    assert.deepEqual(describeFiles(old.directory), before);
  });

  await t.test("takes the cluster's users, unless the node follows its file", async () => {
    const copy = readFileSync(authFile);
    writeFileSync(authFile, firstUsers);
    await assertUsers();
    assert.equal(topicsOf(await check('--auth.source=file')), `${usual} rest`);
    writeFileSync(authFile, copy);
  });

  await t.test("says only what applies to the node's settings", async () => {
    const store = join(temporaryDirectory(t), 'store');
    mkdirSync(store);
    writeFileSync(`${store}.json`, JSON.stringify({ type: 'directory', path: store }));
    const bootstraps = ['--cluster.bootstrapExpect=1', `--cluster.join=${old.host}:${portBase}`];
    const archives = [`--backup.auto.store=${store}.json`, '--backup.auto.interval=1h'];
    const restores = `--restore.auto.file=${store}.sqlite`;
    for (const [expected, ...settings] of [
      ['streamQuotes pauses download changes', '--compat.rqlite=true', '--cdc.enabled=true'],
      ['habits pauses download restore', '--compat.doubleQuotedStrings=true', restores],
      [`${usual} emptyNodes`, ...bootstraps, ...archives],
      [usual, ...bootstraps, ...archives, restores, '--db.foreignKeys=false'],
    ]) {
      assert.equal(topicsOf(await check(...settings)), `${expected} users rest`);
    }
  });

  await t.test('says nothing once this release has run the node', async () => {
    await current.serve();
    assert.deepEqual(await check(), []);
    await current.stop();
    assert.deepEqual(await check(), []);
  });

  await t.test('leaves the node able to go back', async () => {
    await old.serve();
  });
});
