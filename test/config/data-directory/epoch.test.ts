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
} from '#config/data-directory/epoch.ts';
import { type Term, term } from '#raft/types.ts';

const recoveryTerm = (last: number): Term => {
  const result = recoveryTermAfter(term(last));
  assert.ok(result !== undefined);
  return result;
};

test('a recovery starts a new epoch above every term of the previous one', () => {
  const first = recoveryTerm(7);
  assert.deepEqual([epochOf(7), epochOf(first), isRecoveryTerm(7)], [0, 1, false]);
  assert.ok(isRecoveryTerm(first));
  const elected = firstTermOf(first);
  assert.ok(elected > first && !isRecoveryTerm(elected + 1));
  assert.equal(epochOf(elected), 1);
  const second = recoveryTerm(elected + 3);
  assert.equal(epochOf(second), 2);
  assert.ok(second > elected + 1_000_000 && isRecoveryTerm(second));
});

test('recovery terms preserve the order of logs and are lower than election terms', () => {
  for (const lastTerms of [
    [0, 1, 2, 900],
    [
      recoveryTerm(3),
      recoveryTerm(8),
      firstTermOf(recoveryTerm(1)) + 1,
      firstTermOf(recoveryTerm(1)) + 9,
    ],
  ]) {
    const recovered = lastTerms.map(recoveryTerm);
    assert.deepEqual(
      recovered.toSorted((a, b) => a - b),
      recovered,
    );
    assert.equal(new Set(recovered).size, recovered.length);
    for (const recoveredTerm of recovered)
      assert.ok(firstTermOf(recoveredTerm) > Math.max(...recovered));
  }
});

test('a third consecutive recovery without an elected leader is refused', () => {
  const electedTerm = firstTermOf(recoveryTerm(5)) + 1;
  const secondRecovery = recoveryTerm(electedTerm);
  assert.equal(recoveryTermAfter(secondRecovery), undefined);
  assert.ok(recoveryTermAfter(term(firstTermOf(secondRecovery) + 1)) !== undefined);
});

test('the term of a cold start follows the clock, stays in its epoch and can be recovered from', () => {
  for (const own of [term(7), firstTermOf(recoveryTerm(7))]) {
    const floorAt = (year: number, second = 0) =>
      termFloorAt(own, Date.UTC(year, 5, 1, 0, 0, second));
    assert.equal(floorAt(2027, 1), floorAt(2027) + 1);
    for (const floor of [floorAt(2026), floorAt(2057)]) {
      assert.ok(floor > own && epochOf(floor) === epochOf(own) && !isRecoveryTerm(floor));
      assert.equal(epochOf(recoveryTerm(floor + 50_000_000)), epochOf(own) + 1);
    }
    assert.deepEqual([floorAt(1970), floorAt(2060)], [own, own], 'implausible clocks are ignored');
  }
});
