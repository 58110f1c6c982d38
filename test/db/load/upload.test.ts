// The room that a database file needs on its way in follows from its size.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Upload } from '#db/load/upload.ts';
import { effects, temporaryDirectory } from '../support.ts';

const mib = 1024 * 1024;

test('a small disk takes a small file, and refuses it when four times its size do not fit', (t) => {
  const files = { ...effects.files, space: () => ({ freeBytes: 60 * mib, totalBytes: 100 * mib }) };
  const upload = new Upload({ ...effects, files, dataDirectory: temporaryDirectory(t) });
  upload.write(Buffer.alloc(10 * mib));
  assert.throws(() => upload.write(Buffer.alloc(10 * mib)), { code: 'disk_full' });
});
