// When a node believes that it was removed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nodeNameFrom } from '#base/identity/names.ts';
import { recoveredMessage, removedMessage } from '#cluster/membership/members.ts';
import { RemovalNotices } from '#cluster/peers/removal-notice.ts';

const self = nodeNameFrom('n1');
const [a, b, c] = [nodeNameFrom('a'), nodeNameFrom('b'), nodeNameFrom('c')];

test('a node believes its removal when a majority of the other voters report it', () => {
  const notices = new RemovalNotices(self, () => 3);
  const reason = `${removedMessage(self)}; advice`;
  notices.refused(a, reason);
  notices.refused(a, reason);
  notices.refused(b, 'certificate_expired');
  assert.equal(notices.removed, false);
  notices.accepted(a);
  notices.refused(b, reason);
  assert.deepEqual([notices.removed, notices.shouldTick(false)], [false, true]);
  notices.refused(c, reason);
  assert.deepEqual([notices.removed, notices.excludedByRecovery], [true, false]);
  assert.equal(notices.shouldTick(false), false, 'it does not campaign');
  assert.equal(notices.shouldTick(true), true, 'a leader notices the loss of its quorum');
});

test('a refusal that names another node is ignored', () => {
  const notices = new RemovalNotices(self, () => 1);
  notices.refused(a, removedMessage(nodeNameFrom('n10')));
  notices.refused(a, recoveredMessage(nodeNameFrom('n10')));
  assert.equal(notices.removed, false);
});

test('one voter is enough to report a recovery without this node', () => {
  const notices = new RemovalNotices(self, () => 2);
  notices.refused(a, recoveredMessage(self));
  assert.deepEqual([notices.removed, notices.excludedByRecovery], [true, true]);
});
