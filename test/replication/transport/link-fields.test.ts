// Log hints for peer connection failures.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { linkLogFields } from '#replication/transport/link-fields.ts';

const hintOf = (reason: string): string =>
  (linkLogFields('n1', false, reason) as { readonly hint?: string }).hint ?? '';

test('an unknown CA gets a hint about CA rotation', () => {
  assert.match(hintOf('SELF_SIGNED_CERT_IN_CHAIN'), /"Replacing a CA"/);
});

test('other reasons get no hint', () => {
  assert.equal(hintOf('the peer closed the connection'), '');
  assert.deepEqual(linkLogFields('n1', true, 'connected'), {
    peer: 'n1',
    up: true,
    reason: 'connected',
  });
});
