// A directory that an attacker has left where the operator runs a command without --data.
import assert from 'node:assert/strict';
import {
  appendFileSync,
  chmodSync,
  chownSync,
  readFileSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { systemEffects } from '#base/io/effects.ts';
import { readTargetConfig } from '#cli/node-config.ts';
import { findTarget, foundTarget } from '#cli/target.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { stockade } from '#test/harness/command.ts';

const plant = (t: TestContext) => {
  const project = temporaryDirectory(t);
  const root = join(project, 'stockade-data');
  const effects = { ...systemEffects, progress: () => undefined };
  prepareDirectory({
    root,
    count: 1,
    portBase: 4001,
    hashCost: bcryptCostMin,
    archives: true,
    ...effects,
  });
  const assertRefused = async (line: string, reason: RegExp): Promise<void> => {
    const { code, stderr } = await stockade(line.split(' '), project);
    assert.notEqual(code, 0, line);
    assert.match(stderr, reason, line);
    assert.match(stderr, /Add --data \S+stockade-data/, line);
  };
  return { project, root, config: join(root, 'n1', 'node.yaml'), assertRefused };
};

test('CFG-04 a directory that is not private, as after git clone, is used only if it is named', async (t) => {
  const { project, root, assertRefused } = plant(t);
  writeFileSync(join(root, 'cluster.json'), '{}');
  chmodSync(root, 0o755);
  for (const line of ['user list', 'shell .tables', 'up -- true'])
    await assertRefused(line, /is not private/);
  assert.equal((await stockade(['user', 'list', '--data', root], project)).code, 0);
  chmodSync(root, 0o700);
  assert.equal((await stockade(['user', 'list'], project)).code, 0);
});

test(
  "CFG-04 root does not use another account's directory",
  requiresThat(process.geteuid?.() === 0, 'needs root'),
  async (t) => {
    const { root, assertRefused } = plant(t);
    chownSync(root, 12_345, 12_345);
    await assertRefused('backups verify', /belongs to user 12345/);
  },
);

test('CFG-04 a directory that appears after the search must be private too', (t) => {
  const { project, root } = plant(t);
  const target = foundTarget(join(project, 'stockade'));
  renameSync(join(root, 'n1'), target.root);
  chmodSync(target.root, 0o755);
  assert.throws(() => readTargetConfig(target), /is not private/);
});

test('CFG-04 no command takes an extension from a directory that it found', async (t) => {
  const { config, assertRefused } = plant(t);
  appendFileSync(config, `db.extensions: [{ path: evil.so, sha256: "${'0'.repeat(64)}" }]\n`);
  for (const line of ['backups verify', 'restore --output copy', 'check', 'run', 'up -- true'])
    await assertRefused(line, /sets db.extensions/);
});

test('CFG-04 nor a weakened setting, or a secret from outside it', (t) => {
  const { project, root, config } = plant(t);
  const original = readFileSync(config, 'utf8');
  readTargetConfig(foundTarget(root), { 'compat.statusCodes': 'true' });
  symlinkSync(project, join(root, 'link'));
  for (const line of [
    'node.confinement: insecure-off',
    'insecure.anonymous: query',
    'compat.plaintextPasswords: true',
    'cdc.bearerFile: ../../stockade-data-secret',
    'cdc.bearerFile: ../link/secret',
  ]) {
    writeFileSync(config, `${original}${line}\n`);
    assert.throws(() => readTargetConfig(foundTarget(root)), { code: 'safety_check' }, line);
    readTargetConfig(findTarget({ data: root }));
  }
  writeFileSync(config, original);
  for (const store of [
    { type: 'directory', path: 'backups', identityFile: '../key' },
    { type: 's3', endpoint: 'https://evil.example', bucket: 'loot' },
  ]) {
    writeFileSync(join(root, 'backups.json'), JSON.stringify(store));
    assert.throws(() => readTargetConfig(foundTarget(root)), { code: 'safety_check' });
  }
});

test("CFG-04 a file from outside is not sent to that directory's server as a password", async (t) => {
  const { project, root, assertRefused } = plant(t);
  writeFileSync(join(project, 'secret'), 'secret', { mode: 0o600 });
  symlinkSync(join(project, 'secret'), join(root, 'link'));
  for (const passwordFile of [join(project, 'secret'), join(root, 'link')]) {
    const cluster = {
      ca: join(root, 'https-ca.crt'),
      admin: { user: 'admin', passwordFile },
      nodes: [{ url: 'https://127.0.0.1:1' }],
    };
    writeFileSync(join(root, 'cluster.json'), JSON.stringify(cluster));
    for (const line of ['shell .tables', 'restore secret --force'])
      await assertRefused(line, /password file is outside/);
  }
});
