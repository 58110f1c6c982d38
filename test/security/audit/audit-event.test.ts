// Aggregation of repeated audit events.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type AuditEvent, EventAggregator } from '#security/audit/audit-event.ts';

const setUp = () => {
  let nowMs = 0;
  const written: AuditEvent[] = [];
  const aggregator = new EventAggregator(
    () => nowMs,
    (event) => written.push(event),
  );
  const advance = (ms: number): void => {
    nowMs += ms;
  };
  return { aggregator, written, advance };
};

test('the first event is written at once, and repeats are counted for ten seconds', () => {
  const { aggregator, written, advance } = setUp();
  for (let count = 0; count < 1000; count++) {
    aggregator.add('x', { event: 'denied', user: 'x', requestId: String(count) });
  }
  aggregator.flush();
  assert.deepEqual(written, [{ event: 'denied', user: 'x', requestId: '0' }]);
  advance(10_000);
  aggregator.flush();
  assert.deepEqual(written[1], { event: 'denied', user: 'x', repeated: 999 });
  aggregator.add('x', { event: 'denied', user: 'x' });
  assert.equal(written.length, 3, 'the next event starts a new window');
});

test('with too many distinct events, the oldest is flushed early', () => {
  const { aggregator, written } = setUp();
  for (const key of ['first', 'first']) aggregator.add(key, { event: 'login', user: key });
  for (let count = 0; count < 10_000; count++) {
    aggregator.add(`k${count}`, { event: 'login', user: `k${count}` });
  }
  assert.deepEqual(
    written.filter(({ repeated }) => repeated !== undefined),
    [{ event: 'login', user: 'first', repeated: 1 }],
  );
});

test('pending counts are written at shutdown', () => {
  const { aggregator, written } = setUp();
  for (const user of ['x', 'x', 'x']) aggregator.add('x', { event: 'denied', user });
  aggregator.flush(true);
  assert.equal(written[1]?.repeated, 2);
});

test('AUD-09 denials from many addresses are bounded and counted, and do not hide real users', () => {
  const { aggregator, written, advance } = setUp();
  for (let round = 0; round < 2; round++) {
    for (let n = 0; n < 5000; n++) {
      aggregator.add(`k${n}`, { event: 'denied', address: `a${n}`, action: 'x'.repeat(8000) });
    }
    aggregator.add('ada', { event: 'denied', user: 'ada' });
    advance(10_000);
    aggregator.flush();
    const lines = written.splice(0);
    assert.equal(lines.length, 23);
    assert.ok(JSON.stringify(lines).length < 8000);
    assert.ok(lines.some(({ user }) => user === 'ada'));
    assert.equal(
      lines.reduce((sum, { repeated = 1 }) => sum + repeated, 0),
      5001,
    );
  }
});
