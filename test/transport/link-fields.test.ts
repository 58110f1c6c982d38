// What the log says of links to other nodes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { linkFields } from '#transport/link-fields.ts';

const hintOf = (reason: string): string =>
  (linkFields('n1', false, reason) as { readonly hint?: string }).hint ?? '';

test('a peer of an unknown authority is told with the way out for a node that was away', () => {
  assert.match(hintOf('SELF_SIGNED_CERT_IN_CHAIN'), /"A node that was away"/);
});

test('a node whose place is taken by another process is told that a copy of it runs', () => {
  const reason = 'refused by the peer: another run of this node took its place';
  assert.match(hintOf(reason), /Stop the copy/);
});

test('other reasons speak for themselves', () => {
  assert.equal(hintOf('the peer closed the connection'), '');
  assert.deepEqual(linkFields('n1', true, 'connected'), {
    ...{ peer: 'n1', up: true, reason: 'connected' },
  });
});
