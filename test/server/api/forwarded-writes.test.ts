// Which nodes may forward a write while `cluster.replicaWrites` is off.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nodeNameFrom } from '#base/identity/names.ts';
import type { Members } from '#cluster/membership/members.ts';
import type { ForwardHeader } from '#protocol/forward.ts';
import { ForwardedWrites } from '#server/api/forwarded-writes.ts';

test('a replica is denied, and the clients of a voter that is being removed may try again', () => {
  const members = {
    otherVoters: ['voter'],
    record: (name: string) => (name === 'removed' ? undefined : { name }),
  } as unknown as Members;
  const codes: unknown[] = [];
  const writes = new ForwardedWrites(
    members,
    { record: (events) => void codes.push(...events.map(({ code }) => code)) },
    () => false,
  );
  const header: ForwardHeader = {
    kind: 'execute',
    user: 'app',
    tokenId: '',
    requestId: '',
    clientAddress: '',
    transactionId: '',
  };
  const isRefused = ['voter', 'replica', 'removed'].map(
    (name) => writes.check(nodeNameFrom(name), header) !== undefined,
  );
  assert.deepEqual(isRefused, [false, true, true]);
  assert.deepEqual(codes, [undefined, 'permission_denied', 'not_ready']);
});
