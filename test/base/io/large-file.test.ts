// Large files are synced and freed incrementally.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { dropFile, withPeriodicSync } from '#base/io/large-file.ts';
import { temporaryDirectory } from '#test/db/support.ts';

const mib = 2 ** 20;

test('a large file is synced after each MiB and freed in steps', (t) => {
  const file = systemFiles.create(join(temporaryDirectory(t), 'large'));
  const [syncs, truncations] = [t.mock.method(file, 'syncData'), t.mock.method(file, 'truncate')];
  const large = withPeriodicSync(file);
  for (let at = 0; at < 10 * mib; at += mib / 2) large.write([Buffer.alloc(mib / 2)], at);
  assert.equal(syncs.mock.callCount(), 10);
  dropFile(large);
  assert.deepEqual(
    truncations.mock.calls.map((call) => call.arguments[0]),
    [6 * mib, 2 * mib],
  );
  assert.throws(() => file.status(), { code: 'EBADF' });
});

test('a file that cannot be truncated is still closed', (t) => {
  const path = join(temporaryDirectory(t), 'large');
  const writable = systemFiles.create(path);
  writable.truncate(10 * mib);
  writable.close();
  const file = systemFiles.open(path, 'read');
  dropFile(file);
  assert.throws(() => file.status(), { code: 'EBADF' });
});
