// The disk space that an upload needs is proportional to its size.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Upload } from '#db/load/upload.ts';
import { effects, temporaryDirectory } from '../support.ts';

const mib = 1024 * 1024;

test('an upload is accepted only if four times its size fits on the disk', (t) => {
  const files = { ...effects.files, space: () => ({ freeBytes: 60 * mib, totalBytes: 100 * mib }) };
  const upload = new Upload({ ...effects, files, dataDirectory: temporaryDirectory(t) });
  upload.write(Buffer.alloc(10 * mib));
  assert.throws(() => upload.write(Buffer.alloc(10 * mib)), { code: 'disk_full' });
});
