// Bootstrap decisions never create more than one cluster.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nodeNameFrom } from '#base/identity/names.ts';
import {
  decide,
  isReleased,
  reportObstacle,
  type View,
} from '#cluster/bootstrap/initial-configuration.ts';
import {
  configurationDigest,
  decodeIntroduction,
  encodeIntroduction,
  type InitialMember,
  type Introduction,
} from '#cluster/bootstrap/introduction.ts';
import type { LocatedContact } from '#cluster/bootstrap/introduction-exchange.ts';

const initialMember = (ordinal: number): InitialMember => ({
  name: `n${ordinal}`,
  storeId: String(ordinal).repeat(32),
  keyPin: `pin ${ordinal}`,
  peerAddress: `192.0.2.${ordinal}:4002`,
  apiUrl: `https://192.0.2.${ordinal}:4001`,
});
const three = [1, 2, 3].map(initialMember);
const digest = configurationDigest(three);

const introduction = (ordinal: number, changes: Partial<Introduction> = {}): Introduction => {
  const { storeId, peerAddress, apiUrl } = initialMember(ordinal);
  return {
    storeId,
    peerAddress,
    apiUrl,
    run: `run ${ordinal}`,
    stage: 'forming',
    expect: 3,
    seen: three,
    obstacle: '',
    commitment: '',
    proposal: '',
    commitRequest: '',
    nonMemberReason: '',
    ...changes,
  };
};

const contact = (
  ordinal: number,
  changes: Partial<Introduction> = {},
  name = `n${ordinal}`,
): LocatedContact => ({
  name: nodeNameFrom(name),
  keyPin: initialMember(ordinal).keyPin,
  introduction: introduction(ordinal, changes),
  address: `n${ordinal}.lan:4002`,
  resolvedAddress: { host: `192.0.2.${ordinal}`, port: 4002 },
});

/** What node `self` sees: itself, at its own address too, and the others. */
const viewOf = (
  self: number,
  others: readonly LocatedContact[],
  changes: Partial<View> = {},
): View => ({
  self: initialMember(self),
  run: `run ${self}`,
  expect: 3,
  startsFromBackup: false,
  contacts: [contact(self), ...others],
  failures: [],
  commitment: undefined,
  ...changes,
});

const reasonOf = (view: View): string => {
  const decision = decide(view);
  return 'reason' in decision ? `${decision.kind}: ${decision.reason}` : decision.kind;
};

test('the node with the smallest name creates the cluster and the others agree', () => {
  const first = decide(viewOf(1, [contact(2), contact(3)]));
  assert.deepEqual(first, { kind: 'create', initialMembers: three, digest });
  const second = decide(viewOf(2, [contact(3), contact(1)]));
  assert.deepEqual(second, { kind: 'agree', creator: initialMember(1), digest });
});

test('a node that responds at two addresses counts once', () => {
  assert.equal(decide(viewOf(1, [contact(2), contact(2), contact(3)])).kind, 'create');
});

test('bootstrap waits for missing nodes, unresponsive addresses and differing views', () => {
  assert.match(reasonOf(viewOf(1, [contact(2)])), /^wait: 1 of 3 nodes missing, found: n1, n2$/);
  const unresponsive = viewOf(1, [contact(2), contact(3)], {
    failures: ['n4.lan:4002: ECONNREFUSED'],
  });
  assert.match(
    reasonOf(unresponsive),
    /^wait: found 3 nodes, but an address is still unchecked: n4\.lan/,
  );
  assert.match(reportObstacle(unresponsive).obstacle, /an address is still unchecked/);
  const differing = viewOf(1, [
    contact(2, { seen: [initialMember(1), initialMember(2)] }),
    contact(3),
  ]);
  assert.match(reasonOf(differing), /^wait: n2 has found different nodes than n1 so far/);
  assert.equal(reportObstacle(differing).obstacle, '');
  const blocked = viewOf(1, [
    contact(2, { obstacle: 'an address is still unchecked' }),
    contact(3),
  ]);
  assert.match(reasonOf(blocked), /^wait: n2 is waiting: an address is still unchecked/);
  assert.match(
    reasonOf(viewOf(1, [contact(2, { stage: 'joining' }), contact(3)])),
    /^wait: n2 is waiting for/,
  );
});

