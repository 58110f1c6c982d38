// The record of a release's checks, and the workflows that run them.
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { root } from '../../tools/launcher/find-node.mjs';
import { ReleaseRecord } from '../../tools/release/record.ts';

test(
  'the record keeps the commit, seed, output and result of every run',
  requires('git'),
  async (t) => {
    const cwd = mkdtempSync(join(tmpdir(), 'stockade-release-'));
    t.after(() => rmSync(cwd, { recursive: true }));
    writeFileSync(join(cwd, '.gitignore'), 'build');
    const commit =
      'git -c user.name=a -c user.email=a@example.com commit -q --no-gpg-sign -m first';
    execFileSync('sh', ['-ec', `git init -q; git add .; ${commit}`], { cwd });
    const record = new ReleaseRecord(cwd);
    const seeded = { name: 'seeded', command: 'echo seed $SEED; test $SEED = 2' };
    const editing = { name: 'editing', command: 'touch file' };
    const { result, log } = await record.run(seeded, 1, () => undefined);
    assert.equal(result, 'failed');
    assert.equal(readFileSync(join(cwd, 'build/release', log), 'utf8'), 'seed 1\n');
    for (const check of [seeded, editing]) await record.run(check, 2, () => undefined);
    const table = new ReleaseRecord(cwd).describe([
      seeded,
      editing,
      { name: 'other', command: '' },
    ]);
    assert.match(table, /^seeded +passed +\w{8} \(not current\) +2 +\d+ +1 of 2$/m);
    assert.match(table, /^editing +passed +\w{8}-modified \(not current\) +- /m);
    assert.match(table, /^other +not run/m);
  },
);

test('actionlint accepts the workflows', requires('actionlint'), () => {
  const workflows = globSync('.github/workflows/*.yaml', { cwd: root });
  assert.equal(workflows.length, 3);
  const { status, stdout, stderr } = spawnSync('actionlint', workflows, {
    cwd: root,
    encoding: 'utf8',
  });
  assert.equal(status, 0, stdout + stderr);
});
