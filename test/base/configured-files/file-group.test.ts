// Groups of files on a disk that responds. See e2e/faults/outside-faults.test.ts for the others.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { rootCertificates } from 'node:tls';
import { readStoreSettings, storeFilePaths } from '#backup/store/open-store.ts';
import { FileGroup } from '#base/configured-files/file-group.ts';

const directory = mkdtempSync(join(tmpdir(), 'stockade-group-'));
after(() => rmSync(directory, { recursive: true }));

test('one poll finds a changed store file together with the CA that it now names', async () => {
  const path = join(directory, 'store.json');
  const files = new FileGroup((copies) => storeFilePaths(path, copies));
  await files.load();
  assert.equal(await files.poll(), false);

  const store = { type: 's3', endpoint: 'https://s3.example', bucket: 'backups', ca: 'ca.crt' };
  const ca = rootCertificates[0] ?? '';
  writeFileSync(join(directory, 'ca.crt'), ca);
  writeFileSync(path, JSON.stringify(store), { mode: 0o600 });
  assert.throws(() => readStoreSettings(path, files), /ENOENT/);
  assert.equal(await files.poll(), true);
  assert.partialDeepStrictEqual(readStoreSettings(path, files), {
    ca: new X509Certificate(ca).toString(),
  });
});

test('a write that fails gives its reason, and the next one succeeds', async () => {
  const path = join(directory, 'written');
  const files = new FileGroup(() => [path]);
  await assert.rejects(files.write({ path: join(path, 'inside'), content: '' }), /ENOENT/);
  await files.replace([{ path, content: 'text' }]);
  await files.refresh();
  assert.partialDeepStrictEqual(files.status(path), { bytes: 4, mode: 0o600 });
});
