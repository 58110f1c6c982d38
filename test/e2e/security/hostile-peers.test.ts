// A real node against floods of its ports, a certificate that was never admitted, and the stolen
// key of a read replica.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { connect, type NetConnectOpts, type Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { after, before, type TestContext, test } from 'node:test';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { encode } from 'msgpackr';
import { nodeNameFrom, storeIdFrom } from '#base/identity/names.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { serveProbe } from '#cluster/join/reachability-check.ts';
import { type JoinToken, parseJoinToken } from '#cluster/join/token.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { term } from '#raft/types.ts';
import { frameKind } from '#replication/transport/frame-kind.ts';
import { encodeRefusal } from '#replication/transport/hello.ts';
import type { CallReply } from '#replication/transport/transport.ts';
import { joinAlpn, peerAlpn, peerDialOptions } from '#security/tls/tls-options.ts';
import {
  createClaim,
  createHostileKey,
  openHostileConnection,
  signClaim,
} from '#test/e2e/support/hostile-joining-node.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { type RunningCommand, stockade } from '#test/harness/command.ts';
import { initFirst, prepareEmptyCluster, startAdmit, startJoin } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';
import { fakePeerOn } from '#test/replication/transport/fake-peer.ts';
import { heartbeat, openNode, until } from '#test/replication/transport/nodes.ts';
import { issueNode } from '#test/security/tls/test-pki.ts';

const n1 = nodeNameFrom('n1');
const host = '127.0.0.1';
let cluster: Cluster;
let leader: RunningCommand;
let replica: RunningCommand;
let tokenLine = '';
let token: JoinToken;

const readNodeFile = (at: number, path: string): string =>
  readFileSync(cluster.node(at).pathOf(path), 'utf8');
const command = (...args: string[]) => stockade([...args, '--data', cluster.node(0).directory]);
const startLeader = async (...settings: string[]): Promise<void> => {
  leader = cluster.node(0).start(...settings);
  await leader.waitForOutput(/"msg":"serving"/);
};

before(async () => {
  cluster = await prepareEmptyCluster();
  await initFirst(cluster);
  await startLeader();
  [tokenLine = ''] = (
    await startAdmit(cluster, 0, ['r1'], ['--read-replica', '--hosts', 'lb.example.com'])
  ).tokens;
  token = parseJoinToken(tokenLine);
  await cluster.execute(0, ['CREATE TABLE t (a)']);
});
after(() => cluster.remove());

const clientHello = async (options: ConnectionOptions): Promise<Buffer> => {
  const wire = new PassThrough();
  const sent = once(wire, 'data');
  const socket = connectTls({ ...options, socket: wire }).on('error', () => undefined);
  const [bytes] = (await sent) as [Buffer];
  socket.destroy();
  return bytes;
};

/** Keeps `count` connections open until the test ends. Each sends `bytes` and then stalls. */
const flood = (
  t: TestContext,
  to: NetConnectOpts,
  count: number,
  bytes: Buffer = Buffer.alloc(0),
): void => {
  const sockets = new Set<Socket>();
  const fill = (): void => {
    while (sockets.size < count) {
      const socket = connect(to).on('error', () => undefined);
      sockets.add(socket);
      socket
        .on('close', () => sockets.delete(socket))
        .resume()
        .write(bytes);
    }
  };
  fill();
  const timer = setInterval(fill, 100);
  t.after(() => {
    clearInterval(timer);
    for (const socket of sockets) socket.destroy();
  });
};

test('JOIN-01 PEER-07 a joining node cannot choose its hosts, and its text is not logged before the token is proved', async (t) => {
  const key = createHostileKey(token);
  const port = cluster.portBase + 59;
  const honest = createClaim(token, key.key, `${host}:${port}`);
  const probe = await serveProbe({ host, port, what: '', option: '' }, honest.probe);
  t.after(() => probe.close());
  const open = () => openHostileConnection(token, key, readNodeFile(0, 'certs/peer-ca.crt'));
  for (const field of ['name', 'storeId', 'cluster', 'peerAddress', 'apiUrl']) {
    await (await open()).send({ ...honest, [field]: 'hunter2', signature: Buffer.alloc(64) });
  }
  const connection = await open();
  const claim = { ...honest, apiUrl: 'https://db.example.com:443' };
  assert.match(
    await connection.send(signClaim(token, claim, key.keyPin, connection.binding)),
    /db.example.com, which could not be verified/,
  );
  await leader.waitForOutput(/could not be verified/);
  assert.doesNotMatch(leader.stderr, /hunter2/);
});

test('PEER-06 PEER-07 a node joins during a flood from its own address, and the log stays short', async (t) => {
  const startedMs = performance.now();
  const logOffset = leader.stderr.length;
  for (const [offset, protocol] of [
    [1, peerAlpn],
    [2, joinAlpn],
  ] as const) {
    const to = { host, port: cluster.portBase + offset };
    flood(t, to, 100);
    flood(t, to, 350, await clientHello({ ALPNProtocols: [protocol] }));
  }
  await leader.waitForOutput(/too many unauthenticated connections/);
  replica = startJoin(cluster.node(1), tokenLine);
  await replica.waitForOutput(/^r1 is a member/m);
  const lines = leader.stderr.slice(logOffset).match(/port was refused/g)?.length ?? 0;
  assert.ok(lines <= 3 * (61 + (performance.now() - startedMs) / 10_000), `${lines} lines`);
});

