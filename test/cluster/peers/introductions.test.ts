// Requesting the member list from other voters.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Members } from '#cluster/membership/members.ts';
import { Introductions } from '#cluster/peers/introductions.ts';
import { nodeNameFrom } from '#identity/names.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { type MemberRecord, noClusterRecord } from '#protocol/member.ts';
import { logIndex } from '#raft/types.ts';
import { ClusterRecords } from '#replication/cluster-records.ts';
import { closeAll, connectAll, frozenClock, openNode, until } from '#test/transport/nodes.ts';
import type { Transport } from '#transport/transport.ts';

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
  return new Members(nodeNameFrom(self), records);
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

test('a node that was down learns of a new member from a known one', async () => {
  const staleMembers = membersOf('n1', ['n1', 'n2']);
  const currentMembers = membersOf('n2', ['n1', 'n2', 'n3']);
  const isIntroduced = (name: string): boolean =>
    staleMembers.roleOf({ name: nodeNameFrom(name), keyPin: 'key' }) === 'voter';
  let nowMs = 0;
  const base = { monotonicMs: () => nowMs, onAddressChanged: () => undefined };
  const responder = new Introductions({
    ...base,
    self: nodeNameFrom('n2'),
    members: currentMembers,
    transport: () => undefined,
  });
  let requestCount = 0;
  const nodes = [
    await openNode('n1', frozenClock),
    await openNode('n2', {
      ...frozenClock,
      onCall: (_from, method, _payload, reply) => {
        requestCount += 1;
        // The first response is malformed.
        if (requestCount === 1) reply(Buffer.from('ffff', 'hex'));
        else assert.ok(responder.handleCall(method, reply));
      },
    }),
  ] as const;
  try {
    await connectAll(nodes);
    const caller = new Introductions({
      ...base,
      self: nodeNameFrom('n1'),
      members: staleMembers,
      transport: () => nodes[0].transport,
    });
    assert.deepEqual(caller.connectedVoters, ['n2']);
    caller.refresh();
    caller.refresh();
    await until('the call arrives', () => requestCount === 1);
    assert.equal(isIntroduced('n3'), false);
    nowMs += 1000;
    caller.refresh();
    await until('n3 is introduced', () => isIntroduced('n3'));
    assert.equal(requestCount, 2, 'concurrent requests are coalesced');
    assert.equal(isIntroduced('n7'), false);
  } finally {
    await closeAll(nodes);
  }
});

test('the response updates the addresses of disconnected members only', () => {
  const currentMembers = membersOf('n2', ['n1', 'n2', 'n3', 'n4']);
  const staleMembers = membersOf('n1', ['n1', 'n2', 'n3', 'n4']);
  for (const name of ['n3', 'n4'])
    currentMembers.setAddress(nodeNameFrom(name), `${name}.new:4002`);
  /** A transport with fixed connections and a fixed call handler. */
  const fakeTransport = (up: readonly string[], callee?: Introductions) => () => ({
    isUp: (name: string) => up.includes(name),
    sweep: () => undefined,
    call: (...[, method, , , done]: Parameters<Transport['call']>) => {
      callee?.handleCall(method, (payload) =>
        done({ kind: 'reply', payload: Buffer.from(payload) }),
      );
    },
  });
  let addressChanges = 0;
  const base = { monotonicMs: () => 0, onAddressChanged: () => (addressChanges += 1) };
  const self = nodeNameFrom('n2');
  const transport = fakeTransport(['n1', 'n3']);
  const responder = new Introductions({ ...base, self, members: currentMembers, transport });
  new Introductions({
    ...base,
    self: nodeNameFrom('n1'),
    members: staleMembers,
    transport: fakeTransport(['n2'], responder),
  }).refresh();
  assert.equal(staleMembers.addresses().get(nodeNameFrom('n3')), 'n3.new:4002');
  // The responding node cannot reach n4 at its advertised address either.
  assert.equal(staleMembers.addresses().get(nodeNameFrom('n4')), 'n4.lan:4002');
  assert.equal(addressChanges, 1);
});
