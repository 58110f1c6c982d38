// When a node believes that it was removed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nodeNameFrom } from '#base/identity/names.ts';
import { RemovalNotices } from '#cluster/peers/removal-notice.ts';

const [a, b, c] = [nodeNameFrom('a'), nodeNameFrom('b'), nodeNameFrom('c')];

test('a node believes its removal when a majority of the other voters report it', () => {
  const notices = new RemovalNotices(() => 3);
  const code = 'removed_from_cluster';
  notices.refused(a, code);
  notices.refused(a, code);
  assert.equal(notices.removed, false);
  notices.accepted(a);
  notices.refused(b, code);
  assert.deepEqual([notices.removed, notices.shouldTick(false)], [false, true]);
  notices.refused(c, code);
  assert.deepEqual([notices.removed, notices.excludedByRecovery], [true, false]);
  assert.equal(notices.shouldTick(false), false, 'it does not campaign');
  assert.equal(notices.shouldTick(true), true, 'a leader notices the loss of its quorum');
});

test('one voter is enough to report a recovery without this node', () => {
  const notices = new RemovalNotices(() => 2);
  notices.refused(a, 'recovered_without');
  assert.deepEqual([notices.removed, notices.excludedByRecovery], [true, true]);
});
