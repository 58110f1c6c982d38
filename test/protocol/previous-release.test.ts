// The words in which a node of 2.0 sends what later releases send as fields, and which it expects.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nodeNameFrom } from '#base/identity/names.ts';
import {
  conditionFromWords,
  isDamagedFromWords,
  reasonFromWords,
  refusalCodeFromWords,
} from '#protocol/previous-release.ts';
import { inDoubt } from '#protocol/write-request.ts';

test('the errors of a leader of 2.0 have their conditions', () => {
  const violation = 'FOREIGN KEY constraint failed';
  const conditions = [
    violation,
    `COMMIT failed, nothing was applied: ${violation}`,
    'the request failed when it was first sent; nothing was applied',
    'a statement failed when the request was first sent; others may have been applied',
  ].map(conditionFromWords);
  assert.deepEqual(conditions, ['foreign-key', 'foreign-key', 'rolled-back', undefined]);
});

test('a refusal in doubt has the same reason in its words as in its field', () => {
  const { message, reason } = inDoubt('timeout', 'the request timed out', 'a write was');
  assert.equal(reasonFromWords(message), reason);
  assert.equal(reasonFromWords('the request timed out'), undefined);
});

test('a member of 2.0 is damaged if its file is, and not if only an index is', () => {
  assert.equal(isDamagedFromWords('reading failed: malformed (SQLITE_CORRUPT)'), true);
  assert.equal(isDamagedFromWords('reading failed: malformed (SQLITE_CORRUPT_INDEX)'), false);
});

test('a refusal of 2.0 has a code only for the node that it names', () => {
  const codesFor = (name: string) =>
    [
      'removed_from_cluster: n1 was removed from this cluster; advice',
      'recovered_without: this cluster was recovered without n1; advice',
      'certificate_expired',
    ].map((reason) => refusalCodeFromWords(reason, nodeNameFrom(name)));
  assert.deepEqual(codesFor('n1'), ['removed_from_cluster', 'recovered_without', undefined]);
  assert.deepEqual(codesFor('n10'), [undefined, undefined, undefined]);
});
