// `stockade rotate-ca` on three nodes under load, and a new CA after the keys were lost.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, rmSync } from 'node:fs';
import { Agent } from 'node:https';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { type ConnectionOptions, connect } from 'node:tls';
import { nodeNameFrom } from '#base/identity/names.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { authorityKinds } from '#security/tls/certificate.ts';
import { peerDialOptions } from '#security/tls/tls-options.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { sendRequest } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';
import { fakePeerOn } from '#test/replication/transport/fake-peer.ts';
import { issueNode } from '#test/security/tls/test-pki.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { certsProgram } from '#test/support/programs.ts';
import {
  allNodes,
  expectExit,
  readCertsFile,
  startLoad,
  startRenewalCluster,
  waitUntilServing,
} from './renewal-support.ts';

let cluster: Cluster;

before(async () => {
  cluster = await startRenewalCluster();
});
after(() => cluster.remove());

const authorityPath = (): string => join(cluster.directory, 'authority');

const startRotation = (...args: readonly string[]) =>
  cluster.command(['rotate-ca', ...args, '--data', cluster.node(0).directory]);

/** Every node trusts only the newest generation of each CA, and serves. */
const assertRotated = async (generation: number): Promise<void> => {
  const authority = AuthorityDirectory.open(authorityPath());
  for (const kind of authorityKinds) {
    const expected = authority.certificate(kind, generation);
    assert.equal(readFileSync(authority.trustPath(kind), 'utf8'), expected);
    for (const at of allNodes) assert.equal(readCertsFile(cluster, at, `${kind}-ca.crt`), expected);
  }
  await waitUntilServing(cluster);
};

