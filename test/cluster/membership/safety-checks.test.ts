// Membership changes that would lose the quorum are refused.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type DenyTarget, withDenied } from '#cluster/membership/membership-records.ts';
import {
  denialProblem,
  type LeaderView,
  promotionProblem,
  reapProblem,
  removalProblem,
  validateDenials,
} from '#cluster/membership/safety-checks.ts';
import { type ClusterRecord, noClusterRecord } from '#protocol/member.ts';

test('the last voter cannot be removed, but a learner always can', () => {
  assert.match(removalProblem({ voters: ['a'], up: ['a'] }, 'a') ?? '', /last voter/);
  assert.equal(removalProblem({ voters: ['a'], up: ['a'] }, 'learner'), undefined);
});

test('a voter can be removed only if a majority of the rest is reachable', () => {
  const status = { voters: ['a', 'b', 'c'], up: ['a', 'b'] };
  assert.equal(removalProblem(status, 'c'), undefined);
  assert.match(
    removalProblem(status, 'b') ?? '',
    /2 must respond and store entries, and c does not/,
  );
  assert.equal(removalProblem({ voters: ['a', 'b'], up: ['a'] }, 'b'), undefined);
});

test('a promotion must tolerate the failure of the new voter, except for the second voter', () => {
  assert.equal(promotionProblem({ voters: ['a'], up: ['a'] }), undefined);
  assert.equal(promotionProblem({ voters: ['a', 'b'], up: ['a', 'b'] }), undefined);
  assert.notEqual(promotionProblem({ voters: ['a', 'b'], up: ['a'] }), undefined);
  assert.equal(promotionProblem({ voters: ['a', 'b', 'c'], up: ['a', 'b', 'c'] }), undefined);
  assert.notEqual(promotionProblem({ voters: ['a', 'b', 'c'], up: ['a', 'b'] }), undefined);
});

test('automatic removal needs three remaining voters with a reachable majority', () => {
  const voters = ['a', 'b', 'c', 'd'];
  assert.equal(reapProblem({ voters, up: ['a', 'b', 'c'] }, 'd'), undefined);
  assert.match(reapProblem({ voters, up: ['a'] }, 'd') ?? '', /2 must respond/);
  const three = { voters: ['a', 'b', 'c'], up: ['a', 'b'] };
  assert.match(reapProblem(three, 'c') ?? '', /fewer than 3 voters would be left/);
  assert.equal(reapProblem(three, 'a replica'), undefined);
});

test('a denial needs a majority of all voters that is reachable and not denied', () => {
  const three = ['a', 'b', 'c'];
  const status = { voters: three, up: three };
  assert.equal(denialProblem(status, ['c'], []), undefined);
  assert.equal(denialProblem({ voters: three, up: ['a', 'b'] }, ['c'], []), undefined);
  const two = { voters: three, up: ['a', 'b'] };
  assert.match(denialProblem(two, ['b'], []) ?? '', /without it only 1 would/);
  const pair = { voters: ['a', 'b'], up: ['a', 'b'] };
  assert.match(denialProblem(pair, ['b'], []) ?? '', /2 must respond/);
  assert.equal(denialProblem({ voters: three, up: ['a'] }, ['learner'], []), undefined);
  // Denials in one call add up, as do earlier denials of members that are still connected.
  assert.match(denialProblem(status, ['b', 'c'], []) ?? '', /without them only 1 would/);
  assert.match(denialProblem(status, ['b'], ['c']) ?? '', /without it only 1 would/);
  assert.equal(denialProblem(status, ['c', 'learner'], ['c']), undefined);
});

const names = ['n1', 'n2', 'n3'];
const record: ClusterRecord = {
  ...noClusterRecord,
  members: names.map((name) => ({
    name,
    storeId: `store of ${name}`,
    keyPin: `pin of ${name}`,
    peerAddress: '',
    apiUrl: '',
  })),
};
const view: LeaderView = {
  self: 'n1',
  voters: { voters: names, up: names },
  certificatesOf: (name) => [{ serial: `SERIAL ${name}`, issuer: 'ca' }],
};
const byName = (name: string): DenyTarget => ({ name, serial: '', issuer: '' });
const bySerial = (serial: string): DenyTarget => ({ name: '', serial, issuer: '' });
/** A certificate with a member's key that is not in use on any connection. */
const byKey = (name: string): DenyTarget => ({ ...bySerial('OTHER'), keyPin: `pin of ${name}` });
const identifiers = [byName, byKey, (name: string) => bySerial(`SERIAL ${name}`)];
const details = { reason: '', nowMs: 1 };
const quorumError = { code: 'not_ready', message: /would lose the quorum/ };

test('REV-01 two of three voters cannot be denied, together or in turn, by any identifier', () => {
  for (const second of identifiers) {
    for (const third of identifiers) {
      assert.throws(() => validateDenials(record, [second('n2'), third('n3')], view), {
        ...quorumError,
        message: /denying n2 and n3 would lose the quorum/,
      });
      const denials = validateDenials(record, [second('n2')], view);
      const before = withDenied(record, denials, details);
      // Its connections are closed by the next sweep.
      for (const up of second === byKey ? [['n1', 'n3']] : [names, ['n1', 'n3']]) {
        const status = { ...view, voters: { voters: names, up } };
        assert.throws(() => validateDenials(before, [third('n3')], status), quorumError);
        assert.doesNotThrow(() => validateDenials(before, [third('n2'), bySerial('A1')], status));
      }
    }
  }
});

test('a node cannot deny itself by name, certificate or serial number', () => {
  for (const identify of identifiers) {
    assert.throws(() => validateDenials(record, [identify('n1')], view), { code: 'bad_request' });
  }
  assert.doesNotThrow(() => validateDenials(record, [byKey('n4'), bySerial('A1')], view));
});

test("a denial affects neither another CA's serial number nor a member's new certificate", () => {
  const foreign = { ...bySerial('SERIAL n1'), issuer: 'other ca' };
  assert.deepEqual(validateDenials(record, [foreign], view), [foreign]);
  const before = withDenied(record, validateDenials(record, [byKey('n2')], view), details);
  assert.doesNotThrow(() => validateDenials(before, [byName('n3')], view));
});

test("only a denial of a member's certificate stores a key pin", () => {
  const targets = [bySerial('SERIAL n2'), byKey('n2'), byKey('n4'), byName('n2')];
  assert.deepEqual(validateDenials(record, targets, view), [
    { ...bySerial('SERIAL n2'), keyPin: 'pin of n2' },
    byKey('n2'),
    bySerial('OTHER'),
    byName('n2'),
  ]);
});