test('bootstrap fails on extra nodes, duplicate names or differing bootstrapExpect', () => {
  assert.match(
    reasonOf(
      viewOf(
        1,
        [2, 3, 4].map((ordinal) => contact(ordinal)),
      ),
    ),
    /^refuse: found 4 nodes/,
  );
  assert.match(
    reasonOf(viewOf(1, [contact(2), contact(3, {}, 'n2')])),
    /^refuse: two processes use the name n2/,
  );
  assert.match(
    reasonOf(viewOf(1, [contact(2, {}, 'n1')])),
    /^refuse: another process uses the name n1/,
  );
  assert.match(
    reasonOf(viewOf(1, [contact(2, { expect: 5 })])),
    /^refuse: n2 expects 5 .* n1 expects 3/,
  );
});

test('a node creates no empty cluster while another is set to start from a backup', () => {
  const view = viewOf(1, [contact(2), contact(3, { startsFromBackup: true })]);
  assert.match(reasonOf(view), /^refuse: n3 is set to start from a backup, but n1 would create/);
  assert.equal(decide({ ...view, startsFromBackup: true }).kind, 'create');
  assert.equal(
    decide(viewOf(2, [contact(1), contact(3, { startsFromBackup: true })])).kind,
    'agree',
  );
});

test('an existing cluster is joined by its members and never bootstrapped again', () => {
  const accepting = contact(3, { stage: 'member' });
  const rejecting = contact(2, {
    stage: 'member',
    nonMemberReason: 'n1 is not in the cluster record',
  });
  assert.deepEqual(decide(viewOf(1, [rejecting, accepting])), {
    kind: 'follow',
    by: 'n3',
    seeds: three.slice(1),
  });
  assert.match(
    reasonOf(viewOf(1, [rejecting, contact(3)])),
    /^refuse: n2 .* already belongs to a cluster/,
  );
});

const commitment = { proposal: digest, creator: 'n1', creatorStoreId: initialMember(1).storeId };

test('a commitment blocks other configurations, both locally and at their creator', () => {
  assert.equal(decide(viewOf(2, [contact(1), contact(3)], { commitment })).kind, 'agree');
  const others = [initialMember(2), initialMember(3), initialMember(4)];
  const view = viewOf(2, [contact(3, { seen: others }), contact(4, { seen: others })], {
    commitment,
  });
  assert.match(
    reasonOf(view),
    /^wait: this node committed to a different initial configuration from n1/,
  );
  const committedElsewhere = viewOf(1, [contact(2, { commitment: 'another' }), contact(3)]);
  assert.match(
    reasonOf(committedElsewhere),
    /^wait: n2 committed to a different initial configuration/,
  );
});

test('only its creator, with the same store ID and still bootstrapping, releases a commitment', () => {
  assert.equal(isReleased(commitment, [contact(1)]), true);
  assert.equal(isReleased(commitment, [contact(1, { proposal: digest })]), false);
  assert.equal(isReleased(commitment, [contact(1, { storeId: 'f'.repeat(32) })]), false);
  assert.equal(isReleased(commitment, [contact(1, { stage: 'member' })]), false);
  assert.equal(isReleased(commitment, [contact(2), contact(3)]), false);
});

test('the configuration digest ignores order and covers store IDs and keys', () => {
  assert.equal(configurationDigest([...three].reverse()), digest);
  for (const change of [{ storeId: 'f'.repeat(32) }, { keyPin: 'x' }, { name: 'n9' }]) {
    assert.notEqual(
      configurationDigest([{ ...initialMember(1), ...change }, initialMember(2), initialMember(3)]),
      digest,
    );
  }
});

