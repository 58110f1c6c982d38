// Terms after a recovery exceed all earlier terms, preserve the order of logs, and differ for
// different entries.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  epochOf,
  firstTermOf,
  isRecoveryTerm,
  recoveryTermAfter,
  termFloorAt,
} from '#data-directory/epoch.ts';
import { type Term, term } from '#raft/types.ts';

const after = (last: number): Term => {
  const found = recoveryTermAfter(term(last));
  assert.ok(found !== undefined);
  return found;
};

test('a recovery starts a new epoch above every term of the previous one', () => {
  const first = after(7);
  assert.deepEqual([epochOf(7), epochOf(first), isRecoveryTerm(7)], [0, 1, false]);
  assert.ok(isRecoveryTerm(first));
  const elected = firstTermOf(first);
  assert.ok(elected > first && !isRecoveryTerm(elected + 1));
  assert.equal(epochOf(elected), 1);
  const second = after(elected + 3);
  assert.equal(epochOf(second), 2);
  assert.ok(second > elected + 1_000_000 && isRecoveryTerm(second));
});

test('recovery terms preserve the order of logs and are lower than election terms', () => {
  for (const ends of [
    [0, 1, 2, 900],
    [after(3), after(8), firstTermOf(after(1)) + 1, firstTermOf(after(1)) + 9],
  ]) {
    const recovered = ends.map(after);
    assert.deepEqual(
      recovered.toSorted((a, b) => a - b),
      recovered,
    );
    assert.equal(new Set(recovered).size, recovered.length);
    for (const one of recovered) assert.ok(firstTermOf(one) > Math.max(...recovered));
  }
});

test('a third consecutive recovery without an elected leader is refused', () => {
  const led = firstTermOf(after(5)) + 1;
  const twice = after(led);
  assert.equal(recoveryTermAfter(twice), undefined);
  assert.ok(recoveryTermAfter(term(firstTermOf(twice) + 1)) !== undefined);
});

test('the term of a cold start follows the clock, stays in its epoch and can be recovered from', () => {
  for (const own of [term(7), firstTermOf(after(7))]) {
    const at = (year: number, second = 0) => termFloorAt(own, Date.UTC(year, 5, 1, 0, 0, second));
    assert.equal(at(2027, 1), at(2027) + 1);
    for (const floor of [at(2026), at(2057)]) {
      assert.ok(floor > own && epochOf(floor) === epochOf(own) && !isRecoveryTerm(floor));
      assert.equal(epochOf(after(floor + 50_000_000)), epochOf(own) + 1);
    }
    assert.deepEqual([at(1970), at(2060)], [own, own], 'implausible clocks are ignored');
  }
});
