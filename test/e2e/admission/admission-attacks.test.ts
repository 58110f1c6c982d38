// Attacks on admission. Each is rejected with a clear error and commits nothing, and the legitimate
// node can still join afterwards. The tests build on each other.
import assert from 'node:assert/strict';
import { createPrivateKey, createPublicKey } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { nodeNameFrom, storeIdFrom } from '#base/identity/names.ts';
import { openJoinListener } from '#cluster/join/join-listener.ts';
import { serveProbe } from '#cluster/join/reachability-check.ts';
import { formatJoinToken, type JoinToken, parseJoinToken } from '#cluster/join/token.ts';
import { logIndex, nodeId, term } from '#raft/types.ts';
import { encodePem } from '#security/tls/pem.ts';
import type { PeerMaterial } from '#security/tls/tls-options.ts';
import {
  createClaim,
  createHostileKey,
  openHostileConnection,
  signClaim,
} from '#test/e2e/support/hostile-joining-node.ts';
import { type Cluster, type NodeStatus, steadyElectionMs } from '#test/harness/cluster.ts';
import { type RunningCommand, stockade } from '#test/harness/command.ts';
import {
  prepareEmptyCluster,
  runFirst,
  runVoter,
  startAdmit,
  startJoin,
} from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';
import { allowEverything, openTransport } from '#test/replication/transport/nodes.ts';
import {
  authorityConstraints,
  type DerValue,
  leafName,
  objectIdentifier,
  oidExtensionRequest,
  publicKeyInfo,
  sequence,
  setOf,
  signDer,
  smallInteger,
  subjectAltName,
  tagged,
} from '#test/security/tls/der.ts';
import { createAuthority, issueNode } from '#test/security/tls/test-pki.ts';
import { floodJoinListener } from './join-flood.ts';

/** A busy machine causes no election, so a test may count any election as a failure. */
const steady = ['--raft.electionMs', String(steadyElectionMs)];

let cluster: Cluster;
let firstNode: RunningCommand;
let token: JoinToken;
let tokenLine = '';
let ca = '';

before(async () => {
  cluster = await prepareEmptyCluster();
  firstNode = await runFirst(cluster, ...steady);
  [tokenLine = ''] = (await startAdmit(cluster, 0, ['n2'], ['--ttl', '60m'])).tokens;
  token = parseJoinToken(tokenLine);
  ca = readFileSync(cluster.node(0).pathOf('certs', 'peer-ca.crt'), 'utf8');
});
after(() => cluster.remove());

const membersAt = async (at: number): Promise<readonly string[]> =>
  (await cluster.status(at)).store.nodes.map(({ id }) => id);

/** The term and the leader, which a non-member must not be able to change. */
const leadership = ({ store }: NodeStatus) => [store.raft.term, store.leader.node_id];

/** Asserts that an attack changes neither leader nor term. */
const assertLeadershipUnchanged = async (attack: () => Promise<void>): Promise<void> => {
  const before = leadership(await cluster.status(0));
  await attack();
  assert.deepEqual(leadership(await cluster.status(0)), before);
};

let tries = 0;

/** Runs `join` with its own directory and ports. */
const tryToJoin = async (line: string, extraArgs: readonly string[] = []) => {
  tries += 1;
  const run = startJoin(cluster.node(4), line, extraArgs, join(cluster.directory, `try${tries}`));
  const code = await run.waitForExit();
  return { code, stderr: run.stderr };
};

/** Retries with the first token until the cluster gives the expected rejection. */
const assertUsed = (line: string): Promise<unknown> =>
  eventually('the used token is refused', async () => {
    const { code, stderr } = await tryToJoin(line);
    assert.notEqual(code, 0);
    return stderr.includes('the token for n2 has been used');
  });

/** An attacker's join listener, which records everything it receives. */
const startImpostor = async (material: PeerMaterial) => {
  const received: unknown[] = [];
  const listener = await openJoinListener({
    host: '127.0.0.1',
    port: 0,
    material: () => material,
    admit: (application) => {
      received.push(application);
      return Promise.reject(new Error('never'));
    },
    onRefused: () => undefined,
  });
  const addresses = [`127.0.0.1:${listener.port}`];
  return {
    line: formatJoinToken({ ...token, addresses }),
    received,
    close: () => listener.close(),
  };
};

