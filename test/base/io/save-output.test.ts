// What is at the target decides whether output may be saved there.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { lstatSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { saveOutput } from '#base/io/save-output.ts';
import { temporaryDirectory } from '#test/db/support.ts';

const output = () => Readable.from(['new']);

test('a regular file is replaced, and gets mode 0600', async (t) => {
  const file = join(temporaryDirectory(t), 'file');
  writeFileSync(file, 'old', { mode: 0o644 });
  await saveOutput(file, output());
  assert.deepEqual([readFileSync(file, 'utf8'), lstatSync(file).mode & 0o777], ['new', 0o600]);
});

test('links, pipes and directories are refused, and stay', async (t) => {
  const directory = temporaryDirectory(t);
  symlinkSync('/dev/stdout', join(directory, 'link'));
  symlinkSync('missing', join(directory, 'dangling'));
  execFileSync('mkfifo', [join(directory, 'pipe')]);
  for (const name of ['link', 'dangling', 'pipe', '.', 'absent/'])
    await assert.rejects(saveOutput(join(directory, name), output()), { code: 'usage' });
  const entries = readdirSync(directory, { withFileTypes: true });
  assert.deepEqual(
    entries.map((entry) => entry.isFile()),
    [false, false, false],
  );
});

for (const suffix of ['-wal', '-journal']) {
  test(`a ${suffix} is refused, also if it appears during the download`, async (t) => {
    const directory = temporaryDirectory(t);
    const file = join(directory, 'db');
    writeFileSync(file, 'old');
    const openDatabase = async () => writeFileSync(file + suffix, '');
    await assert.rejects(saveOutput(file, output(), openDatabase), { code: 'already_exists' });
    await assert.rejects(saveOutput(file, output()), { code: 'already_exists' });
    assert.equal(readFileSync(file, 'utf8'), 'old');
    assert.deepEqual(readdirSync(directory), ['db', `db${suffix}`]);
  });
}
