// When a node believes that it was removed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { recoveredMessage, removedMessage } from '#cluster/membership/members.ts';
import { RemovalNotices } from '#cluster/peers/removal-notice.ts';
import { nodeNameFrom } from '#identity/names.ts';

const self = nodeNameFrom('n1');
const [a, b, c] = [nodeNameFrom('a'), nodeNameFrom('b'), nodeNameFrom('c')];

test('a node believes its removal when a majority of the other voters report it', () => {
  const word = new RemovalNotices(self, () => 3);
  const reason = `${removedMessage(self)}; advice`;
  word.refused(a, reason);
  word.refused(a, reason);
  word.refused(b, 'certificate_expired');
  assert.equal(word.removed, false);
  word.accepted(a);
  word.refused(b, reason);
  assert.deepEqual([word.removed, word.shouldTick(false)], [false, true]);
  word.refused(c, reason);
  assert.deepEqual([word.removed, word.leftBehind], [true, false]);
  assert.equal(word.shouldTick(false), false, 'it does not campaign');
  assert.equal(word.shouldTick(true), true, 'a leader notices the loss of its quorum');
});

test('a refusal that names another node is ignored', () => {
  const word = new RemovalNotices(self, () => 1);
  word.refused(a, removedMessage(nodeNameFrom('n10')));
  word.refused(a, recoveredMessage(nodeNameFrom('n10')));
  assert.equal(word.removed, false);
});

test('one voter is enough to report a recovery without this node', () => {
  const word = new RemovalNotices(self, () => 2);
  word.refused(a, recoveredMessage(self));
  assert.deepEqual([word.removed, word.leftBehind], [true, true]);
});
