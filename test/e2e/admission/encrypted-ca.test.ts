// Admission with encrypted CA keys, in a cluster that enforces foreign keys.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import type { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { initAndAdmit, prepareEmptyCluster, startAdmit, startJoin } from '#test/harness/join.ts';

const passphrase = 'correct horse battery staple';
let cluster: Cluster;
let passphraseFile = '';

before(async () => {
  cluster = await prepareEmptyCluster();
  passphraseFile = join(cluster.directory, 'passphrase');
  writeFileSync(passphraseFile, `${passphrase}\n`, { mode: 0o600 });
});
after(() => cluster.remove());

test('init encrypts the CA keys and admits with the passphrase; the new node inherits db.foreignKeys', async () => {
  const extraArgs = ['--passphrase-file', passphraseFile, '--foreign-keys'];
  const [token = ''] = await initAndAdmit(cluster, ['n2'], extraArgs);
  for (const kind of ['peer', 'client']) {
    const key = cluster.node(0).pathOf('authority', `${kind}-ca.g1.key`);
    assert.match(readFileSync(key, 'utf8'), /BEGIN STOCKADE SEALED KEY/);
  }
  await startJoin(cluster.node(1), token).waitForOutput(/n2 is a member/);
  assert.match(readFileSync(cluster.node(1).config, 'utf8'), /foreignKeys: true/);
  await cluster.execute(0, [
    'CREATE TABLE parent (id INTEGER PRIMARY KEY)',
    'CREATE TABLE child (parent INTEGER REFERENCES parent)',
  ]);
  for (const at of [0, 1]) {
    const { text } = await cluster.tryExecute(at, ['INSERT INTO child VALUES (7)']);
    assert.match(text, /FOREIGN KEY constraint failed/);
  }
});

test('admit without the passphrase, or with a wrong one, is refused before a token is handed out', async () => {
  const args = ['admit', 'n3', '--data', cluster.node(0).directory];
  const withoutPassphrase = await stockade(args);
  assert.equal(withoutPassphrase.code, 78);
  assert.equal(withoutPassphrase.stdout, '');
  assert.match(
    withoutPassphrase.stderr,
    /the CA key is encrypted with a passphrase\n {2}Give it with --passphrase-file/,
  );
  const wrong = join(cluster.directory, 'wrong');
  writeFileSync(wrong, 'a wrong passphrase, long enough\n', { mode: 0o600 });
  const refused = await stockade([...args, '--passphrase-file', wrong]);
  assert.equal(refused.code, 78);
  assert.equal(refused.stdout, '');
  assert.match(refused.stderr, /the passphrase is wrong/);
  const worldReadable = join(cluster.directory, 'open');
  writeFileSync(worldReadable, `${passphrase}\n`, { mode: 0o644 });
  const exposed = await stockade([...args, '--passphrase-file', worldReadable]);
  assert.equal(exposed.code, 78);
  assert.match(exposed.stderr, /open/);
});

test('admit takes the passphrase from standard input, and the token works', async () => {
  const { run, tokens } = await startAdmit(
    cluster,
    0,
    ['n3'],
    ['--passphrase-file', '-'],
    `${passphrase}\n`,
  );
  await startJoin(cluster.node(2), tokens[0] ?? '').waitForOutput(/n3 is a member/);
  assert.equal(await run.waitForExit(), 0);
  for (const at of [0, 1, 2]) {
    const log = readFileSync(cluster.node(at).pathOf('node.log'), 'utf8');
    assert.doesNotMatch(log, /correct horse/);
  }
});
