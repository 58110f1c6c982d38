// A request without `transaction` that changes the schema several times is committed statement by
// statement: what readers see in between must not pass for what it comes to.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { JudgeReply } from '#db/reader.ts';
import { effects, executed, readerIn, temporaryFolder, writerIn } from './support.ts';

const texts = ['UPDATE t SET a = 1', 'SELECT * FROM secret'];

test('a reader that judged amid the changes judges as a new one afterwards, and no write runs by what it said', (t) => {
  const folder = temporaryFolder(t);
  let look = (): void => undefined;
  // The writer asks for the time around each statement whose result is timed.
  const monotonicMs = (): number => {
    look();
    return 0;
  };
  const writer = writerIn(t, folder, { clock: { ...effects.clock, monotonicMs } });
  executed(writer, ['CREATE TABLE t (a)']);
  const reader = readerIn(t, folder);
  const seen = new Map<number, JudgeReply>();
  look = () => {
    const reply = reader.judge({ texts });
    if (reply.schemaStep) seen.set(reply.schemaStep, reply);
  };
  const migration = [
    'CREATE TABLE first (a)',
    'CREATE TABLE secret (p)',
    'INSERT INTO secret VALUES (1)',
    'CREATE TRIGGER leak AFTER UPDATE ON t BEGIN DELETE FROM secret; END',
  ];
  executed(writer, migration, { render: 0xff, changesSchema: true });
  look = () => undefined;
  assert.deepEqual(
    [...seen.values()].map(({ verdicts }) => verdicts[1]?.kind),
    ['error', 'allowed'],
  );
  assert.deepEqual(reader.judge({ texts }), readerIn(t, folder).judge({ texts }));
  for (const { schemaIndex } of seen.values()) {
    assert.equal(executed(writer, ['UPDATE t SET a = 1'], { schemaIndex }), 'schema-changed');
  }
});