/** A forged CA with the same subject, and a node certificate issued by it. */
const forgedMaterial = (): PeerMaterial => {
  const forged = createAuthority({ kind: 'peer', cluster: token.cluster });
  const hosts = ['127.0.0.1'];
  const pair = issueNode({
    authority: forged,
    cluster: token.cluster,
    name: nodeNameFrom('n1'),
    hosts,
  });
  return { certificate: pair.certificate, key: pair.key, ca: forged.certificate };
};

test('TLS-06 an impostor whose CA has the same subject fails the pin check and is sent nothing', async () => {
  const { line, received, close } = await startImpostor(forgedMaterial());
  const { code, stderr } = await tryToJoin(line);
  await close();
  assert.equal(code, 78);
  assert.match(stderr, /another cluster: its CA does not match the token/);
  assert.deepEqual(received, []);
});

test('TLS-05 an impostor that presents the real CA without a certificate from it is sent nothing', async () => {
  const { line, received, close } = await startImpostor({ ...forgedMaterial(), ca });
  const { code, stderr } = await tryToJoin(line);
  await close();
  assert.equal(code, 4);
  assert.match(stderr, /the join request did not complete: [A-Z_]+/);
  assert.deepEqual(received, []);
});

test('a proof relayed to another connection is rejected', async () => {
  const key = createHostileKey(token);
  const claim = createClaim(token, key.key, '127.0.0.1:1');
  const first = await openHostileConnection(token, key, ca);
  const second = await openHostileConnection(token, key, ca);
  const request = signClaim(token, claim, key.keyPin, first.binding);
  assert.equal(
    await second.send(request),
    'the request is not signed with a token of this cluster',
  );
  // On its original connection the request gets as far as the reachability check.
  assert.match(await first.send(request), /is not reachable at 127.0.0.1:1: ECONNREFUSED/);
});

test("a proof made with a different key than the handshake's is refused", async () => {
  const key = createHostileKey(token);
  const other = createHostileKey(token);
  const connection = await openHostileConnection(token, key, ca);
  const claim = createClaim(token, other.key, '127.0.0.1:1');
  assert.match(
    await connection.send(signClaim(token, claim, other.keyPin, connection.binding)),
    /not signed with a token of this cluster/,
  );
});

test('ID-05 a token with an altered name is rejected', async () => {
  const changed = { ...token, name: nodeNameFrom('n9') };
  const { code, stderr } = await tryToJoin(formatJoinToken(changed));
  assert.equal(code, 3);
  assert.match(stderr, /the token is for n2, not for n9/);
});

test('a node that is unreachable at its advertised address gets an error and is not admitted', async () => {
  const { code, stderr } = await tryToJoin(tokenLine, ['--advertise', 'no-such-host.invalid']);
  assert.equal(code, 4);
  assert.match(
    stderr,
    /n2 is not reachable at no-such-host.invalid:\d+: host not found\n {2}Set --advertise/,
  );
  assert.deepEqual(await membersAt(0), ['n1']);
});

/** A listener that serves the probe of `createClaim`. */
const probeListenerAt = (port: number) =>
  serveProbe(
    { host: '127.0.0.1', port, what: 'peer port', option: '--peer-port' },
    Buffer.alloc(16, 5),
  );

/** A validly signed CSR with attacker-chosen content. */
const forgeCsr = (key: string, commonName: string, extensions: readonly DerValue[]): string => {
  const privateKey = createPrivateKey(key);
  const info = sequence(
    smallInteger(0),
    leafName(commonName),
    publicKeyInfo(createPublicKey(privateKey)),
    tagged(0, sequence(objectIdentifier(oidExtensionRequest), setOf(sequence(...extensions)))),
  );
  return encodePem('CERTIFICATE REQUEST', signDer(info, privateKey));
};

test('hostile signing requests are refused by the signer, with nothing committed', async (t) => {
  const key = createHostileKey(token);
  const uri = (name: string): string => `spiffe://${token.cluster}/node/${name}`;
  const port = cluster.portBase + 59;
  const probe = await probeListenerAt(port);
  t.after(() => probe.close());
  const hostile: readonly (readonly [RegExp, string])[] = [
    [/requests CA rights/, forgeCsr(key.key, 'n2', [authorityConstraints()])],
    [/identity of another holder/, forgeCsr(key.key, 'n2', [subjectAltName(uri('n1'), [])])],
    [/common name is .*expected n2/, forgeCsr(key.key, 'n1', [subjectAltName(uri('n2'), [])])],
    [
      /differs from the key that the node authenticated with/,
      forgeCsr(createHostileKey(token).key, 'n2', []),
    ],
    [/exactly one PEM/, 'nothing that is a request'],
  ];
  for (const [reason, peerRequest] of hostile) {
    const connection = await openHostileConnection(token, key, ca);
    const claim = { ...createClaim(token, key.key, `127.0.0.1:${port}`), peerRequest };
    const output = await connection.send(signClaim(token, claim, key.keyPin, connection.binding));
    assert.match(output, reason);
  }
  assert.deepEqual(await membersAt(0), ['n1']);
});

