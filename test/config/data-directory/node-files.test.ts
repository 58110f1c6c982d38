// The files a node reads before it serves.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { readPrivateText, readPublicText } from '#config/data-directory/node-files.ts';

test('PERM-03 a key or a certificate is read through a link, as in a mounted Secret', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-files-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const link = join(directory, 'peer.key');
  writeFileSync(join(directory, 'key'), 'secret', { mode: 0o440 });
  symlinkSync('key', link);
  for (const read of [readPrivateText, readPublicText]) {
    assert.equal(read(link, systemFiles), 'secret');
  }
});
