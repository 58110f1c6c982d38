// The checked-in generated code must match the .proto files.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';

const root = join(import.meta.dirname, '..', '..');

const contentsOf = (directory: string): Record<string, string> =>
  Object.fromEntries(
    readdirSync(directory)
      .sort()
      .map((name) => [name, readFileSync(join(directory, name), 'utf8')]),
  );

test('src/protocol/generated is up to date: npm run generate', () => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-generated-'));
  try {
    execFileSync(process.execPath, [join(root, 'tools', 'generate', 'protocol.mjs'), directory], {
      stdio: 'pipe',
    });
    const checkedIn = contentsOf(join(root, 'src', 'protocol', 'generated'));
    assert.deepEqual(checkedIn, contentsOf(directory), 'stale: run `npm run generate`');
    const protos = readdirSync(join(root, 'src', 'protocol')).filter((name) =>
      name.endsWith('.proto'),
    );
    assert.equal(Object.keys(checkedIn).length, protos.length * 2);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});