/** The outcome of a connection: an error code, `closed`, or that data was received. */
const tryConnect = (options: ConnectionOptions): Promise<string> =>
  new Promise((resolve) => {
    const socket = connect({ ...options, host: '127.0.0.1' });
    socket.on('data', () => resolve('admitted'));
    socket.on('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? ''));
    socket.on('close', () => resolve('closed'));
  });

/** What the CAs that issue at this moment have certified: a node, and the administrator. */
const currentCredentials = () => {
  const directory = AuthorityDirectory.open(authorityPath());
  const authority = { certificate: directory.certificate('peer'), key: directory.key('peer') };
  const holder = { cluster: directory.cluster, name: nodeNameFrom('x9'), hosts: ['127.0.0.1'] };
  const read = (file: string): string => readFileSync(join(cluster.directory, file), 'utf8');
  return {
    node: issueNode({ authority, ...holder }),
    user: { cert: read('admin.crt'), key: read('admin.key') },
  };
};

type Credentials = ReturnType<typeof currentCredentials>;

/**
 * Which ports of a running node accept the credentials. The peer port answers the hello of anyone
 * whose CA it trusts, member or not.
 */
const acceptedAt = async (at: number, { node, user }: Credentials) => {
  const port = cluster.portBase + 10 * at;
  const options = peerDialOptions({ ...node, ca: readCertsFile(cluster, at, 'peer-ca.crt') });
  const peer = fakePeerOn(connect({ ...options, host: '127.0.0.1', port: port + 1 }), 'x9');
  peer.sendHello({ cluster: AuthorityDirectory.open(authorityPath()).cluster });
  await eventually('an answer or a close', async () => peer.frames.length > 0 || peer.closed);
  peer.socket.destroy();
  const agent = new Agent({ ...user, ca: readCertsFile(cluster, at, 'client-ca.crt') });
  const response = await sendRequest(agent, port, '/whoami', {}).catch(() => undefined);
  return { peer: peer.frames.length > 0, api: response?.status === 200 };
};

test('ROLL-01 ROLL-03 TLS-04 both CAs are replaced under load, with a node stopped at first', async (t) => {
  const old = {
    certificate: readCertsFile(cluster, 1, 'peer.crt'),
    key: readCertsFile(cluster, 1, 'peer.key'),
  };
  const oldClientCa = readCertsFile(cluster, 0, 'client-ca.crt');
  const oldCredentials = currentCredentials();
  assert.deepEqual(await acceptedAt(0, oldCredentials), { peer: true, api: true });
  await cluster.node(2).stop('SIGTERM');
  await waitUntilServing(cluster, [0, 1]);
  const term = (await cluster.status(0)).store.raft.term;
  await using load = startLoad(cluster, [0, 1]);
  const rotation = startRotation();
  await rotation.waitForOutput(/waiting for n3/);
  cluster.node(2).start();
  assert.equal(await rotation.waitForExit(), 5, rotation.stderr);
  assert.match(rotation.stderr, /Give every client .*client-ca\.crt.*--clients-ready/);
  const { stdout } = await expectExit(cluster, 0, 'rotate-ca', '--clients-ready');
  assert.match(stdout, /Back up .*authority again/);
  const { writes, failures } = await load.stop();
  t.diagnostic(`${writes} writes`);
  assert.deepEqual(failures, []);
  assert.equal((await cluster.status(0)).store.raft.term, term);
  await assertRotated(2);

  const newCredentials = currentCredentials();
  for (const at of allNodes) {
    assert.deepEqual(await acceptedAt(at, newCredentials), { peer: true, api: true });
    assert.deepEqual(await acceptedAt(at, oldCredentials), { peer: false, api: false });
    const port = cluster.portBase + 10 * at;
    const options = peerDialOptions({ ...old, ca: readCertsFile(cluster, at, 'peer-ca.crt') });
    assert.match(await tryConnect({ ...options, port: port + 1 }), /UNKNOWN_CA|ECONNRESET|closed/);
    assert.match(
      await tryConnect({ ca: oldClientCa, port }),
      /SELF_SIGNED_CERT_IN_CHAIN|UNABLE_TO_/,
    );
  }
});

const stages = authorityKinds.flatMap((kind) => [1, 2, 3].map((one) => `${kind} CA, stage ${one}`));

test('ROLL-02 a rotation finishes although the command or a node is killed in each stage', async (t) => {
  // Each list is one rotation, with the victim of each stage: a node, or -1 for the command.
  const rotations = isFullSize
    ? [-1, ...allNodes].map((one) => stages.map(() => one))
    : [[-1, 2, -1, -1, -1, -1]];
  await using load = startLoad(cluster);
  for (const [count, victims] of rotations.entries()) {
    let rotation = startRotation('--clients-ready');
    for (const [at, victim] of victims.entries()) {
      // A command may get through the next stage before the signal arrives.
      const rest = stages.slice(at).join('|');
      await rotation.waitForOutput(new RegExp(rest));
      await (victim === -1 ? rotation : cluster.node(victim)).stop('SIGKILL');
      if (victim !== -1) cluster.node(victim).start();
      await waitUntilServing(cluster);
      if (!AuthorityDirectory.open(authorityPath()).state('client').isRotating) break;
      if (victim === -1) rotation = startRotation('--clients-ready');
    }
    const code = await rotation.waitForExit();
    assert.ok(code === 0 || code === null, rotation.stderr);
    await assertRotated(3 + count);
  }
  t.diagnostic(`${rotations.length} rotations, ${(await load.stop()).writes} writes`);
});

test('after the CA keys are lost, a local command on each node installs new CAs', async () => {
  const { cluster: id } = AuthorityDirectory.open(authorityPath());
  rmSync(authorityPath(), { recursive: true });
  execFileSync(process.execPath, [
    certsProgram,
    'ca',
    'new',
    '--cluster',
    id,
    '--authority',
    authorityPath(),
    '--json',
  ]);
  const refused = await expectExit(cluster, 5, 'renew', 'n2', '--hosts', 'localhost');
  assert.match(refused.stderr, /does not trust the peer CA.*\n.*stockade trust-ca/);
  const files = authorityKinds.map((kind) => join(authorityPath(), `${kind}-ca.crt`));
  for (const at of allNodes) {
    const { config } = cluster.node(at);
    assert.equal(
      await cluster.command(['trust-ca', ...files, '--config', config]).waitForExit(),
      0,
    );
  }
  assert.match((await expectExit(cluster, 78, 'renew', 'n2')).stderr, /stockade renew n2 --hosts /);
  for (const at of allNodes)
    await expectExit(cluster, 0, 'renew', `n${at + 1}`, '--hosts', 'localhost');
  await expectExit(cluster, 0, 'rotate-ca', '--clients-ready');
  await assertRotated(2);
});
