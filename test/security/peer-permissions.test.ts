// Every frame, call and handshake field, sent by every role to the real gate over real TLS. The
// cases are generated from the protocol's lists. The expectations are written out here, so that a
// wider row in the table fails a test.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { nodeNameFrom } from '#base/identity/names.ts';
import { ThrottledLog } from '#base/telemetry/throttled-log.ts';
import { Members, type PeerRole } from '#cluster/membership/members.ts';
import { Introductions } from '#cluster/peers/introductions.ts';
import { PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import { isolatedAfterMs, PeerGate } from '#cluster/peers/peer-gate.ts';
import { EngineFingerprints } from '#cluster/peers/sqlite-versions.ts';
import { firstTermOf, isReachableTerm, termFloorAt } from '#config/data-directory/epoch.ts';
import { abilities } from '#protocol/abilities.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { type MemberRecord, noClusterRecord } from '#protocol/member.ts';
import { type PeerRefusal, refusalCodes } from '#protocol/peer-refusal.ts';
import { removalWords } from '#protocol/previous-release.ts';
import { logIndex, nodeId, term } from '#raft/types.ts';
import { ClusterRecords } from '#replication/cluster-records.ts';
import { encodeCall, encodeReply } from '#replication/transport/calls.ts';
import {
  connectionOf,
  frameKind,
  messageFrameKind,
  type PeerMessage,
} from '#replication/transport/frame-kind.ts';
import { encodeRefusal, type Hello } from '#replication/transport/hello.ts';
import { encodeMessage } from '#replication/transport/message-codec.ts';
import { encodeSnapshotOffer } from '#replication/transport/snapshot-transfer.ts';
import type {
  SnapshotSendResult,
  Transport,
  TransportOptions,
} from '#replication/transport/transport.ts';
import { keyPinOf } from '#security/tls/certificate.ts';
import { withKeyChange } from '#security/tls/key-history.ts';
import { dialAs, type FakePeer } from '#test/replication/transport/fake-peer.ts';
import {
  append,
  callTo,
  frozenClock,
  heartbeat,
  materialOf,
  openNode,
  storeIdOf,
  until,
} from '#test/replication/transport/nodes.ts';

const peerNamed = (name: string) => {
  const material = materialOf(name);
  const keyPin = keyPinOf(new X509Certificate(material.certificate));
  const record: MemberRecord = {
    name,
    keyPin,
    storeId: storeIdOf(name),
    peerAddress: 'a:1',
    apiUrl: 'https://a:2',
  };
  return { name: nodeNameFrom(name), keyPin, material, record };
};
type Peer = ReturnType<typeof peerNamed>;

const self = peerNamed('n1');
const voter = peerNamed('n2');
const replica = peerNamed('r1');
const outsider = peerNamed('x9');
const removed = peerNamed('old');
const peers: Record<PeerRole, Peer> = {
  voter,
  'read-replica': replica,
  'non-member': outsider,
  removed,
};
const ownTerm = term(3);

const replicaMaySend = [
  'append-reply',
  'heartbeat-reply',
  'reply',
  'refusal',
  'snapshotProgress',
  'forward',
  'abandon',
  'readIndex',
  'describe',
  'introduce',
  'leave',
  'registerKey',
  'requestSnapshot',
  'requestReport',
  'requestDigests',
  'usersDigest',
  'statistics',
  'resetStatistics',
  'archiveStatus',
  'engine',
  'address',
];
const isExpected = (peer: Peer, item: string): boolean =>
  peer === voter ? item !== 'unknown' : peer === replica && replicaMaySend.includes(item);

/** Node n1, a follower without a leader. `delivered` lists what passed the gate. */
const openTarget = async (t: TestContext, trusted: readonly Peer[] = []) => {
  const record = encodeClusterRecord({
    ...noClusterRecord,
    members: [self.record, voter.record, { ...replica.record, readReplica: true }],
    tombstones: [removed.record],
  });
  const members = new Members(self.name, new ClusterRecords(logIndex(1), record), () => 0);
  const engines = new EngineFingerprints('extensions=own');
  const clock = { ms: 0 };
  const delivered: string[] = [];
  const alarms = new Map<string, string>();
  const nodeClock = { monotonicMs: () => clock.ms };
  const gate: PeerGate = new PeerGate({
    self: self.name,
    members,
    engines,
    trustedVoters: trusted.map(({ name }) => name),
    raft: { softState: { role: 'follower', term: ownTerm, leader: undefined }, lastTerm: ownTerm },
    transport: (): Transport => node.transport,
    onUnknownVoter: () => introductions.refresh(),
    alarms: { raise: (name, text) => alarms.set(name, text), clear: (name) => alarms.delete(name) },
    clock: nodeClock,
    log: new ThrottledLog({ warn: () => undefined }, () => 0),
  });
  const node = await openNode('n1', {
    ...frozenClock,
    policy: gate,
    admit: (peer) => gate.admit(peer),
    onMessages: (_from, messages) => delivered.push(...messages.map(({ kind }) => kind)),
    onCall: (_from, method) => delivered.push(`call ${method}`),
    onSnapshot: (_from, _snapshot, incoming) => {
      delivered.push('snapshotOffer');
      incoming.accept({
        onChunk: () => delivered.push('snapshotChunk'),
        onClosed: () => undefined,
      });
    },
  });
  t.after(() => node.transport.close());
  const { transport } = node;
  const call = t.mock.fn<Transport['call']>((...args) => transport.call(...args));
  const introductions = new Introductions({
    self: self.name,
    members,
    transport,
    calls: new PeerCalls({ call }),
    clock: nodeClock,
  });
  /** Connects, sends, and resolves when the target has read everything. */
  const exchange = async (
    peer: Peer,
    hello: Partial<Hello>,
    send: (link: FakePeer) => unknown = () => undefined,
  ) => {
    const link = await dialAs(peer.name, node, {}, peer.material);
    link.sendHello(hello);
    await until('a response to the hello', () => link.closed || link.frames.length > 0);
    await send(link);
    link.socket.end();
    await link.reason();
    return link.frames[0]?.kind === frameKind.hello;
  };
  /** Makes the target dial a peer. */
  const dial = async (peer: Peer, options: Partial<TransportOptions> = {}) => {
    const other = await openNode(peer.name, {
      ...frozenClock,
      material: () => peer.material,
      ...options,
    });
    t.after(() => other.transport.close());
    node.links.length = 0;
    node.transport.setPeers(new Map([[peer.name, other.address]]));
    await until('the outcome', () => node.links.some((line) => line.startsWith(peer.name)));
  };
  return {
    node,
    gate,
    members,
    engines,
    introductions,
    call,
    clock,
    delivered,
    alarms,
    exchange,
    dial,
  };
};
type Target = Awaited<ReturnType<typeof openTarget>>;

const messagesFrom = ({ name }: Peer): Record<PeerMessage['kind'], PeerMessage> => {
  const envelope = { from: nodeId(name), to: nodeId('n1'), term: ownTerm };
  const index = logIndex(1);
  return {
    append: append(name, 'n1', Buffer.alloc(1)),
    heartbeat: heartbeat(name, 'n1'),
    'append-reply': { kind: 'append-reply', ...envelope, accepted: true, matchIndex: index },
    'heartbeat-reply': { kind: 'heartbeat-reply', ...envelope, readContext: 0 },
    'vote-request': {
      kind: 'vote-request',
      ...envelope,
      preVote: false,
      transfer: true,
      lastIndex: index,
      lastTerm: term(1),
    },
    'vote-reply': { kind: 'vote-reply', ...envelope, preVote: false, granted: true },
    'timeout-now': { kind: 'timeout-now', ...envelope },
  };
};

const announcement = {
  formatVersion: 1,
  senderTerm: ownTerm,
  index: 1,
  term: 1,
  bytes: 1,
  rawBytes: 1,
  digest: '0'.repeat(64),
};

const sendSnapshot = async (
  { exchange, delivered }: Target,
  peer: Peer,
): Promise<readonly string[]> => {
  await exchange(peer, { connection: 'snapshot' }, (link) => {
    link.sendFrame(frameKind.snapshotOffer, encodeSnapshotOffer(announcement));
    link.sendFrame(frameKind.snapshotChunk, Buffer.alloc(1));
  });
  return delivered;
};

/** Whether a frame took effect. `hello` and `call` have their own cases; `alive` has no effect. */
const frameCases: Record<
  Exclude<keyof typeof frameKind, 'hello' | 'call' | 'alive'>,
  (target: Target, peer: Peer) => Promise<boolean>
> = {
  snapshotOffer: async (target, peer) =>
    (await sendSnapshot(target, peer)).includes('snapshotOffer'),
  snapshotChunk: async (target, peer) =>
    (await sendSnapshot(target, peer)).includes('snapshotChunk'),
  snapshotProgress: async ({ node, dial }, peer) => {
    await dial(peer, { onSnapshot: (_from, _snapshot, incoming) => incoming.complete() });
    const end = await new Promise<SnapshotSendResult>((onEnd) => {
      node.transport.sendSnapshot(peer.name, {
        announcement,
        read: () => Promise.resolve(Buffer.alloc(1)),
        onEnd,
      });
    });
    return end.kind === 'complete';
  },
  refusal: async ({ node, exchange }, peer) => {
    await exchange(peer, {}, (link) => link.sendFrame(frameKind.refusal, encodeRefusal('my text')));
    return node.links.join().includes('my text');
  },
  reply: async ({ node, exchange }, peer) => {
    let call: ReturnType<typeof callTo> | undefined;
    await exchange(peer, {}, (link) => {
      call = callTo(node, peer.name, Buffer.alloc(0));
      link.sendFrame(frameKind.reply, encodeReply(1, 'ok', Buffer.alloc(0)));
    });
    return (await call)?.kind === 'reply';
  },
};

for (const [role, peer] of Object.entries(peers)) {
  for (const message of Object.values(messagesFrom(peer))) {
    test(`PEER-01 ${role} sends ${message.kind} in the current, the next and an impossible term`, async (t) => {
      const { exchange, delivered } = await openTarget(t);
      const { kind } = message;
      for (const [sentTerm, expected] of [
        [ownTerm, isExpected(peer, kind)],
        [ownTerm + 1, isExpected(peer, kind) && peer === voter],
        [2 ** 52, false],
      ] as const) {
        await exchange(peer, { connection: connectionOf[kind] }, (link) =>
          link.sendFrame(
            messageFrameKind[kind],
            encodeMessage({ ...message, term: term(sentTerm) }),
          ),
        );
        assert.deepEqual(delivered.splice(0), expected ? [kind] : [], `term ${sentTerm}`);
      }
    });
  }

  for (const [frame, tookEffect] of Object.entries(frameCases)) {
    test(`PEER-01 ${role} sends ${frame}`, async (t) => {
      assert.equal(await tookEffect(await openTarget(t), peer), isExpected(peer, frame));
    });
  }

  test(`PEER-01 ${role} makes every call`, async (t) => {
    const { exchange, delivered } = await openTarget(t);
    const calls = Object.entries({ ...peerCalls, unknown: { method: 999 } });
    await exchange(peer, {}, (link) => {
      for (const [, { method }] of calls)
        link.sendFrame(frameKind.call, encodeCall(method, method, Buffer.alloc(0)));
    });
    for (const [name, { method }] of calls) {
      assert.equal(delivered.includes(`call ${method}`), isExpected(peer, name), name);
    }
  });

  test(`PEER-01 ${role} forges every handshake field`, async (t) => {
    const { exchange, members, engines } = await openTarget(t);
    const forged: Hello = {
      version: 99,
      cluster: 'f'.repeat(32) as Hello['cluster'],
      name: nodeNameFrom('n3'),
      storeId: storeIdOf('another disk'),
      boot: 'f'.repeat(32),
      connection: 'heartbeat',
      keyHistory: Buffer.from('forged'),
      engine: 'extensions=forged',
      address: 'forged:1',
    };
    const fatal = ['version', 'cluster', 'name', ...(peer === outsider ? [] : ['storeId'])];
    for (const [field, value] of Object.entries(forged)) {
      const isAccepted = await exchange(peer, { engine: '', [field]: value });
      assert.equal(isAccepted, peer !== removed && !fatal.includes(field), field);
    }
    assert.equal(members.advertisedAddress(peer.name) !== undefined, isExpected(peer, 'address'));
    assert.equal(engines.others.has(peer.name), isExpected(peer, 'engine'));
  });

  test(`${role} greets as 1.7 does, and is refused`, async (t) => {
    const { exchange, dial, gate, alarms, node } = await openTarget(t);
    const older = abilities.slice(0, abilities.indexOf('read-leases'));
    assert.equal(await exchange(peer, { abilities: older }), false);
    // A removed node must learn that, whatever it runs.
    const code = peer === removed ? 'removed_from_cluster' : 'peer_outdated';
    assert.match(node.refused.join(), new RegExp(`${code}: `));
    assert.equal(alarms.has('peer_outdated'), peer === voter || peer === replica);
    await dial(peer);
    gate.updateAlarms();
    assert.equal(alarms.size, 0);
  });

  const refusals = refusalCodes.flatMap((code): PeerRefusal[] => [
    { code, reason: `only the code ${code}` },
    // As 2.0 does.
    { reason: removalWords(code, self.name) },
  ]);
  for (const { reason, code } of refusals) {
    test(`PEER-02 ${role} says ${reason}`, async (t) => {
      const { exchange, dial, gate, alarms } = await openTarget(t);
      await exchange(peer, {}, (link) =>
        link.sendFrame(frameKind.refusal, encodeRefusal(reason, code)),
      );
      assert.equal(gate.removal.removed, false, 'ignored on a connection that the peer opened');
      await dial(peer, { admit: () => ({ kind: 'refused', reason, code }) });
      assert.equal(gate.removal.removed, peer === voter);
      assert.equal(alarms.has('removed'), peer === voter);
      assert.doesNotMatch(alarms.get('removed') ?? '', /empty/);
      gate.onConnected(peer.name);
      assert.deepEqual([gate.removal.removed, alarms.size], [false, 0]);
    });
  }
}

const reportsMember = (peer: Peer): Partial<TransportOptions> => ({
  onCall: (_from, _method, _payload, reply) =>
    reply(Buffer.from(JSON.stringify({ reply: [peer.record] }))),
});

for (const peer of [replica, outsider]) {
  test(`PEER-03 ID-04 ${peer.name} became a voter while this node was down, and leads once a voter confirms it`, async (t) => {
    const { gate, dial, clock, exchange } = await openTarget(t);
    await dial(voter, reportsMember(peer));
    clock.ms += isolatedAfterMs;
    assert.equal(gate.allowsMessage(peer, 'heartbeat', 9), false);
    await until('the confirmation', () => gate.allowsMessage(peer, 'heartbeat', 9));
    assert.equal(gate.allowsMessage(peerNamed('x8'), 'heartbeat', 9), false);
    assert.equal(await exchange(peerNamed(peer.name), {}), false, 'another key');
    assert.equal(await exchange(peer, { storeId: storeIdOf('other') }), false, 'another disk');
  });

  test(`PEER-03 a node with an empty log follows ${peer.name} only once a seed confirms it`, async (t) => {
    const { gate, members, dial, clock } = await openTarget(t);
    members.restart(logIndex(0), encodeClusterRecord(noClusterRecord));
    members.seed([voter.record], 'own disk');
    clock.ms += isolatedAfterMs;
    assert.equal(gate.allowsMessage(voter, 'append', 9), true);
    assert.equal(gate.allowsMessage(peerNamed(voter.name), 'append', 9), false, 'another key');
    assert.equal(gate.allowsMessage(peer, 'append', 9), false);
    assert.equal(gate.allowsMessage(peer, 'snapshotOffer', 9), false);
    await dial(voter, reportsMember(peer));
    clock.ms += isolatedAfterMs;
    await until('the confirmation', () => gate.allowsMessage(peer, 'append', 9));
  });

  test(`PEER-03 ${peer.name} gains nothing at a node that reaches no voter`, async (t) => {
    const { gate, clock } = await openTarget(t, [peerNamed('x8')]);
    clock.ms += 100 * isolatedAfterMs;
    for (const { kind } of Object.values(messagesFrom(peer))) {
      assert.equal(gate.allowsMessage(peer, kind, ownTerm), isExpected(peer, kind), kind);
      assert.equal(gate.allowsMessage(peer, kind, 9), false, kind);
    }
    assert.equal(gate.allowsMessage(peer, 'snapshotOffer', 9), false);
  });

  test(`PEER-03 named by the operator, ${peer.name} can lead a node that has long reached no voter`, async (t) => {
    const { gate, dial, clock, introductions, call } = await openTarget(t, [peer, removed]);
    await dial(peer, reportsMember(peer));
    introductions.refresh();
    assert.equal(call.mock.callCount(), 0, 'it is not asked for the members');
    assert.equal(gate.allowsMessage(peer, 'heartbeat', 9), false);
    clock.ms += isolatedAfterMs;
    assert.equal(gate.allowsMessage(peer, 'heartbeat', 9), true);
    assert.equal(gate.allowsCall(peer, peerCalls.requestQuarantine.method), false);
    assert.equal(gate.allowsMessage(removed, 'heartbeat', 9), false);
  });
}

test('PEER-03 named by the operator, a voter that the seeds leave out can lead a node that replays the log', async (t) => {
  const { gate, members, dial, clock } = await openTarget(t, [voter]);
  members.seed([peerNamed('x8').record], 'a disk that no record has yet');
  await dial(voter, reportsMember(voter));
  assert.equal(gate.allowsMessage(voter, 'heartbeat', 9), false);
  clock.ms += isolatedAfterMs;
  assert.equal(gate.allowsMessage(voter, 'heartbeat', 9), true);
});

test('AMNESIA a node that missed the replacement of a voter takes no vote from the new one', async (t) => {
  const { gate, members, clock, exchange } = await openTarget(t, [voter]);
  const replacement = peerNamed(voter.name);
  const storeId = storeIdOf('other');
  assert.equal(await exchange(voter, {}), true);
  // Neither another voter nor the operator can override the record.
  members.introduce([{ ...replacement.record, storeId }]);
  clock.ms += isolatedAfterMs;
  assert.equal(await exchange(replacement, { storeId }), false);
  assert.equal(await exchange(voter, { storeId }), false, 'with the former key');
  assert.equal(gate.allowsMessage(replacement, 'vote-reply', ownTerm), false);
});

test('PEER-04 terms from any clock and from a recovery pass; others raise an alarm if a member sent them', async (t) => {
  const { gate, alarms } = await openTarget(t);
  const recovered = firstTermOf(term(2 ** 32));
  const late = Date.UTC(2057, 0, 1);
  for (const sentTerm of [
    termFloorAt(ownTerm, late),
    recovered + 1,
    termFloorAt(recovered, late),
  ]) {
    assert.equal(gate.allowsMessage(voter, 'heartbeat', sentTerm), true, String(sentTerm));
  }
  assert.equal(gate.allowsMessage(outsider, 'heartbeat', 2 ** 52), false);
  assert.equal(alarms.size, 0);
  for (const sentTerm of [2 ** 30, 2 ** 32, 2 ** 33 - 1, recovered + 2 ** 32, 2 ** 52]) {
    assert.equal(gate.allowsMessage(voter, 'snapshotOffer', sentTerm), false, String(sentTerm));
  }
  assert.match(alarms.get('impossible_term') ?? '', /^n2 sent term/);
  assert.ok(
    isReachableTerm(recovered + 5 * 2 ** 32, term(0), term(0), 0),
    'a new node joins any epoch',
  );
});

test('PEER-04 a leader elected after a forged term at the limit is still followed', async (t) => {
  const { gate } = await openTarget(t);
  let limit = 0;
  for (let step = 2 ** 30; step >= 1; step /= 2) {
    if (isReachableTerm(limit + step, ownTerm, ownTerm, 0)) limit += step;
  }
  const heartbeats = [1, 2, 3].map(() => gate.allowsMessage(voter, 'heartbeat', limit + 2));
  assert.deepEqual(heartbeats, [false, false, true]);
});

test('ID-04 a new key is accepted only if signatures lead to it from the recorded key', async (t) => {
  const { exchange, delivered, members } = await openTarget(t);
  const [second, third, thief] = [peerNamed('n2'), peerNamed('n2'), peerNamed('n2')];
  const change = (from: Peer, to: Peer, history: Uint8Array = Buffer.alloc(0), name = 'n2') =>
    withKeyChange(history, name, from.material.key, to.keyPin);
  const keyHistory = change(second, third, change(voter, second));
  for (const forged of [
    keyHistory,
    change(thief, thief, keyHistory),
    change(thief, voter),
    change(replica, thief),
    change(voter, thief, undefined, 'n3'),
  ]) {
    assert.equal(await exchange(thief, { keyHistory: forged }), false);
  }
  const sendHeartbeat = (link: FakePeer): void =>
    link.sendFrame(messageFrameKind.heartbeat, encodeMessage(messagesFrom(voter).heartbeat));
  const hello = { connection: 'heartbeat', address: '' } as const;
  await exchange(third, { ...hello, keyHistory }, sendHeartbeat);
  assert.deepEqual(delivered.splice(0), ['heartbeat']);

  await exchange(voter, hello, (link) => {
    const record = { ...noClusterRecord, members: [self.record, third.record] };
    members.restart(logIndex(2), encodeClusterRecord(record));
    sendHeartbeat(link);
  });
  assert.deepEqual(delivered, ['heartbeat'], 'an open connection outlives the change');
  assert.equal(await exchange(voter, { keyHistory }), false, 'the old key opens no new one');
});