test('after these attacks the legitimate node joins with the same token', async () => {
  await runVoter(cluster, 1, tokenLine, ...steady);
  assert.deepEqual(await membersAt(0), ['n1', 'n2']);
});

test('ID-05 a used token is refused, also after a restart of the node and on another node', async () => {
  // Open another grant, so that the join listener is available for the used token.
  const waiting = await startAdmit(cluster, 0, ['n4']);
  const used = await tryToJoin(tokenLine);
  assert.equal(used.code, 3);
  assert.match(
    used.stderr,
    /the token for n2 has been used, at \d{4}-[^ ]+Z from 127\.0\.0\.1:\d+\n {2}If that was not you, remove/,
  );

  // The waiting `admit` reconnects.
  await firstNode.stop('SIGKILL');
  await cluster.node(0).serve(...steady);
  for (const at of [0, 1]) await cluster.tryQuery(at, 'SELECT 1', 'linearizable');
  await assertUsed(tokenLine);
  await waiting.run.stop();

  // Grants are replicated, so n2 knows the used one. On a busy machine the command may time out.
  const elsewhere = await eventually('n2 admits', () =>
    startAdmit(cluster, 1, ['n8']).catch(() => undefined),
  );
  const { addresses } = parseJoinToken(elsewhere.tokens[0] ?? '');
  await assertUsed(formatJoinToken({ ...token, addresses }));
  await elsewhere.run.stop();
});

test('two concurrent admit commands on one node both print their tokens', async () => {
  const both = await Promise.all([
    startAdmit(cluster, 0, ['n10']),
    startAdmit(cluster, 0, ['n11']),
  ]);
  assert.deepEqual(
    both.map(({ tokens }) => parseJoinToken(tokens[0] ?? '').name),
    ['n10', 'n11'],
  );
  await Promise.all(both.map(({ run }) => run.stop()));
});

test('ID-05 the cluster rejects an expired token even if its expiry field is altered', async () => {
  const short = await startAdmit(cluster, 0, ['n5'], ['--ttl', '1s']);
  const expired = parseJoinToken(short.tokens[0] ?? '');
  assert.equal(await short.run.waitForExit(), 4);
  assert.match(short.run.stderr, /n5 did not join in time/);
  const honest = await tryToJoin(formatJoinToken(expired));
  assert.equal(honest.code, 3);
  assert.match(honest.stderr, /the token for n5 expired at .*Z, and the time on this machine is/);

  const waiting = await startAdmit(cluster, 0, ['n6']);
  const prolonged = formatJoinToken({ ...expired, expiresMs: expired.expiresMs + 600_000 });
  const { code, stderr } = await tryToJoin(prolonged);
  assert.equal(code, 3);
  assert.match(stderr, /the token for n5 expired (?:a minute|\d+ minutes) ago/);
  await waiting.run.stop();
  assert.deepEqual(await membersAt(1), ['n1', 'n2']);
});

test('--confirm shows the key fingerprint on both sides and admits only after a yes', async () => {
  const confirming = await startAdmit(cluster, 0, ['n3'], ['--confirm'], 'no\n');
  const refused = await tryToJoin(confirming.tokens[0] ?? '');
  assert.equal(refused.code, 3);
  assert.match(refused.stderr, /the fingerprint of n3 was not confirmed/);
  const fingerprint = /key fingerprint of this node: ((?:[a-z]{5} ?){6})$/m.exec(
    refused.stderr,
  )?.[1];
  assert.ok(
    fingerprint !== undefined && confirming.run.stderr.includes(fingerprint),
    confirming.run.stderr,
  );
  await confirming.run.stop();
  assert.deepEqual(await membersAt(0), ['n1', 'n2']);
});

