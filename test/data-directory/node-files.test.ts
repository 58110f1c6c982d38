// Validation of the files that a node reads at startup.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { readPrivateText, readPublicText } from '#data-directory/node-files.ts';
import { CodedError } from '#errors.ts';
import { systemFiles } from '#io/file-system.ts';

test('PERM-03 a key or a certificate that is a link is refused as such, with a hint', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-files-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const link = join(directory, 'peer.key');
  writeFileSync(join(directory, 'key'), 'secret', { mode: 0o600 });
  symlinkSync('key', link);
  for (const read of [readPrivateText, readPublicText]) {
    assert.throws(
      () => read(link, systemFiles),
      (error) => {
        assert.ok(error instanceof CodedError);
        assert.equal(error.code, 'file_permissions');
        assert.equal(error.message, `${link} is a symbolic link, which is not followed.`);
        assert.match(error.details.hint ?? '', /Use the path of the target/);
        return true;
      },
    );
  }
});
