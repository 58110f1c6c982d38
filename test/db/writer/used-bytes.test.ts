// Only data that users can delete counts against `db.quotaBytes`.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { applySteps, stepsOf } from '#test/db/load/support.ts';
import {
  type CommandOptions,
  commandEntry,
  executeJson,
  interactiveOf,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

/** Pages are not full to the byte. */
const slackBytes = 16_384;

const setUp = (t: TestContext) => {
  const writer = writerIn(t, temporaryDirectory(t));
  executeJson(writer, ['CREATE TABLE t (a)']);
  const before = writer.usedBytes();
  return { writer, grownBytes: (): number => writer.usedBytes() - before };
};

test('rows count against the quota, and the pages that they leave free do not', (t) => {
  const { writer, grownBytes } = setUp(t);
  executeJson(writer, ['INSERT INTO t VALUES (zeroblob(200000))']);
  assert.ok(Math.abs(grownBytes() - 200_000) < slackBytes, `${grownBytes()}`);
  executeJson(writer, ['DELETE FROM t']);
  assert.equal(grownBytes(), 0);
});

test('the chunks of an unfinished load do not count against the quota', (t) => {
  const { writer, grownBytes } = setUp(t);
  applySteps(writer, stepsOf(Buffer.alloc(200_000), 1, 100_000).slice(0, -1));
  assert.ok(Math.abs(grownBytes()) < slackBytes, `${grownBytes()}`);
});

const internalRecords: Readonly<Record<string, (index: number) => CommandOptions>> = {
  'outcomes under idempotency keys': (index) => ({ key: `key-${index}` }),
  'finished transactions': (index) => ({ interactive: { ...interactiveOf(index), steps: [] } }),
};

for (const [description, optionsAt] of Object.entries(internalRecords)) {
  test(`${description} do not count against the quota, and hide few bytes of rows`, (t) => {
    const { writer, grownBytes } = setUp(t);
    executeJson(writer, ['INSERT INTO t VALUES (zeroblob(1000000))']);
    const rowsBytes = grownBytes();
    const { appliedIndex, schemaIndex } = writer.state;
    const indexes = Array.from({ length: 500 }, (_, at) => appliedIndex + 1 + at);
    const idle = ['DELETE FROM t WHERE 0'];
    writer.apply(indexes.map((at) => commandEntry(at, idle, { schemaIndex, ...optionsAt(at) })));
    // Their size is overestimated.
    const hiddenBytes = rowsBytes - grownBytes();
    assert.ok(hiddenBytes > 0 && hiddenBytes < 256 * indexes.length, `${hiddenBytes}`);
  });
}
