// Transformations of the cluster record and their errors.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { historyOf } from '#cluster/cdc/history.ts';
import {
  asVoter,
  withAddresses,
  withDenied,
  withGrants,
  withMember,
  withoutDenied,
  withoutMember,
  withUsers,
} from '#cluster/membership/membership-records.ts';
import {
  decodeClusterRecord,
  deniedMax,
  encodeClusterRecord,
  grantsMax,
  tombstonesMax,
} from '#protocol/cluster-record-codec.ts';
import { type ClusterRecord, type GrantRecord, noClusterRecord } from '#protocol/member.ts';

const nowMs = 1_800_000_000_000;
const at = { nowMs, from: '192.0.2.7:40000' };

const grantOf = (name: string, changes: Partial<GrantRecord> = {}): GrantRecord => ({
  name,
  publicKey: `key of ${name}`,
  expiresMs: nowMs + 60_000,
  readReplica: false,
  usedMs: 0,
  usedFrom: '',
  ...changes,
});

const memberOf = (name: string) => ({
  name,
  storeId: `disk of ${name}`,
  keyPin: `pin of ${name}`,
  peerAddress: `${name}.lan:4002`,
  apiUrl: `https://${name}.lan:4001`,
});

const singleNode: ClusterRecord = { ...noClusterRecord, members: [memberOf('n1')] };
const granted = withGrants(singleNode, [grantOf('n2')], nowMs);
const joined = withMember(granted, 'key of n2', memberOf('n2'), at);

const denied = (message: RegExp) => ({ code: 'permission_denied', message });

test('the history of changes outlasts every member, but not a recovery or a new cluster', () => {
  const history = historyOf(singleNode, 1);
  const invited = withGrants(singleNode, [grantOf('a')], nowMs);
  const grown = withMember(invited, 'key of a', memberOf('a'), at);
  const bootstrapped = { ...singleNode, members: joined.members };
  for (const record of [grown, withoutMember(grown, 'n1'), withoutMember(bootstrapped, 'n1')])
    assert.equal(historyOf(decodeClusterRecord(encodeClusterRecord(record)), 7), history);
  assert.notEqual(historyOf(singleNode, 2 ** 32), history);
  const createdAgain = { ...singleNode, members: [{ ...memberOf('n1'), storeId: 'new disk' }] };
  assert.notEqual(historyOf(createdAgain, 1), history);
});

test('adding a member consumes its grant in the same record', () => {
  assert.deepEqual(
    joined.members.map(({ name }) => name),
    ['n1', 'n2'],
  );
  assert.deepEqual(joined.grants, [grantOf('n2', { usedMs: nowMs, usedFrom: at.from })]);
});

test('ID-05 a grant is refused for another name, when expired, when used and when unknown', () => {
  assert.throws(
    () => withMember(granted, 'key of n2', memberOf('n3'), at),
    denied(/is for n2, not for n3/),
  );
  assert.throws(
    () => withMember(granted, 'key of n2', memberOf('n2'), { ...at, nowMs: nowMs + 240_001 }),
    denied(/expired 3 minutes ago/),
  );
  const other = { ...memberOf('n2'), keyPin: 'another key' };
  assert.throws(
    () => withMember(joined, 'key of n2', other, at),
    denied(/has been used, at 2027-01-15T08:00:00.000Z from 192.0.2.7:40000/),
  );
  assert.throws(
    () => withMember(joined, 'key of n2', { ...memberOf('n2'), storeId: 'another disk' }, at),
    denied(/has been used/),
  );
  assert.throws(() => withMember(granted, 'another key', memberOf('n2'), at), denied(/not known/));
});

test('ID-05 a clock that was set back does not extend a grant beyond the longest lifetime', () => {
  assert.throws(
    () => withMember(granted, 'key of n2', memberOf('n2'), { ...at, nowMs: nowMs - 86_400_000 }),
    denied(/clock was set back/),
  );
});

test('a repeated join changes nothing, even after the grant has expired', () => {
  assert.equal(
    withMember(joined, 'key of n2', memberOf('n2'), { ...at, nowMs: nowMs + 3_600_000 }),
    joined,
  );
});

