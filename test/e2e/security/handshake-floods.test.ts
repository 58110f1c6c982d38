// Three nodes whose leader is attacked without credentials, from the address of everyone else.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { connect as connectTcp, type Socket } from 'node:net';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'node:tls';
import { systemFiles } from '#base/io/file-system.ts';
import { connectionsUnauthenticatedMax } from '#base/limits.ts';
import { readNodeConfig } from '#cli/node-config.ts';
import { readIdentity } from '#config/data-directory/node-files.ts';
import { priorityName } from '#security/tls/handshake-queue.ts';
import { introductionDialOptions } from '#security/tls/tls-options.ts';
import { Cluster, type Leadership, steadyElectionMs } from '#test/harness/cluster.ts';
import type { RunningCommand } from '#test/harness/command.ts';
import { openJoinPort } from '#test/harness/join.ts';
import { sendRequest } from '#test/harness/request.ts';
import { chainShapes, handshakeWays, presenting } from '#test/security/tls/costly-handshakes.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { memoryMiBOf } from '../../../tools/bench/process-tree.ts';

const attackMs = isFullSize ? 60_000 : 2000;
const host = '127.0.0.1';
let cluster: Cluster;
let admit: RunningCommand;
let leader: Leadership;

before(async () => {
  // Any election fails the test, so only the full size, on an idle machine, has the default.
  const settings = isFullSize ? '' : `raft: { electionMs: ${steadyElectionMs} }\n`;
  cluster = await Cluster.startWith(settings, [`--memory-bytes=${3 * 512 * 2 ** 20}`]);
  await cluster.execute(0, ['CREATE TABLE t (a)']);
  leader = await cluster.waitForLeader();
  admit = await openJoinPort(cluster, leader.at);
});
after(async () => {
  await admit.stop();
  await cluster.remove();
});

const portOf = (offset: number): number => cluster.portBase + 10 * leader.at + offset;
const configOf = (at: number) => readNodeConfig(cluster.file.nodes[at]?.config ?? '');

/** The leader sends a session ticket when it has completed the handshake. */
const connectMember = async (): Promise<void> => {
  const [{ peer }, { node }] = [configOf((leader.at + 1) % 3), configOf(leader.at)];
  const read = (path: string): string => readFileSync(path, 'utf8');
  const material = { certificate: read(peer.certificate), key: read(peer.key), ca: read(peer.ca) };
  const servername = priorityName(readIdentity(node.data, node.name, systemFiles).store);
  const options = { ...introductionDialOptions(material), host, port: portOf(1), servername };
  const socket = connect(options).resume();
  await once(socket, 'session');
  socket.destroy();
};

const writeAsNewClient = async (): Promise<void> => {
  const agent = new Agent({ ca: readFileSync(cluster.file.ca) });
  const user = { name: 'admin', password: cluster.password };
  const body = '["INSERT INTO t VALUES (1)"]';
  const { text } = await sendRequest(agent, portOf(0), '/db/execute', { user, body });
  assert.match(text, /"rows_affected":1/);
};

/** The costliest within the bounds, and the one that stopped 1.1 for 13 s. */
const emptyNames = presenting(chainShapes['empty names'](16_000));
const clients = [
  presenting(chainShapes['slow named curves']()),
  emptyNames,
  presenting(chainShapes['names and constraints'](93_000)),
];

for (const [offset, name] of ['API', 'peer', 'join'].entries()) {
  test(`DOS-16 costly handshakes at the ${name} port cause no election and keep no one out`, async (t) => {
    const endMs = performance.now() + attackMs;
    let handshakes = 0;
    const attack = async (): Promise<void> => {
      for (let round = 0; round < clients.length || performance.now() < endMs; round++) {
        const options = { ...clients[round % clients.length], port: portOf(offset) };
        const sockets = await handshakeWays['all at once'](options, 16, 0);
        await Promise.all(
          sockets
            .filter(({ closed }) => !closed)
            .map((one) => once(one.end(), 'close').catch(String)),
        );
        handshakes += sockets.length;
      }
    };
    const attacking = attack();
    const slowestMs = new Map([connectMember, writeAsNewClient].map((step) => [step, 0]));
    do {
      for (const [step, ms] of slowestMs) {
        const startMs = performance.now();
        await step();
        slowestMs.set(step, Math.max(ms, Math.round(performance.now() - startMs)));
      }
      await sleep(250);
    } while (performance.now() < endMs);
    await attacking;
    t.diagnostic(
      `${handshakes} handshakes; slowest member and client: ${[...slowestMs.values()].join()} ms`,
    );
    assert.deepEqual(await cluster.waitForLeader(), leader);
    if (isFullSize) assert.ok(Math.max(...slowestMs.values()) < 10_000);
  });
}

test('DOS-17 with every unauthenticated connection held open, a node stays within 512 MiB', async (t) => {
  const scale = isFullSize ? 1 : 1 / 16;
  const sockets: Socket[] = [];
  const pid = cluster.file.nodes[leader.at]?.pid ?? 0;
  const idleMiB = memoryMiBOf([pid]);
  let peakMiB = idleMiB;
  const sampler = setInterval(() => {
    peakMiB = Math.max(peakMiB, memoryMiBOf([pid]));
  }, 500);
  t.after(() => {
    clearInterval(sampler);
    for (const socket of sockets) socket.destroy();
  });
  // Anyone may keep a connection after a request, and then begin another with large headers. This
  // budget allows a quarter of the usual number.
  const anonymous = { ...presenting(undefined), port: portOf(0) };
  const kept: Socket[] = [];
  while (kept.length < (connectionsUnauthenticatedMax / 4) * scale) {
    const batch = Array.from({ length: 32 }, () => connect(anonymous).on('error', String));
    for (const socket of batch) socket.write('GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n');
    await Promise.all(batch.map((socket) => once(socket, 'data')));
    kept.push(...batch);
  }
  sockets.push(...kept);
  const light = presenting(chainShapes['empty names'](1500));
  const hold = handshakeWays['without Finished'];
  for (const [offset, lightCount] of [512, 32, 32].entries()) {
    const port = portOf(offset);
    sockets.push(...(await hold({ ...light, port }, lightCount * scale, 0)));
    sockets.push(...(await hold({ ...emptyNames, port }, 64 * scale, 0)));
    if (offset === 0) continue;
    const unfinished = handshakeWays['an unfinished ClientHello'];
    sockets.push(...(await unfinished({ port }, 256 * scale, 16_000)));
    for (let count = 0; count < 1024 * scale; count++)
      sockets.push(connectTcp(port, host).on('error', String));
  }
  for (const socket of kept) socket.write(`GET / HTTP/1.1\r\nA: ${'a'.repeat(60_000)}`);
  await Promise.all([connectMember(), writeAsNewClient()]);
  peakMiB = Math.max(peakMiB, memoryMiBOf([pid]));
  t.diagnostic(`from ${idleMiB.toFixed(0)} to ${peakMiB.toFixed(0)} MiB`);
  assert.ok(peakMiB < 512, `${peakMiB} MiB`);
  assert.deepEqual(await cluster.waitForLeader(), leader);
});
