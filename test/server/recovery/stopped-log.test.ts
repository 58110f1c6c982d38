// Offline commands fail on a full disk instead of waiting for space.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { openStoppedLog } from '#server/recovery/stopped-node.ts';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import { entryAt } from '#test/replication/raft-log/log-fixtures.ts';
import { mountSmallDisk } from '#test/support/small-disk.ts';

const mib = 1024 * 1024;

test('an append to a full disk fails, as do all later appends', async (t) => {
  const disk = mountSmallDisk(t, 20 * mib);
  if (disk === undefined) return skipOutsideCi(t, 'mounting a small file system needs root');
  const log = await openStoppedLog(join(disk, 'raft'));
  t.after(() => log.close());
  const append = (index: number): Promise<void> =>
    log.append({
      snapshot: undefined,
      truncateFrom: undefined,
      entries: [entryAt(index, 1, Buffer.alloc(7 * mib))],
      hardState: undefined,
    });
  await append(1);
  await append(2);
  await assert.rejects(append(3), { code: 'disk_full' });
  await assert.rejects(append(4), { code: 'disk_full' });
});
