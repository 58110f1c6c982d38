// The log in its thread, on a real disk.
import assert from 'node:assert/strict';
import {
  chmodSync,
  copyFileSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { logIndex } from '#raft/types.ts';
import {
  type DurableLog,
  type DurableLogOptions,
  isMissingFileError,
} from '#replication/raft-log/durable-log.ts';
import { openDurableLog } from '#replication/raft-log/open-durable-log.ts';
import { eventually } from '#test/harness/wait.ts';
import {
  appendOf,
  entriesAt,
  entryAt,
  hardStateOf,
  plainEntries,
  temporaryDirectory,
} from './log-fixtures.ts';

const settings = { segmentBytes: 64 * 1024, recentBytesMax: 64 * 1024 };

/** An open log that records its callbacks. */
const openLog = async (context: TestContext, options: DurableLogOptions) => {
  const durable: number[] = [];
  const syncs = new Set<number>();
  let wake = (): void => undefined;
  const log: DurableLog = await openDurableLog(options, {
    onSynced: (micros) => syncs.add(micros),
    onDurable: (sequence) => {
      durable.push(sequence);
      wake();
    },
    onFailed: (error) => {
      throw error;
    },
  });
  const waitForDurable = async (sequence: number): Promise<void> => {
    while (!durable.includes(sequence)) {
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
    }
  };
  let closed = false;
  const close = async (): Promise<void> => {
    closed = true;
    await log.close();
  };
  // A test that fails half-way must not leave a thread that keeps the process alive.
  context.after(() => (closed ? undefined : close()));
  return { log, durable, syncs, waitForDurable, close };
};

test('entries, terms, hard state and configurations survive a reopen', async (context) => {
  const directory = temporaryDirectory(context);
  const first = await openLog(context, { directory, ...settings });
  assert.equal(first.log.recovered.lastIndex, 0);
  const configuration = entryAt(4, 2, 'members', 'configuration');
  first.log.append(1, appendOf({ entries: entriesAt(1, 3), hardState: hardStateOf(1, 0, 'n1') }));
  first.log.append(2, appendOf({ entries: [configuration], hardState: hardStateOf(2, 3, 'n2') }));
  await first.waitForDurable(2);
  await first.close();
  assert.deepEqual(first.durable, [1, 2]);

  const second = await openLog(context, { directory, ...settings });
  const { recovered } = second.log;
  assert.deepEqual(recovered.hardState, hardStateOf(2, 3, 'n2'));
  assert.equal(recovered.lastIndex, 4);
  assert.deepEqual(recovered.terms, [
    { from: 1, term: 1 },
    { from: 4, term: 2 },
  ]);
  assert.deepEqual(
    plainEntries(recovered.recentEntries),
    plainEntries([...entriesAt(1, 3), configuration]),
  );
  assert.deepEqual(plainEntries(recovered.configurationEntries), plainEntries([configuration]));
  await second.close();
});

test('a read returns both durable and pending entries', async (context) => {
  const { log, waitForDurable, close } = await openLog(context, {
    directory: temporaryDirectory(context),
    ...settings,
  });
  for (let index = 1; index <= 50; index++) {
    log.append(index, appendOf({ entries: [entryAt(index)] }));
  }
  const waiting = await log.read(logIndex(50), 1);
  assert.deepEqual(plainEntries(waiting), plainEntries([entryAt(50)]));
  await waitForDurable(50);
  assert.deepEqual(
    plainEntries(await log.read(logIndex(1), 1 << 20)),
    plainEntries(entriesAt(1, 50)),
  );
  await close();
});

test('a burst of appends shares syncs and survives a reopen', async (context) => {
  const directory = temporaryDirectory(context);
  const { log, durable, syncs, waitForDurable, close } = await openLog(context, {
    directory,
    ...settings,
  });
  const data = Buffer.alloc(200, 'x');
  for (let index = 1; index <= 2000; index++) {
    log.append(index, appendOf({ entries: [entryAt(index, 1, data)] }));
  }
  await waitForDurable(2000);
  assert.deepEqual(
    durable,
    Array.from({ length: 2000 }, (_, at) => at + 1),
  );
  assert.ok(syncs.size <= 2, 'one sync for the first, one for all that came while it ran');
  log.compact(logIndex(1000));
  await close();
  const reopened = await openLog(context, { directory, ...settings });
  assert.equal(reopened.log.recovered.lastIndex, 2000);
  const from = reopened.log.recovered.compactedIndex + 1;
  const entries = await reopened.log.read(logIndex(from), 1 << 20);
  assert.equal(entries.length, 2001 - from);
  await reopened.close();
});

test('segments stay intact through rotation, compaction and reuse', async (context) => {
  const directory = temporaryDirectory(context);
  const { log, waitForDurable, close } = await openLog(context, { directory, ...settings });
  const data = Buffer.alloc(4000, 'x');
  for (let index = 1; index <= 200; index++) {
    log.append(
      index,
      appendOf({ entries: [entryAt(index, 1, data)], hardState: hardStateOf(1, index) }),
    );
    await waitForDurable(index);
    if (index % 20 === 0) log.compact(logIndex(index - 10));
  }
  await close();
  const names = systemFiles.list(directory);
  assert.ok(names.length <= 5, names.join(' '));
  const reopened = await openLog(context, { directory, ...settings });
  assert.equal(reopened.log.recovered.lastIndex, 200);
  assert.ok(reopened.log.recovered.compactedIndex > 150);
  assert.equal(reopened.log.recovered.recentEntries.at(-1)?.index, 200);
  await reopened.close();
});

test('recent entries are consecutive and within the limit across many segments', async (context) => {
  const directory = temporaryDirectory(context);
  const { log, waitForDurable, close } = await openLog(context, { directory, ...settings });
  for (let index = 1; index <= 300; index++) {
    log.append(index, appendOf({ entries: [entryAt(index, 1, Buffer.alloc(1000, index))] }));
  }
  await waitForDurable(300);
  await close();
  for (const [recentBytesMax, count] of [
    [0, 0],
    [1031, 0],
    [1032, 1],
    [100_500, 97],
    [1 << 20, 300],
  ] as const) {
    const reopened = await openLog(context, { directory, ...settings, recentBytesMax });
    const { recentEntries } = reopened.log.recovered;
    assert.equal(recentEntries.length, count);
    assert.deepEqual(
      recentEntries.map((entry) => entry.index),
      Array.from({ length: count }, (_, at) => 301 - count + at),
    );
    await reopened.close();
  }
});

const rejectsWith = (context: TestContext, directory: string, code: string): Promise<void> =>
  assert.rejects(
    openLog(context, { directory, ...settings }),
    (error) => error instanceof CodedError && error.code === code,
  );

test('opening a damaged log fails with a hint', async (context) => {
  const directory = temporaryDirectory(context);
  const { log, waitForDurable, close } = await openLog(context, { directory, ...settings });
  log.append(1, appendOf({ entries: [entryAt(1)] }));
  await waitForDurable(1);
  log.append(2, appendOf({ entries: [entryAt(2)] }));
  await waitForDurable(2);
  await close();
  const path = join(directory, '00000000000000000001.log');
  const bytes = readFileSync(path);
  bytes[4096 + 25] = 0xff;
  writeFileSync(path, bytes);
  await assert.rejects(
    openLog(context, { directory, ...settings }),
    (error) =>
      error instanceof CodedError &&
      error.code === 'log_damaged' &&
      /join again/.test(error.details.hint ?? ''),
  );
});

test('PERM-07 the log directory is 0700 and its files 0600; a directory open to others is refused', async (context) => {
  const directory = temporaryDirectory(context);
  const before = process.umask(0o000);
  context.after(() => process.umask(before));
  const { log, waitForDurable, close } = await openLog(context, { directory, ...settings });
  log.append(1, appendOf({ entries: [entryAt(1, 1, Buffer.alloc(70_000))] }));
  await waitForDurable(1);
  await close();
  assert.equal(statSync(directory).mode & 0o777, 0o700);
  for (const name of systemFiles.list(directory)) {
    assert.equal(statSync(join(directory, name)).mode & 0o777, 0o600, name);
  }
  chmodSync(directory, 0o755);
  await rejectsWith(context, directory, 'file_permissions');
});

test('a failure to create the directory is a storage error with the reason', async (context) => {
  const directory = join(temporaryDirectory(context), 'missing', 'raft');
  await rejectsWith(context, directory, 'storage_failed');
});

test('a deleted segment is reported, and ends the writing without a failure', async (context) => {
  const directory = temporaryDirectory(context);
  const { log, durable, waitForDurable, close } = await openLog(context, {
    directory,
    ...settings,
  });
  const append = (index: number) =>
    log.append(index, appendOf({ entries: [entryAt(index, 1, Buffer.alloc(40_000))] }));
  for (let index = 1; index <= 6; index++) {
    append(index);
    await waitForDurable(index);
    log.compact(logIndex(Math.max(0, index - 3)));
    assert.equal(log.findMissingFile(), undefined, 'compaction removes files too');
  }
  // The thread answers in order, so it has compacted by then.
  await log.read(logIndex(6), 1);
  const oldest = join(directory, readdirSync(directory).find((name) => /log$/.test(name)) ?? '');
  rmSync(oldest);
  assert.equal(await eventually('it is missed', async () => log.findMissingFile()), oldest);
  log.compact(logIndex(5));
  append(7);
  await assert.rejects(log.seal(), isMissingFileError);
  await assert.rejects(log.read(logIndex(4), 1), isMissingFileError);
  await close();
  assert.equal(durable.at(-1), 6);
});

const rotations: Readonly<Record<string, (path: string) => void>> = {
  'renamed and created again': (path) => {
    renameSync(path, `${path}.1`);
    writeFileSync(path, '');
  },
  emptied: (path) => writeFileSync(path, ''),
  'replaced by a copy': (path) => {
    renameSync(path, `${path}.1`);
    copyFileSync(`${path}.1`, path);
  },
};

for (const [name, rotate] of Object.entries(rotations)) {
  test(`a segment that is ${name} counts as deleted`, async (context) => {
    const directory = temporaryDirectory(context);
    const { log, durable, waitForDurable, close } = await openLog(context, {
      directory,
      ...settings,
    });
    log.append(1, appendOf({ entries: [entryAt(1, 1, Buffer.alloc(100))] }));
    await waitForDurable(1);
    const path = join(directory, readdirSync(directory).find((one) => /log$/.test(one)) ?? '');
    rotate(path);
    assert.equal(await eventually('it is missed', async () => log.findMissingFile()), path);
    if (name !== 'replaced by a copy')
      await assert.rejects(log.read(logIndex(1), 1), isMissingFileError);
    await assert.rejects(log.seal(), isMissingFileError);
    log.append(2, appendOf({ entries: [entryAt(2, 1, Buffer.alloc(100))] }));
    await close();
    assert.equal(durable.at(-1), 1);
  });
}
