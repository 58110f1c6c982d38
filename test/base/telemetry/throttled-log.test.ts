// The bound on log lines that untrusted clients cause.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ThrottledLog } from '#base/telemetry/throttled-log.ts';

test('PEER-07 a flood is counted instead of written, and hides no other topic', () => {
  const lines: unknown[] = [];
  let nowMs = 0;
  const log = new ThrottledLog({ warn: (fields: unknown) => lines.push(fields) }, () => nowMs);
  for (let count = 0; count < 1000; count++) log.warn('flood', {}, 'refused');
  assert.equal(lines.splice(0).length, 60);
  log.warn('other', { peer: 'n2' }, 'refused');
  nowMs += 10_000;
  for (let count = 0; count < 1000; count++) log.warn('flood', {}, 'refused');
  assert.deepEqual(lines, [{ peer: 'n2' }, { omitted: 940 }]);
});