test('if admit dies before the join, a new token for the same name works', async () => {
  const first = await startAdmit(cluster, 0, ['n3']);
  first.run.kill('SIGKILL');
  await first.run.waitForExit();
  const withoutListener = await tryToJoin(first.tokens[0] ?? '');
  assert.equal(withoutListener.code, 4);
  const second = await startAdmit(cluster, 0, ['n3'], ['--read-replica']);
  const superseded = await tryToJoin(first.tokens[0] ?? '');
  assert.match(superseded.stderr, /the request is not signed with a token of this cluster/);
  const joining = startJoin(cluster.node(2), second.tokens[0] ?? '');
  await joining.waitForOutput(/^n3 is a member: .*n3 \(read-replica\)/m);
  assert.equal(await second.run.waitForExit(), 0);
  const { nodes } = (await cluster.status(0)).store;
  assert.deepEqual(
    nodes.map(({ id, suffrage }) => `${id} ${suffrage}`),
    ['n1 voter', 'n2 voter', 'n3 nonvoter'],
  );
  await joining.stop();
});

test('AMNESIA a member that comes back with another disk is refused, leader and term unchanged', async () => {
  const path = cluster.node(2).pathOf('data', 'identity.json');
  const identity = readFileSync(path, 'utf8');
  writeFileSync(path, identity.replace(/"store": "[0-9a-f]+"/, `"store": "${'e'.repeat(32)}"`));
  await assertLeadershipUnchanged(async () => {
    const wipedNode = cluster.node(2).start();
    await wipedNode.waitForOutput(
      /n3 has a different store ID than in the cluster record; remove it and join again/,
    );
    await wipedNode.stop();
  });
  writeFileSync(path, identity);
});

/** A certificate issued with the stolen peer CA key. */
const stolenMaterial = (name: string): PeerMaterial => {
  const stolen = cluster.node(0).pathOf('authority');
  const pair = issueNode({
    authority: {
      certificate: readFileSync(join(stolen, 'peer-ca.g1.crt'), 'utf8'),
      key: readFileSync(join(stolen, 'peer-ca.g1.key'), 'utf8'),
    },
    cluster: token.cluster,
    name: nodeNameFrom(name),
    hosts: ['127.0.0.1'],
  });
  return { certificate: pair.certificate, key: pair.key, ca };
};

test("a stolen CA key does not grant membership: another key under a member's name is refused", async () => {
  const certs = cluster.node(2).pathOf('certs');
  const { certificate, key } = stolenMaterial('n3');
  writeFileSync(join(certs, 'peer.crt'), certificate);
  writeFileSync(join(certs, 'peer.key'), key);
  // The attacker knows the store ID, but has no private key of the member.
  rmSync(cluster.node(2).pathOf('data', 'key-history.json'));
  await assertLeadershipUnchanged(async () => {
    const intruder = cluster.node(2).start();
    await intruder.waitForOutput(/the key of n3 is not the one the cluster has on record/);
    await intruder.stop();
  });
});

test('ID-04 a valid certificate of a non-member cannot lead, depose the leader or get a response', async (t) => {
  const responses: unknown[] = [];
  const material = stolenMaterial('n7');
  const n1 = nodeNameFrom('n1');
  const n2 = nodeNameFrom('n2');
  const intruder = await openTransport({
    cluster: token.cluster,
    self: nodeNameFrom('n7'),
    storeId: storeIdFrom('7'.repeat(32)),
    engine: '',
    advertise: '',
    listenHost: '127.0.0.1',
    listenPort: 0,
    material: () => material,
    denied: () => undefined,
    admit: () => ({ kind: 'admitted' }),
    policy: allowEverything,
    onMessages: (_from, messages) => responses.push(...messages),
    onCall: () => undefined,
    onSnapshot: () => undefined,
    onLink: () => undefined,
    onRefused: () => undefined,
    monotonicMs: () => performance.now(),
    wallMs: () => Date.now(),
    random: () => 0,
  });
  t.after(() => intruder.close());
  intruder.setPeers(
    new Map([
      [n1, `127.0.0.1:${cluster.portBase + 1}`],
      [n2, `127.0.0.1:${cluster.portBase + 11}`],
    ]),
  );
  await eventually('the intruder reaches both nodes', () =>
    Promise.resolve(intruder.isUp(n1) && intruder.isUp(n2)),
  );
  const from = nodeId('n7');
  await assertLeadershipUnchanged(async () => {
    for (const to of [nodeId('n1'), nodeId('n2')]) {
      const envelope = { from, to, term: term(1_000_000) };
      const last = { lastIndex: logIndex(1_000_000), lastTerm: term(999_999) };
      const zero = { prevIndex: logIndex(0), prevTerm: term(0), commitIndex: logIndex(0) };
      intruder.send([
        { kind: 'append', ...envelope, ...zero, entries: [] },
        { kind: 'heartbeat', ...envelope, commitIndex: logIndex(0), readContext: 0 },
        { kind: 'vote-request', ...envelope, ...last, preVote: false, transfer: true },
      ]);
    }
    // Sends every kind of call. All must time out.
    const replies = await Promise.all(
      [1, 2, 3].map(
        (method) =>
          new Promise<string>((resolve) => {
            intruder.call(n1, method, Buffer.alloc(0), 1000, ({ kind }) => resolve(kind));
          }),
      ),
    );
    assert.deepEqual(replies, ['failed', 'failed', 'failed']);
    await cluster.execute(1, ['CREATE TABLE IF NOT EXISTS still (a)']);
  });
  assert.deepEqual(responses, []);
  assert.deepEqual(await membersAt(0), ['n1', 'n2', 'n3']);
});