test("ID-06 a removed member's name can be reused, but not its store ID or key", () => {
  const removed = withoutMember(joined, 'n2');
  assert.deepEqual(
    removed.members.map(({ name }) => name),
    ['n1'],
  );
  const again = withGrants(removed, [grantOf('n2', { publicKey: 'second' })], nowMs);
  for (const part of [{ keyPin: 'a new key' }, { storeId: 'a new disk' }]) {
    assert.throws(
      () => withMember(again, 'second', { ...memberOf('n2'), ...part }, at),
      denied(/was removed/),
    );
  }
  const fresh = { ...memberOf('n2'), keyPin: 'a new key', storeId: 'a new disk' };
  assert.equal(withMember(again, 'second', fresh, at).members.length, 2);
});

test("ID-05 a removed member's grant cannot be used again", () => {
  const removed = withoutMember(joined, 'n2');
  assert.throws(
    () => withMember(removed, 'key of n2', memberOf('n2'), at),
    denied(/has been used/),
  );
});

test("a joining node with another member's store ID or key is refused", () => {
  for (const part of [{ storeId: 'disk of n1' }, { keyPin: 'pin of n1' }]) {
    assert.throws(
      () => withMember(granted, 'key of n2', { ...memberOf('n2'), ...part }, at),
      denied(/is another member's/),
    );
  }
});

test('a new grant replaces the previous one, and a member cannot get one', () => {
  const twice = withGrants(granted, [grantOf('n2', { publicKey: 'second' })], nowMs);
  assert.throws(() => withMember(twice, 'key of n2', memberOf('n2'), at), denied(/not known/));
  assert.throws(() => withGrants(singleNode, [grantOf('n1')], nowMs), { code: 'already_exists' });
});

test('grants are limited in number and dropped a day after expiry', () => {
  const many = Array.from({ length: grantsMax }, (_, at) => grantOf(`m${at}`));
  const full = withGrants(singleNode, many, nowMs);
  assert.throws(() => withGrants(full, [grantOf('n2')], nowMs), { code: 'queue_full' });
  const later = withGrants(full, [grantOf('n2')], nowMs + 60_000 + 24 * 3_600_000);
  assert.deepEqual(later.grants, [grantOf('n2')]);
});

test('the read replica flag is copied from the grant', () => {
  const record = withGrants(singleNode, [grantOf('n2', { readReplica: true })], nowMs);
  const { members } = withMember(record, 'key of n2', memberOf('n2'), at);
  assert.equal(members[1]?.readReplica, true);
});

test('the oldest tombstone is dropped at the limit', () => {
  const tombstones = Array.from({ length: tombstonesMax }, (_, at) => ({
    name: `old${at}`,
    storeId: '',
    keyPin: '',
  }));
  const { tombstones: after } = withoutMember({ ...joined, tombstones }, 'n2');
  assert.equal(after.length, tombstonesMax);
  assert.equal(after[0]?.name, 'old1');
  assert.equal(after.at(-1)?.name, 'n2');
});

test('promotion clears the read replica flag and fails for an unknown name', () => {
  const replicas = {
    ...singleNode,
    members: [memberOf('n1'), { ...memberOf('r1'), readReplica: true }],
  };
  assert.deepEqual(asVoter(replicas, 'r1').members, [memberOf('n1'), memberOf('r1')]);
  assert.throws(() => asVoter(replicas, 'r2'), { code: 'not_found', message: /no member r2/ });
});

test('an address update changes only the address and is idempotent', () => {
  const moved = { peerAddress: '192.0.2.9:4002', apiUrl: 'https://192.0.2.9:4001' };
  assert.deepEqual(withAddresses(singleNode, 'n1', moved).members, [
    { ...memberOf('n1'), ...moved },
  ]);
  assert.equal(withAddresses(singleNode, 'n1', memberOf('n1')), singleNode);
  assert.throws(() => withAddresses(singleNode, 'n2', moved), { code: 'not_found' });
});

const emptyTarget = { name: '', serial: '', issuer: '' };

test('REV-01 denials are deduplicated, keep their reason and can be lifted', () => {
  const n2 = { ...emptyTarget, name: 'n2' };
  const leaf = { ...emptyTarget, serial: 'A1', issuer: 'ca' };
  const record = withDenied(joined, [n2, leaf], { reason: 'stolen', nowMs });
  assert.deepEqual(record.denied, [
    { ...n2, deniedMs: nowMs, reason: 'stolen' },
    { ...leaf, deniedMs: nowMs, reason: 'stolen' },
  ]);
  assert.equal(withDenied(record, [n2, leaf], { reason: 'again', nowMs: nowMs + 1 }), record);
  // A denial for any issuer is broader than one for a single issuer.
  const any = { ...leaf, issuer: '' };
  assert.equal(withDenied(record, [any], { reason: '', nowMs }).denied.length, 3);
  assert.deepEqual(
    withoutDenied(record, [n2]).denied.map(({ serial }) => serial),
    ['A1'],
  );
  assert.throws(() => withoutDenied(joined, [n2]), { code: 'not_found' });
});

test('denying a name that has no membership or grant is an error', () => {
  const targets = [{ ...emptyTarget, name: 'nope' }];
  assert.throws(() => withDenied(joined, targets, { reason: '', nowMs }), {
    code: 'not_found',
    message: 'there is no member nope',
  });
});

test('REV-07 REV-08 a full deny-list rejects new entries and never evicts old ones', () => {
  const many = Array.from({ length: deniedMax }, (_, at) => ({ ...emptyTarget, serial: `A${at}` }));
  const full = withDenied(singleNode, many, { reason: '', nowMs });
  assert.equal(full.denied.length, deniedMax);
  const more = [{ ...emptyTarget, serial: 'B1' }];
  assert.throws(() => withDenied(full, more, { reason: '', nowMs }), { code: 'queue_full' });
});

test('ID-04 a denied name cannot join with any token', () => {
  const record = withDenied(granted, [{ ...emptyTarget, name: 'n2' }], { reason: '', nowMs });
  assert.throws(
    () => withMember(record, 'key of n2', memberOf('n2'), at),
    denied(/n2 is denied in this cluster/),
  );
});

const usersOf = (...names: string[]): string =>
  JSON.stringify(
    ['root', ...names].map((username) => ({ username, password: null, perms: ['all'] })),
  );
const setUsers = (record: ClusterRecord, names: string[], removedFromFile: string[] = []) =>
  withUsers(
    record,
    { type: 'users', text: usersOf(...names), fileDigest: '', removedFromFile },
    nowMs,
  );
const denyUsers = (record: ClusterRecord, names: string[], atMs = nowMs) => {
  const targets = names.map((name) => ({ name: `user:${name}`, serial: '', issuer: '' }));
  return withDenied(record, targets, { reason: '', nowMs: atMs });
};
const namesIn = ({ denied }: ClusterRecord) => denied.map(({ name }) => name.slice('user:'.length));

test('REV-05 each denial or removal of a user moves its one entry forward, whatever the clock says', () => {
  const first = denyUsers(setUsers(singleNode, ['app']), ['app', 'app'], nowMs - 5000);
  const removed = setUsers(first, []);
  const setBack = denyUsers(removed, ['app'], nowMs - 60_000);
  assert.deepEqual(
    [first, removed, setBack].flatMap(({ denied }) =>
      denied.map(({ deniedMs }) => deniedMs - nowMs),
    ),
    [-5000, 0, 1],
  );
});

test('REV-05 the change that first replicates the users denies those that it removes', () => {
  const replicated = setUsers(singleNode, ['app'], ['gone']);
  assert.deepEqual(namesIn(replicated), ['gone']);
  assert.deepEqual(namesIn(setUsers(replicated, [], ['stale'])), ['gone', 'app']);
});

test('REV-08 only the entries of removed users make room, and those of reused names do so last', () => {
  const many = Array.from({ length: deniedMax }, (_, n) => `u${n}`);
  // An operator's entry stays one when its user is removed.
  const before = denyUsers(setUsers(singleNode, [...many, 'late']), ['u0']);
  const full = setUsers(setUsers(before, []), ['u1']);
  assert.deepEqual(namesIn(full), many);
  const next = denyUsers(full, ['u2', 'thief']);
  assert.deepEqual(
    many.filter((name) => !namesIn(next).includes(name)),
    ['u3'],
  );
  const others = Array.from({ length: deniedMax - 3 }, (_, n) => `other${n}`);
  const deliberate = denyUsers(next, others);
  assert.deepEqual(namesIn(deliberate), ['u0', 'u2', 'thief', ...others]);
  assert.throws(() => denyUsers(deliberate, ['more']), { code: 'queue_full' });
  assert.equal(denyUsers(deliberate, ['thief']).denied.length, deniedMax);
});
