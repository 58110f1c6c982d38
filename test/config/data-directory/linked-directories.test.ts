// A node deletes nothing through a symbolic link.
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { removeTemporaryDirectories } from '#base/confinement/launch.ts';
import { type Rights, rightsOf } from '#base/confinement/rights.ts';
import { systemEffects } from '#base/io/effects.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { refuseLinkedDirectories } from '#config/data-directory/linked-directories.ts';
import { recordLogExists } from '#config/data-directory/lost-log.ts';
import { readDirectoryIdentity } from '#config/data-directory/node-files.ts';
import { prepareDatabaseFiles } from '#db/storage/database-files.ts';
import { buildGeneration, removeLeftovers, workingDirectories } from '#db/storage/generations.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { prepareNode } from '#test/e2e/lifecycle/prepared-node.ts';
import { RunningCommand } from '#test/harness/command.ts';

/** A private directory with a file that must survive. */
const precious = (t: TestContext): string => {
  const directory = temporaryDirectory(t);
  writeFileSync(join(directory, 'precious'), '');
  return directory;
};

const changeableBy = ({ write = [], clear = [], temporary }: Rights): readonly string[] => [
  ...write,
  ...clear,
  ...Object.values(temporary ?? {}),
];

test('no directory that a process may empty can be a link', (t) => {
  const data = temporaryDirectory(t);
  const { backup: _backup, sqliteJob: _job, ...roles } = rightsOf;
  const ofChildren = Object.values(roles).flatMap((rights) => changeableBy(rights(data)));
  const others = ['raft', 'spill'].map((name) => join(data, name));
  for (const path of new Set([...others, ...workingDirectories(data), ...ofChildren])) {
    mkdirSync(dirname(path), { recursive: true });
    refuseLinkedDirectories(data, systemFiles);
    symlinkSync('/nowhere', path);
    assert.throws(() => refuseLinkedDirectories(data, systemFiles), {
      code: 'data_directory_foreign',
      message: new RegExp(`^${path} is a symbolic link`),
    });
    rmSync(path);
  }
});

test('run, check and recover name the link and advise a mount, and delete nothing', async (t) => {
  const { config, data } = await prepareNode();
  // `recover` refuses a node that has never run.
  recordLogExists(data, readDirectoryIdentity(data, systemFiles), systemEffects);
  const target = precious(t);
  symlinkSync(target, join(data, 'loading'));
  for (const args of [
    ['run', '--config', config],
    ['check', '--config', config],
    ['recover', data],
  ]) {
    const command = new RunningCommand(args);
    t.after(() => command.stop());
    const [outcome] = await command.waitForOutput(/\S+ is a symbolic link.*mount it|"serving"/s);
    assert.ok(outcome.includes(join(data, 'loading')), outcome);
    assert.notEqual(await command.waitForExit(), 0);
    assert.deepEqual(readdirSync(target), ['precious']);
  }
});

test('run and check refuse a store in a directory that the node empties, and delete nothing', async (t) => {
  const { config, data } = await prepareNode();
  // As when the data directory is on another disk.
  const link = join(dirname(config), 'link');
  mkdirSync(data, { mode: 0o700, recursive: true });
  symlinkSync(data, link);
  const [path, file] = [join(link, 'backups'), join(dirname(config), 'store.json')];
  mkdirSync(path, { mode: 0o700, recursive: true });
  writeFileSync(join(path, 'precious'), '');
  writeFileSync(file, JSON.stringify({ type: 'directory', path }), { mode: 0o600 });
  const options = ['--config', config, '--backup.auto.store', file, '--backup.auto.interval', '1h'];
  for (const name of ['run', 'check']) {
    const command = new RunningCommand([name, ...options, '--node.data', link]);
    t.after(() => command.stop());
    const [outcome] = await command.waitForOutput(/move the store out of|"serving"/);
    assert.equal(outcome, 'move the store out of');
    assert.equal(await command.waitForExit(), 78);
    assert.deepEqual(readdirSync(path), ['precious']);
  }
});

test('a link that appears while the node runs is not followed either', (t) => {
  const [data, target] = [temporaryDirectory(t), precious(t)];
  const isLink = { code: 'data_directory_foreign', message: /is a symbolic link/ };
  prepareDatabaseFiles(data, systemEffects);
  for (const path of workingDirectories(data)) symlinkSync(target, path);
  assert.throws(() => buildGeneration(data, 'l1t1', systemFiles, assert.fail), isLink);
  assert.throws(() => removeLeftovers(data, true, systemFiles), isLink);
  removeTemporaryDirectories(join(data, 'uploads'), assert.fail);
  assert.deepEqual(readdirSync(target), ['precious']);

  renameSync(join(data, 'db', 'CURRENT'), join(target, 'CURRENT'));
  rmSync(join(data, 'db'), { recursive: true });
  symlinkSync(target, join(data, 'db'));
  assert.throws(() => removeLeftovers(data, false, systemFiles), isLink);
  assert.deepEqual(readdirSync(target), ['CURRENT', 'precious']);
});
