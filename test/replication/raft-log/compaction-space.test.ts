// Appends do not wait for the space of compacted segments to be freed.
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { test } from 'node:test';
import { systemClock } from '#base/io/clock.ts';
import { type FileSystem, systemFiles } from '#base/io/file-system.ts';
import { logIndex } from '#raft/types.ts';
import { encodeBatch } from '#replication/raft-log/log-record.ts';
import { LogService } from '#replication/raft-log/log-service.ts';
import { seededRandom } from '#test/base/io/seeded-random.ts';
import { entryAt, temporaryDirectory } from './log-fixtures.ts';

const mib = 2 ** 20;

test('compacted segments are unlinked at once and freed when idle', (t) => {
  const directory = temporaryDirectory(t);
  const idle: (() => void)[] = [];
  const truncations: number[] = [];
  const files: FileSystem = {
    ...systemFiles,
    open: (path, access) => ({
      ...systemFiles.open(path, access),
      truncate: (bytes) => void truncations.push(bytes),
    }),
  };
  const timers = { after: () => () => undefined, whenIdle: (work: () => void) => idle.push(work) };
  const service = new LogService(
    { directory, segmentBytes: 5 * mib, recentBytesMax: mib },
    { files, timers, random: seededRandom(1), clock: systemClock },
    (message) => assert.notEqual(message.kind, 'failed'),
  );
  t.after(() => service.receive({ kind: 'close' }));
  for (let index = 1; index <= 4; index++) {
    const entry = { ...entryAt(index), data: Buffer.alloc(3 * mib) };
    service.receive({ kind: 'batch', payload: encodeBatch([{ kind: 'entry', entry }]) });
  }
  service.receive({ kind: 'compact', index: logIndex(3) });
  const segments = readdirSync(directory).filter((name) => name.endsWith('.log'));
  assert.deepEqual([segments.length, truncations], [1, []]);
  idle.shift()?.();
  assert.deepEqual([truncations, idle.length], [[mib], 1]);
});
