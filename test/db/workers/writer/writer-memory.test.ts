// A real writer process keeps little of the memory that its writes needed.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { readProcFile } from '#base/io/proc.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import { inflatingQuery } from '#test/db/inflating-query.ts';
import { commandEntry, requestOf, temporaryDirectory } from '#test/db/support.ts';
import { isFullSize } from '#test/support/full-size.ts';

const entryOf = (index: number, sql: string) => commandEntry(index, [sql], { schemaIndex: 1 });

const start = async (t: TestContext) => {
  const settings = { directory: temporaryDirectory(t), cluster: 'c', changeBytes: 0 };
  const log = createLogger('fatal', 'json', { node: 'n', part: 'test' });
  const { supervisor, writer } = await WriterSupervisor.open(settings, log);
  t.after(() => supervisor.stop(0));
  await writer.calls.apply([commandEntry(1, ['CREATE TABLE t(a)'], { changesSchema: true })]);
  const mibOf = (field: 'VmRSS' | 'VmHWM'): number => {
    const status = readProcFile(`/proc/${writer.pid}/status`, systemFiles);
    return Number(new RegExp(`${field}:\\s*(\\d+)`).exec(status)?.[1]) / 1024;
  };
  const startMib = mibOf('VmRSS');
  const assertGrowth = (field: 'VmRSS' | 'VmHWM', mibMax: number): void =>
    assert.ok(mibOf(field) - startMib < mibMax, `${field}: ${startMib} to ${mibOf(field)} MiB`);
  return { calls: writer.calls, assertGrowth };
};

test('MEM-03 a follower frees programs between the entries of one message, and loses no result', async (t) => {
  const { calls, assertGrowth } = await start(t);
  const indexes = Array.from({ length: isFullSize ? 50 : 20 }, (_, at) => at + 2);
  const next = indexes.length + 2;
  const replies: number[][] = [];
  const messages = [
    indexes.map((index) => entryOf(index, `INSERT INTO t ${inflatingQuery(index)}`)),
    [entryOf(next, 'DELETE FROM t')],
  ];
  await Promise.all(
    messages.map(async (entries) => {
      const { outcomes } = await calls.apply(entries);
      replies.push(outcomes.map(({ index }) => index));
    }),
  );
  assert.deepEqual(replies, [indexes, [next]]);
  // Preparing one takes about 80 MiB.
  assertGrowth('VmHWM', 200);
});

test('MEM-03 a leader frees compiled patterns before its next call', async (t) => {
  const { calls, assertGrowth } = await start(t);
  for (let index = 2; index < (isFullSize ? 14 : 5); index++) {
    const sql = `INSERT INTO t VALUES ('a' REGEXP '${index}${'a{1000}'.repeat(150)}')`;
    const requests = [requestOf(index, [sql], { schemaIndex: 1 })];
    await calls.execute({ term: 1, firstIndex: index, clusterTimeMs: 0, requests });
    assert.equal((await calls.commit()).appliedIndex, index);
    await calls.usedBytes();
    assertGrowth('VmRSS', 90);
  }
});
