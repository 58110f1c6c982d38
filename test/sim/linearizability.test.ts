// The checker itself, on histories that are known to be good or bad.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isLinearizable, type Operation } from './linearizability.ts';
import { type Input, modelFor } from './workload.ts';

type History = readonly Operation<Input, string>[];

/** `write 1 @ 1-4` ran from time 1 to 4, `@ 1-` never returned, and `read 1` returned 1. */
const parseOperation = (line: string): Operation<Input, string> => {
  const [, kind, value = '', from, to] = /^(\w+) (\S*) ?@ (\d+)-(\d*)$/.exec(line) ?? [];
  assert.ok(kind === 'read' || kind === 'write' || kind === 'append', line);
  const output = kind === 'read' ? value : '';
  const returned = to === '' || to === undefined ? undefined : { at: Number(to), output };
  return { input: { kind, value: kind === 'read' ? '' : value }, calledAt: Number(from), returned };
};

const checkHistory = (...lines: readonly string[]): boolean => {
  const history: History = lines.map(parseOperation);
  return isLinearizable(modelFor(history), history);
};

test('an empty history is linearizable', () => {
  assert.ok(checkHistory());
});

test('sequential operations must behave like a single copy', () => {
  assert.ok(checkHistory('write 1 @ 1-2', 'read 1 @ 3-4', 'write 2 @ 5-6', 'read 2 @ 7-8'));
  assert.ok(!checkHistory('write 1 @ 1-2', 'write 2 @ 3-4', 'read 1 @ 5-6'));
});

test('a read may miss a concurrent write, unless an earlier read saw it', () => {
  assert.ok(checkHistory('write 1 @ 1-10', 'read 1 @ 2-3', 'read 1 @ 4-5'));
  assert.ok(checkHistory('write 1 @ 1-10', 'read  @ 2-3', 'read 1 @ 4-5'));
  assert.ok(!checkHistory('write 1 @ 1-10', 'read 1 @ 2-3', 'read  @ 4-5'), 'a stale read');
});

test('a write that never returned may take effect late, or never', () => {
  assert.ok(checkHistory('write 1 @ 1-', 'read  @ 2-3', 'read 1 @ 4-5'));
  assert.ok(checkHistory('write 1 @ 1-', 'read  @ 2-3', 'read  @ 4-5'));
  assert.ok(!checkHistory('write 1 @ 1-', 'read 1 @ 2-3', 'read  @ 4-5'));
  assert.ok(!checkHistory('read 1 @ 1-2', 'write 1 @ 3-'), 'a read cannot see a future write');
});

test('a lost acknowledged write is detected', () => {
  assert.ok(!checkHistory('write 1 @ 1-2', 'read  @ 3-4'));
  assert.ok(!checkHistory('append 1 @ 1-2', 'append 2 @ 3-4', 'read ,2 @ 5-6'));
});

test('a write applied twice is detected', () => {
  assert.ok(!checkHistory('append 1 @ 1-2', 'read ,1,1 @ 3-4'));
});

test('two reads must agree on the order of concurrent appends', () => {
  assert.ok(
    checkHistory('append 1 @ 1-9', 'append 2 @ 1-9', 'read ,2,1 @ 10-11', 'read ,2,1 @ 12-13'),
  );
  assert.ok(
    !checkHistory('append 1 @ 1-9', 'append 2 @ 1-9', 'read ,1,2 @ 10-11', 'read ,2,1 @ 12-13'),
  );
});

test('sequential appends keep their order', () => {
  assert.ok(!checkHistory('append 1 @ 1-2', 'append 2 @ 3-4', 'read ,2,1 @ 5-6'));
});

test('a write without a response cannot be ordered after its known completion time', () => {
  const lost = { input: { kind: 'write', value: '1' }, calledAt: 1 } as const;
  const read = parseOperation('read  @ 8-9');
  const completedBy = (at: number): History => [
    { ...lost, returned: { at, output: undefined } },
    read,
  ];
  assert.ok(isLinearizable(modelFor(completedBy(10)), completedBy(10)));
  assert.ok(!isLinearizable(modelFor(completedBy(5)), completedBy(5)));
});

test('a long history of concurrent appends can be checked', () => {
  const appends = Array.from({ length: 30 }, (_, count) => `append ${count} @ ${count + 1}-90`);
  const order = appends.map((_, count) => `,${29 - count}`).join('');
  assert.ok(checkHistory(...appends, `read ${order} @ 91-92`));
  assert.ok(
    !checkHistory(...appends, `read ${order} @ 91-92`, `read ${order.slice(0, -2)} @ 93-94`),
  );
});