test('an introduction round-trips and malformed ones are rejected', () => {
  const valid = introduction(1);
  assert.deepEqual(decodeIntroduction(encodeIntroduction(valid)), valid);
  const invalidFields: readonly Readonly<Record<string, unknown>>[] = [
    { version: 2 },
    { storeId: 'x' },
    { peerAddress: 'n1' },
    { apiUrl: 'http://n1:1' },
    { stage: 'leader' },
    { expect: 1.5 },
    { seen: 'all' },
    { seen: [{ name: 'n1' }] },
    { obstacle: 'a\nline' },
    { commitment: 1 },
    { nonMemberReason: undefined },
    { seen: Array.from({ length: 65 }, () => initialMember(1)) },
  ];
  for (const change of invalidFields) {
    const text = JSON.stringify({ version: 1, ...valid, ...change });
    assert.equal(decodeIntroduction(Buffer.from(text)), undefined, JSON.stringify(change));
  }
  for (const text of ['', '{', '[]', 'null']) {
    assert.equal(decodeIntroduction(Buffer.from(text)), undefined, text);
  }
});

test("a member's list names the voters and their keys, whether or not they responded", () => {
  const impostor = { ...contact(2), keyPin: 'another pin' };
  const invalid = { ...initialMember(5), name: 'not a name' };
  const seen = [...[1, 2, 3, 4].map(initialMember), invalid];
  const decision = decide(viewOf(3, [contact(1, { stage: 'member', seen }), impostor]));
  assert.deepEqual(decision, { kind: 'follow', by: 'n1', seeds: [1, 2, 4].map(initialMember) });
});

test('a new node does not trust a denied voter that responds, whatever that one lists', () => {
  const listing = (at: number, ...voters: readonly number[]) =>
    contact(at, { stage: 'member', seen: voters.map(initialMember) });
  const honest = listing(1, 1, 2, 4);
  for (const denied of [contact(3), listing(3), listing(3, 1, 2, 3, 4)]) {
    for (const contacts of [
      [honest, denied],
      [denied, honest],
    ]) {
      const decision = decide(viewOf(4, contacts));
      assert.deepEqual('seeds' in decision && decision.seeds, [1, 2].map(initialMember));
    }
  }
  assert.match(reasonOf(viewOf(4, [listing(3, 3, 4), honest])), /^wait: .* stop any denied/);
});

test('a denied voter gains no trust by accepting a node that the others refuse, or by listing other keys', () => {
  const [one, two] = [initialMember(1), initialMember(2)];
  const seedsWith = (seen: readonly InitialMember[], nonMemberReason: string) => {
    const honest = contact(1, { stage: 'member', seen: [one, two], nonMemberReason });
    const decision = decide(viewOf(4, [contact(3, { stage: 'member', seen }), honest]));
    return 'seeds' in decision && decision.seeds;
  };
  assert.deepEqual(seedsWith(three, 'n4 is not in the cluster record'), [one, two]);
  assert.deepEqual(seedsWith([one, { ...two, keyPin: 'a stolen key' }], ''), [one]);
});

test('if the creator returns with another disk, every node names the steps to take', () => {
  const emptied = { ...initialMember(1), storeId: 'f'.repeat(32) };
  const seen = [emptied, ...three.slice(1)];
  const second = viewOf(2, [contact(1, { ...emptied, seen }), contact(3, { seen })], {
    commitment,
  });
  const obstacle = reportObstacle(second);
  const others = [2, 3].map((at) => contact(at, { seen, ...obstacle, commitment: digest }));
  for (const view of [second, viewOf(1, others, { self: emptied })]) {
    assert.match(reasonOf(view), /n1 has lost its data.*"If the first node is lost" in docs/);
    assert.partialDeepStrictEqual(decide(view), { needsOperator: true });
  }
});