test('PEER-06 idle connections and malformed requests on the admin socket do not block commands', async (t) => {
  const path = cluster.node(0).pathOf('data', 'admin.sock');
  const calls = [
    null,
    {},
    { id: 0, method: 'deny' },
    { id: 0, method: 'deny', request: {} },
    { id: 0, method: 'constructor' },
  ];
  for (const payload of [Buffer.from('{hunter2'), ...calls.map((call) => encode(call))]) {
    const header = Buffer.from([payload.length, 0, 0, 0]);
    await once(
      connect(path)
        .resume()
        .end(Buffer.concat([header, payload])),
      'close',
    );
  }
  flood(t, { path }, 130);
  assert.equal((await command('ready')).stdout, 'n1 is ready\n');
  assert.doesNotMatch(leader.stderr, /hunter2/);
});

test('PEER-02 a certificate that was never admitted cannot stop a node', async () => {
  const directory = AuthorityDirectory.open(cluster.node(0).pathOf('authority'));
  const authority = { certificate: directory.certificate('peer'), key: directory.key('peer') };
  const issued = issueNode({
    authority,
    cluster: token.cluster,
    name: nodeNameFrom('x9'),
    hosts: [host],
  });
  const options = peerDialOptions({ ...issued, ca: authority.certificate });
  const peer = fakePeerOn(connectTls({ ...options, host, port: cluster.portBase + 1 }), 'x9');
  peer.sendHello({ cluster: token.cluster });
  await peer.frame(frameKind.hello);
  peer.sendFrame(frameKind.refusal, encodeRefusal('go away', 'recovered_without'));
  await leader.waitForOutput(/"peer":"x9","role":"non-member","sent":"refusal"/);
  assert.equal((await cluster.request(0, '/readyz')).status, 200);
  assert.doesNotMatch(leader.stderr, /recovered_without|"alarm":"removed"/);
});

test('PEER-05 forwarded writes are audited with their node, and refused if replicas are read-only', async () => {
  await leader.stop();
  await startLeader('--cluster.replicaWrites', 'true');
  for (const value of [1, 2, 3]) {
    assert.match(
      (await cluster.tryExecute(1, [`INSERT INTO t VALUES (${value})`])).text,
      /"rows_affected":1/,
    );
  }
  await leader.stop();
  const events = readdirSync(cluster.node(0).directory, { recursive: true, encoding: 'utf8' })
    .filter((path) => /audit[^/]*\.\w+$/.test(path))
    .flatMap((path) => readNodeFile(0, path).split('\n'))
    .filter((line) =>
      ['"forwarded"', '"by":"node r1"', '"user":"admin"'].every((part) => line.includes(part)),
    );
  const counts = events.map((line) => Number(/"repeated":(\d+)/.exec(line)?.[1] ?? 1));
  assert.ok(counts.reduce((sum, count) => sum + count, 0) >= 3, events.join('\n'));
  await startLeader();
  assert.match(
    (await cluster.tryExecute(1, ['DELETE FROM t'])).text,
    /replicaWrites is off.*"permission_denied"/,
  );
  assert.equal(
    (await cluster.request(1, '/db/request', { body: '["DELETE FROM t"]' })).status,
    403,
  );
  const texts = ['DELETE FROM t', 'BEGIN', 'ROLLBACK', 'SELECT count(*) FROM t'];
  const requests = texts.map((sql) => ({ type: 'execute', stmt: { sql } }));
  assert.match(
    (await cluster.request(1, '/v2/pipeline', { body: JSON.stringify({ requests }) })).text,
    /(?:replicaWrites is off.*"SQLITE_AUTH".*){2}"value":"3"/,
  );
  assert.deepEqual(await cluster.query(1, 'SELECT count(*) FROM t', 'weak'), [[3]]);
});

test('PEER-03 PEER-04 the key of a replica cannot lead, move the term or crash the leader, and its alarm ends with its removal', async (t) => {
  await replica.stop();
  const before = (await cluster.status(0)).store.raft.term;
  const material = {
    certificate: readNodeFile(1, 'certs/peer.crt'),
    key: readNodeFile(1, 'certs/peer.key'),
    ca: readNodeFile(1, 'certs/peer-ca.crt'),
  };
  const { store } = JSON.parse(readNodeFile(1, 'data/identity.json')) as { store: string };
  const { transport } = await openNode('r1', {
    cluster: token.cluster,
    storeId: storeIdFrom(store),
    material: () => material,
    onCall: (_from, _method, _payload, reply) => reply(Buffer.from('{not JSON')),
  });
  t.after(() => transport.close());
  transport.setPeers(new Map([[n1, `${host}:${cluster.portBase + 1}`]]));
  await until('it is connected', () => transport.isUp(n1));
  for (const sent of [before + 1, 2 ** 52]) {
    const message = { ...heartbeat('r1', 'n1'), term: term(sent) };
    transport.send([message, { ...message, kind: 'heartbeat-reply' }]);
  }
  await leader.waitForOutput(/"alarm":"impossible_term"/);
  for (const { method } of Object.values(peerCalls).filter((one) => one !== peerCalls.leave)) {
    for (const payload of ['', '{', 'null', '{"from":0,"through":0}']) {
      await new Promise<CallReply>((done) =>
        transport.call(n1, method, Buffer.from(payload), 60_000, done),
      );
    }
  }
  assert.equal((await cluster.request(0, '/nodes?nonvoters')).status, 200);
  const { store: now } = await cluster.status(0);
  assert.deepEqual([now.leader.node_id, now.raft.term], ['n1', before]);
  assert.match((await command('status')).stdout, /impossible_term: r1 sent/);
  assert.equal((await command('remove', 'r1')).code, 0);
  await eventually(
    'the alarm is cleared',
    async () => !(await cluster.request(0, '/status')).text.includes('impossible_term'),
  );
});
