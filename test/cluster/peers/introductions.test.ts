// Requesting the member list from other voters.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { nodeNameFrom } from '#base/identity/names.ts';
import { Members } from '#cluster/membership/members.ts';
import { Introductions } from '#cluster/peers/introductions.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { type MemberRecord, noClusterRecord } from '#protocol/member.ts';
import { logIndex } from '#raft/types.ts';
import { ClusterRecords } from '#replication/cluster-records.ts';
import { createCallNetwork } from '#test/cluster/peers/local-calls.ts';

const recordOf = (name: string): MemberRecord => ({
  name,
  storeId: 'disk',
  keyPin: 'key',
  peerAddress: `${name}.lan:4002`,
  apiUrl: `https://${name}.lan:4001`,
});

const membersOf = (self: string, names: readonly string[]): Members => {
  const record = { ...noClusterRecord, members: names.map(recordOf) };
  const records = new ClusterRecords(logIndex(1), encodeClusterRecord(record));
  return new Members(nodeNameFrom(self), records, () => 0);
};

test('a new node that replays the log accepts a voter whose name had an earlier owner', () => {
  const members = membersOf('n1', []);
  const leader = { ...recordOf('n2'), storeId: 'second disk', keyPin: 'second key' };
  const roles = () =>
    ['key', 'second key'].map((keyPin) => members.roleOf({ name: nodeNameFrom('n2'), keyPin }));
  const reach = (index: number, ...records: MemberRecord[]) =>
    members.restart(logIndex(index), encodeClusterRecord({ ...noClusterRecord, members: records }));
  members.seed([leader], 'own disk');
  reach(2, recordOf('n1'), recordOf('n2'));
  assert.deepEqual(roles(), ['removed', 'voter']);
  // From this node's admission on, only the record counts.
  reach(3, { ...recordOf('n1'), storeId: 'own disk' }, recordOf('n2'));
  assert.deepEqual(roles(), ['voter', 'removed']);
});

test('a new node that replays the log trusts no voter that its seeds leave out', () => {
  const members = membersOf('n4', []);
  const names = ['n1', 'n2', 'n3'];
  const roles = () =>
    names.map((name) => members.roleOf({ name: nodeNameFrom(name), keyPin: 'key' }));
  members.seed([recordOf('n1')], 'own disk');
  // This record is from before n3 was denied.
  const record = { ...noClusterRecord, members: names.map(recordOf) };
  members.restart(logIndex(2), encodeClusterRecord(record));
  assert.deepEqual(roles(), ['voter', 'non-member', 'non-member']);
  assert.deepEqual(members.otherVoters, ['n1']);
  members.introduce([recordOf('n1'), recordOf('n2')]);
  assert.deepEqual(roles(), ['voter', 'voter', 'non-member']);
  assert.deepEqual(members.otherVoters, ['n1', 'n2']);
});

test('a new node that replays the log refuses a key that a voter has replaced since', () => {
  const members = membersOf('n3', ['n1', 'n2']);
  members.seed([{ ...recordOf('n2'), keyPin: 'second key' }], 'own disk');
  const roleOf = (keyPin: string) => members.roleOf({ name: nodeNameFrom('n2'), keyPin });
  assert.deepEqual(['key', 'second key'].map(roleOf), ['removed', 'voter']);
});

/** The introductions of a node that is connected to the members named in `up`. */
const introductionsOf = (
  callsOf: ReturnType<typeof createCallNetwork>,
  self: string,
  members: Members,
  up: readonly string[],
  monotonicMs = () => 0,
): Introductions =>
  new Introductions({
    self: nodeNameFrom(self),
    members,
    transport: { isUp: (name) => up.includes(name), sweep: () => undefined },
    calls: callsOf(self),
    clock: { monotonicMs },
  });

test('a node that was down learns of a new member from a known one', async () => {
  const callsOf = createCallNetwork();
  const staleMembers = membersOf('n1', ['n1', 'n2']);
  const isIntroduced = (name: string): boolean =>
    staleMembers.roleOf({ name: nodeNameFrom(name), keyPin: 'key' }) === 'voter';
  let nowMs = 0;
  const caller = introductionsOf(callsOf, 'n1', staleMembers, ['n2'], () => nowMs);
  let requestCount = 0;
  callsOf('n2').serveBytes(peerCalls.introduce, async () => {
    requestCount += 1;
    return Buffer.from('ffff', 'hex');
  });
  caller.refresh();
  caller.refresh();
  await nextTurn();
  assert.equal(requestCount, 1, 'concurrent requests are coalesced');
  assert.equal(isIntroduced('n3'), false, 'a malformed response is ignored');
  introductionsOf(callsOf, 'n2', membersOf('n2', ['n1', 'n2', 'n3']), []);
  nowMs += 1000;
  caller.refresh();
  await nextTurn();
  assert.deepEqual([isIntroduced('n3'), isIntroduced('n7')], [true, false]);
});

test('a new node that replays the log asks a seed that its record lacks', async () => {
  const callsOf = createCallNetwork();
  const members = membersOf('n3', ['n1']);
  members.seed([recordOf('n2')], 'own disk');
  introductionsOf(callsOf, 'n2', membersOf('n2', ['n2', 'n3', 'n4']), []);
  introductionsOf(callsOf, 'n3', members, ['n2']).refresh();
  await nextTurn();
  assert.equal(members.roleOf({ name: nodeNameFrom('n4'), keyPin: 'key' }), 'voter');
});

test('the response updates the addresses of disconnected members only', async () => {
  const callsOf = createCallNetwork();
  const currentMembers = membersOf('n2', ['n1', 'n2', 'n3', 'n4']);
  const staleMembers = membersOf('n1', ['n1', 'n2', 'n3', 'n4']);
  for (const name of ['n3', 'n4'])
    currentMembers.setAddress(nodeNameFrom(name), `${name}.new:4002`);
  let addressChanges = 0;
  staleMembers.on('change', () => (addressChanges += 1));
  introductionsOf(callsOf, 'n2', currentMembers, ['n1', 'n3']);
  introductionsOf(callsOf, 'n1', staleMembers, ['n2']).refresh();
  await nextTurn();
  assert.equal(staleMembers.addresses().get(nodeNameFrom('n3')), 'n3.new:4002');
  // The responding node cannot reach n4 at its advertised address either.
  assert.equal(staleMembers.addresses().get(nodeNameFrom('n4')), 'n4.lan:4002');
  assert.equal(addressChanges, 1);
});

test('a voter does not introduce a denied one', async () => {
  const callsOf = createCallNetwork();
  const [stale, current] = [membersOf('n1', ['n1', 'n2']), membersOf('n2', [])];
  const members = ['n1', 'n2', 'n3', 'n4'].map(recordOf);
  const denied = [{ name: 'n3', serial: '', issuer: '', deniedMs: 1, reason: '' }];
  current.restart(logIndex(2), encodeClusterRecord({ ...noClusterRecord, members, denied }));
  introductionsOf(callsOf, 'n2', current, []);
  introductionsOf(callsOf, 'n1', stale, ['n2']).refresh();
  await nextTurn();
  const roleOf = (name: string) => stale.roleOf({ name: nodeNameFrom(name), keyPin: 'key' });
  assert.deepEqual(['n3', 'n4'].map(roleOf), ['non-member', 'voter']);
});
