// Tracking of the committed and the latest cluster record, including log truncation.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nodeNameFrom, storeIdFrom } from '#base/identity/names.ts';
import { Members } from '#cluster/membership/members.ts';
import { withoutMember } from '#cluster/membership/membership-records.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { encodeConfiguration } from '#protocol/configuration-codec.ts';
import { type ClusterRecord, noClusterRecord } from '#protocol/member.ts';
import { type Entry, logIndex, term } from '#raft/types.ts';
import { ClusterRecords } from '#replication/cluster-records.ts';

const storeId = storeIdFrom('1'.repeat(32));
const member = (name: string) => ({
  name,
  storeId,
  keyPin: `pin of ${name}`,
  peerAddress: `${name}.lan:4002`,
  apiUrl: '',
});

const both: ClusterRecord = { ...noClusterRecord, members: [member('n1'), member('n2')] };

const entryOf = (index: number, inTerm: number, context: Uint8Array): Entry => ({
  index: logIndex(index),
  term: term(inTerm),
  kind: 'configuration',
  data: encodeConfiguration({
    voters: ['n1'],
    votersOutgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
    context,
  }),
});

const removalAt = (index: number, inTerm: number): Entry =>
  entryOf(index, inTerm, encodeClusterRecord(withoutMember(both, 'n2')));

const peer = {
  name: nodeNameFrom('n2'),
  keyPin: 'pin of n2',
  serial: '01',
  issuer: '',
  notAfterMs: 0,
  storeId,
  engine: '',
  address: '',
};

const setUp = () => new ClusterRecords(logIndex(4), encodeClusterRecord(both));

test('a removal changes membership at once, but denies access only when committed', () => {
  const records = setUp();
  const members = new Members(nodeNameFrom('n1'), records, () => 0);
  members.appended([removalAt(5, 2)]);
  assert.equal(members.record('n2'), undefined);
  assert.equal(members.admit(peer).kind, 'admitted');
  members.committedTo(logIndex(5));
  const refusal = members.admit(peer);
  assert.ok(refusal.kind === 'refused' && refusal.reason.startsWith('removed_from_cluster:'));
});

test('a removal is undone when another leader truncates it', () => {
  const members = new Members(nodeNameFrom('n1'), setUp(), () => 0);
  members.appended([removalAt(5, 2)]);
  const barrier: Entry = {
    index: logIndex(5),
    term: term(3),
    kind: 'barrier',
    data: new Uint8Array(0),
  };
  members.appended([barrier]);
  members.committedTo(logIndex(5));
  assert.equal(members.record('n2')?.name, 'n2');
  assert.equal(members.admit(peer).kind, 'admitted');
  assert.equal(members.termAt(logIndex(5)), undefined);
});

test('an entry that only leaves a joint configuration keeps the members', () => {
  const records = setUp();
  records.appended([entryOf(5, 2, new Uint8Array(0))]);
  records.committedTo(logIndex(5));
  assert.deepEqual(records.committed.record, both);
});

test('AMNESIA a member with a different store id or key is refused', () => {
  const members = new Members(nodeNameFrom('n1'), setUp(), () => 0);
  const otherDisk = { ...peer, storeId: storeIdFrom('2'.repeat(32)) };
  assert.equal(members.admit(otherDisk).kind, 'refused');
  assert.equal(members.admit({ ...peer, keyPin: 'another' }).kind, 'refused');
});

test('a removed node is no longer dialled at any address that it announced', () => {
  const members = new Members(nodeNameFrom('n1'), setUp(), () => 0);
  members.setAddress(peer.name, 'elsewhere.lan:4002');
  members.appended([removalAt(5, 2)]);
  assert.deepEqual([...members.addresses()], [['n2', 'elsewhere.lan:4002']]);
  members.committedTo(logIndex(5));
  assert.deepEqual([...members.addresses()], []);
});
