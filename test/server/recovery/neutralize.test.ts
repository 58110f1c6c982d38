// A client retries a request whose entry an operator has neutralized.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { logIndex, term } from '#raft/types.ts';
import { neutralEntry } from '#server/recovery/neutralize.ts';
import {
  commandEntry,
  execute,
  executeJson,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const request = [1, 2, 3].map((value) => `INSERT INTO u VALUES (${value})`);

/** The outcome of a retry with the same key, and the resulting rows. */
const retryNeutralized = (t: TestContext) => {
  const writer = writerIn(t, temporaryDirectory(t));
  execute(writer, ['CREATE TABLE u (b)']);
  const options = { key: 'k', schemaIndex: 1 };
  const { data } = commandEntry(2, request, options);
  const neutral = neutralEntry({ index: logIndex(2), term: term(1), kind: 'command', data });
  writer.apply([{ ...neutral, render: 0 }]);
  const outcome = execute(writer, request, options);
  return { outcome, rows: executeJson(writer, ['SELECT b FROM u'], { render: 17 }) };
};

test('a neutralized request does not consume its idempotency key', (t) => {
  const { outcome, rows } = retryNeutralized(t);
  assert.equal(outcome.kind, 'results');
  assert.match(rows, /"values":\[\[1\],\[2\],\[3\]\]/);
});