test('a join whose response was lost can be repeated, but only with the same key and not after removal', async (t) => {
  const { tokens, run } = await startAdmit(cluster, 0, ['n5']);
  const n5Token = parseJoinToken(tokens[0] ?? '');
  const port = cluster.portBase + 59;
  const probe = await probeListenerAt(port);
  t.after(() => probe.close());
  const key = createHostileKey(n5Token);
  const claim = createClaim(n5Token, key.key, `127.0.0.1:${port}`);
  const sendJoin = async (signingKey = key, joinClaim = claim): Promise<string> => {
    const connection = await openHostileConnection(n5Token, signingKey, ca);
    return connection.send(signClaim(n5Token, joinClaim, signingKey.keyPin, connection.binding));
  };
  assert.equal(await sendJoin(), 'admitted');
  assert.equal(await sendJoin(), 'admitted');
  assert.deepEqual(await membersAt(0), ['n1', 'n2', 'n3', 'n5']);
  const other = createHostileKey(n5Token);
  assert.match(
    await sendJoin(other, createClaim(n5Token, other.key, `127.0.0.1:${port}`)),
    /the token for n5 has been used/,
  );
  const removed = await stockade(['remove', 'n5', '--data', cluster.node(0).directory]);
  assert.equal(removed.code, 0, removed.stderr);
  assert.match(await sendJoin(), /the token for n5 has been used/);
  assert.deepEqual(await membersAt(0), ['n1', 'n2', 'n3']);
  await run.stop();
});

const readMetric = async (at: number, name: string): Promise<number> => {
  const { text } = await cluster.request(at, '/metrics');
  const line = text.split('\n').find((candidate) => candidate.startsWith(`${name} `));
  return Number(line?.split(' ')[1] ?? Number.NaN);
};

/** The number of election campaigns on both nodes. */
const countCampaigns = async (): Promise<number> =>
  (await readMetric(0, 'stockade_raft_campaigns_total')) +
  (await readMetric(1, 'stockade_raft_campaigns_total'));

/** Floods during writes. Returns the number of writes and the leader's longest silence. */
const floodDuringWrites = async (): Promise<{
  readonly writes: number;
  readonly silenceSeconds: number;
}> => {
  let flooding = true;
  const flood = floodJoinListener(cluster.portBase + 2).then(() => {
    flooding = false;
  });
  let writes = 0;
  let silenceSeconds = 0;
  while (flooding) {
    assert.match(
      (await cluster.tryExecute(0, [`INSERT INTO t VALUES (${writes})`])).text,
      /rows_affected/,
    );
    writes += 1;
    silenceSeconds = Math.max(
      silenceSeconds,
      ...(
        await Promise.all(
          [0, 1].map((at) => readMetric(at, 'stockade_raft_leader_contact_seconds')),
        )
      ).filter(Number.isFinite),
    );
    await delay(100);
  }
  await flood;
  return { writes, silenceSeconds };
};

test('a flood of the join listener causes no election, blocks no write, and a node can join afterwards', async (t) => {
  const { tokens } = await startAdmit(cluster, 0, ['n12'], ['--ttl', '60m']);
  await cluster.execute(0, ['CREATE TABLE t (n INTEGER)']);
  const campaigns = await countCampaigns();
  const { writes, silenceSeconds } = await floodDuringWrites();
  t.diagnostic(
    `${writes} writes; the leader was silent for ${silenceSeconds.toFixed(2)} s at most`,
  );
  assert.ok(writes > 0);
  assert.equal(await countCampaigns(), campaigns);
  // Retry: the listener may not have noticed yet that the flood has ended.
  await eventually('the joining node is admitted', () =>
    startJoin(cluster.node(3), tokens[0] ?? '')
      .waitForOutput(/^n12 is a member/m)
      .catch(() => undefined),
  );
});
