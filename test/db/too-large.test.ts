// A small write that makes 2 GiB of a stored value: SQLite says "out of memory" on every machine.
// That is its result where memory is never refused, and stops the writer as before elsewhere.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { WriterOptions } from '#db/open-writer.ts';
import { type FileSystem, systemFiles } from '#io/file-system.ts';
import { grantsMemory } from '#io/memory-promise.ts';
import { fileWith } from './load/support.ts';
import { commandEntry, executed, temporaryFolder, writerIn } from './support.ts';

const free = 'Max data size   unlimited  unlimited\nMax address space   unlimited  unlimited\n';

/** A machine of which /proc says this. */
const machine = (
  t: TestContext,
  mode: number,
  gib: number,
  limits = free,
  kernel = '6.1.0-1',
): FileSystem => {
  const told = new Map([
    ['/proc/self/limits', limits],
    ['/proc/sys/kernel/osrelease', kernel],
    ['/proc/sys/vm/overcommit_memory', `${mode}\n`],
    ['/proc/meminfo', `MemTotal:  ${gib * 2 ** 19} kB\nSwapTotal:  ${gib * 2 ** 19} kB\n`],
  ]);
  return {
    ...systemFiles,
    open: (path, access) => {
      const text = told.get(path);
      return systemFiles.open(text === undefined ? path : fileWith(t, Buffer.from(text)), access);
    },
  };
};

const poison = `INSERT INTO t SELECT concat(${Array(500).fill('a').join()}) FROM long`;

const opened = (t: TestContext, options: Partial<WriterOptions>) => {
  const writer = writerIn(t, temporaryFolder(t), options);
  executed(writer, [
    'CREATE TABLE t(a); CREATE TABLE long(a)',
    'INSERT INTO long VALUES(hex(zeroblob(2200000)))',
  ]);
  return writer;
};

test('memory is never refused unless limits, strict accounting, an old kernel or a small machine do', (t) => {
  const machines = [
    machine(t, 0, 4),
    machine(t, 1, 1),
    machine(t, 0, 1),
    machine(t, 2, 64),
    machine(t, 1, 4, free.replace('space   unlimited', 'space   4000000000')),
    machine(t, 1, 4, free.replace('size   unlimited', 'size   4000000000')),
    machine(t, 1, 4, ''),
    machine(t, 0, 4, free, '4.18.0-553.el8'),
  ];
  assert.deepEqual(
    machines.map((files) => grantsMemory(2 ** 31, files)),
    [true, true, false, false, false, false, false, false],
  );
});

test('PILL-01 a value of 2 GiB fails its request, alike in a batch and alone', (t) => {
  const requests = [
    ['INSERT INTO t VALUES(1)'],
    ['INSERT INTO t VALUES(2)', poison],
    ['INSERT INTO t VALUES(3)'],
    // A transaction for each statement.
    ['INSERT INTO t SELECT 4 AS deferred', poison, 'INSERT INTO t VALUES(5)'],
    ['INSERT INTO t VALUES(6)'],
  ];
  const entries = requests.map((texts, at) => commandEntry(at + 2, texts, { schemaIndex: 1 }));
  const [batched, alone] = [
    opened(t, { files: machine(t, 0, 4) }),
    opened(t, { files: machine(t, 1, 1) }),
  ];
  const said = batched.apply(entries).outcomes.map(({ outcome }) => String(outcome));
  for (const entry of entries) alone.apply([entry]);
  assert.deepEqual(alone.state, batched.state);
  assert.match(said[1] ?? '', /2 GiB or more; nothing of the request/);
  assert.match(said[3] ?? '', /2 GiB or more; those before it were run/);
  assert.match(executed(alone, ['DELETE FROM t RETURNING a']), /\[\[1\],\[3\],\[4\],\[6\]\]/);
});

test('where memory can be refused it is an error of the machine', (t) => {
  const writer = opened(t, { files: machine(t, 2, 64) });
  assert.throws(() => executed(writer, [poison]), { code: 'storage_failed' });
});
