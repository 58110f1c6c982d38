// An entry's log time is the value of 'now', and never decreases.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { executeJson, temporaryDirectory, writerIn } from '#test/db/support.ts';

const insert = "INSERT INTO t SELECT strftime('%s', 'now') RETURNING a";
const rows = (second: number): string =>
  `[{"columns":["a"],"types":["text"],"values":[["${second}"]]}]`;

test('an entry with an earlier time gets the time of its predecessor', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(a)'], { timeMs: 1000 });
  // The clock jumps forwards and back, within and between batches and across a restart.
  assert.equal(executeJson(writer, [insert], { timeMs: 11_000 }), rows(11));
  assert.equal(executeJson(writer, [insert], { timeMs: 2000 }), rows(11));
  assert.equal(
    executeJson(writer, ['CREATE INDEX i ON t(a)', insert], { timeMs: 3000 }).includes('"11"'),
    true,
  );
  assert.equal(writer.state.timeMs, 11_000);
  writer.close();
  const reopened = writerIn(t, directory);
  assert.equal(executeJson(reopened, [insert], { timeMs: 4000 }), rows(11));
  assert.equal(executeJson(reopened, [insert], { timeMs: 12_000 }), rows(12));
});
