// test/THREATS.md matches the test names, and every threat has a test or a stated reason.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';

const root = join(import.meta.dirname, '..', '..');

test('test/THREATS.md is up to date: node tools/generate/threats.mjs', () => {
  const page = execFileSync(
    process.execPath,
    [join(root, 'tools/generate/threats.mjs'), '--print'],
    {
      encoding: 'utf8',
    },
  );
  assert.equal(readFileSync(join(root, 'test', 'THREATS.md'), 'utf8'), page);
  assert.doesNotMatch(page, /\*\*no test/);
});
