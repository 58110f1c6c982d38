// When all certificates expire while the CA is offline, existing peer connections continue and
// nodes raise alarms. Nodes that start with expired certificates wait until they are renewed.
import assert from 'node:assert/strict';
import { createPrivateKey, createPublicKey } from 'node:crypto';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { cryptoRandom } from '#base/io/random.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { newToken } from '#security/auth/credentials.ts';
import { buildCertificate, newPrivateKey } from '#security/tls/build-certificate.ts';
import { authorityKinds } from '#security/tls/certificate.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { type RunningCommand, stockade } from '#test/harness/command.ts';
import { prepareEmptyCluster, runThree } from '#test/harness/join.ts';
import { retryDuringElection } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';
import { oidServerAuth } from '#test/security/tls/der.ts';
import {
  type Changes,
  daysFromNow,
  issueHostile,
  namesOf,
  uriOf,
} from '#test/security/tls/hostile-certificates.ts';

/** The initial lifetime of the expiring certificates. */
const firstLifetimeMs = 4000;
const allNodes = [0, 1, 2] as const;

let cluster: Cluster;
let nodes: RunningCommand[] = [];

before(async () => {
  cluster = await prepareEmptyCluster();
  nodes = await runThree(cluster);
  await cluster.execute(0, ['CREATE TABLE t (a)', 'INSERT INTO t VALUES (1), (2), (3)']);
  renameSync(cluster.node(0).pathOf('authority'), offlineAuthority());
});
after(() => cluster.remove());

const offlineAuthority = (): string => join(cluster.directory, 'offline');

/** Reissues all certificates with the given expiry time and the same names, keys and CAs. */
const reissueCertificates = (notAfter: Date, nodeIndexes: readonly number[] = allNodes): void => {
  const authorityDirectory = offlineAuthority();
  const read = (...path: readonly string[]): string => readFileSync(join(...path), 'utf8');
  const authority = (kind: string): Changes['authority'] => ({
    certificate: read(authorityDirectory, `${kind}-ca.crt`),
    key: read(authorityDirectory, `${kind}-ca.g1.key`),
  });
  for (const at of nodeIndexes) {
    const certs = cluster.node(at).pathOf('certs');
    const { cluster: id } = JSON.parse(
      read(cluster.node(at).directory, 'data', 'identity.json'),
    ) as {
      cluster: string;
    };
    const write = (name: string, changes: Changes): void => {
      const key = read(certs, `${name}.key`);
      const { certificate } = issueHostile({ ...changes, key, notAfter });
      writeFileSync(join(certs, `${name}.crt`), certificate);
    };
    const uri = uriOf(`n${at + 1}`, 'node', id);
    const [peer, client] = [authority('peer'), authority('client')];
    assert.ok(peer !== undefined && client !== undefined);
    write('peer', { authority: peer, names: namesOf(uri), subject: `n${at + 1}` });
    write('https', {
      authority: client,
      names: namesOf(undefined),
      purposes: [oidServerAuth],
      subject: '127.0.0.1',
    });
  }
};

const run = (at: number): RunningCommand => cluster.node(at).start();

const logOf = (at: number): string => nodes[at]?.stderr ?? '';

/** A request without certificate verification, because the server's has expired. */
const requestUnverified = (at: number, path: string, body?: string): Promise<[number, string]> =>
  new Promise((resolve, reject) => {
    const outgoing = request(
      {
        host: '127.0.0.1',
        port: cluster.portBase + 10 * at,
        path,
        method: body === undefined ? 'GET' : 'POST',
        rejectUnauthorized: false,
        auth: `admin:${readFileSync(cluster.node(0).pathOf('admin.password'), 'utf8').trim()}`,
        headers: body === undefined ? {} : { 'content-type': 'application/json' },
        agent: false,
      },
      (response) => {
        let text = '';
        response.on('data', (chunk: Buffer) => {
          text += chunk.toString();
        });
        response.on('end', () => resolve([response.statusCode ?? 0, text]));
      },
    );
    outgoing.on('error', reject);
    outgoing.end(body);
  });

/** How often node `at` has reloaded a certificate. */
const countReloads = (at: number, name: string): number =>
  logOf(at)
    .split('\n')
    .filter((line) => line.includes('reloaded the changed certificate files'))
    .filter((line) => line.includes(`"certificate":"${name}"`)).length;

/**
 * Installs short-lived certificates and returns their expiry time. Nodes load only valid
 * certificates, so on a slow machine it retries with a longer lifetime.
 */
const installExpiringCertificates = async (): Promise<Date> => {
  let lifetimeMs = firstLifetimeMs;
  return eventually('all nodes use short-lived certificates', async () => {
    const reloadCounts = (): readonly number[] =>
      allNodes.flatMap((at) => [countReloads(at, 'peer'), countReloads(at, 'https')]);
    const before = reloadCounts();
    lifetimeMs *= 2;
    const expiry = new Date(Math.ceil((Date.now() + lifetimeMs) / 1000) * 1000);
    reissueCertificates(expiry);
    for (const node of nodes) node.kill('SIGHUP');
    while (Date.now() < expiry.getTime()) {
      if (reloadCounts().every((count, at) => count > (before[at] ?? 0))) return expiry;
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    return undefined;
  });
};

test('EXP-01 EXP-02 EXP-03 expiry of all certificates is reported, and with the CA back they recover by themselves', async () => {
  const expiry = await installExpiringCertificates();
  for (const at of allNodes) {
    await eventually('the node reports why it is not ready', async () => {
      const [status, text] = await requestUnverified(at, '/readyz');
      return status === 503 && text.includes(`certificate peer expired on ${expiry.toISOString()}`);
    });
  }
  await assert.rejects(cluster.request(0, '/readyz'), { code: 'CERT_HAS_EXPIRED' });
  const ready = await stockade(['ready', '--data', cluster.node(0).directory]);
  assert.equal(ready.code, 4);
  assert.match(ready.stderr, /n1 is not ready: certificate peer expired on/);
  for (const at of allNodes) {
    for (const name of ['peer', 'https']) {
      const output = new RegExp(`certificate ${name} expired on .*stockade renew`);
      await eventually('the expiry is logged', () => Promise.resolve(output.test(logOf(at))));
    }
  }
  // Established connections survive for the grace period.
  const insert = JSON.stringify(['INSERT INTO t VALUES (4)']);
  for (const at of allNodes) {
    const { status, text } = await retryDuringElection(async () => {
      const [code, output] = await requestUnverified(at, '/db/execute', insert);
      return { status: code, text: output };
    });
    assert.equal(status, 200, text);
    assert.doesNotMatch(text, /error/);
  }
  await cluster.stop();
  nodes = allNodes.map(run);
  for (const node of nodes)
    await node.waitForOutput(/waiting for a new certificate.*stockade renew/);
  await nodes[0]?.stop();
  renameSync(offlineAuthority(), cluster.node(0).pathOf('authority'));
  nodes[0] = run(0);
  for (const node of nodes) await node.waitForOutput(/"serving"/);
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM t', 'linearizable'), [[6]]);
  await cluster.execute(2, ['INSERT INTO t VALUES (5)']);
  await eventually(
    'the node is ready',
    async () => (await cluster.request(1, '/readyz')).status === 200,
  );
});

test('a node that was off until it expired comes back with one command, but only with its own key', async () => {
  renameSync(cluster.node(0).pathOf('authority'), offlineAuthority());
  const renew = () =>
    stockade([
      'renew',
      'n3',
      '--data',
      cluster.node(0).directory,
      '--authority',
      offlineAuthority(),
    ]);
  const keyPath = cluster.node(2).pathOf('certs', 'peer.key');
  const startExpired = async (key: string): Promise<RunningCommand> => {
    writeFileSync(keyPath, key);
    reissueCertificates(new Date(Date.now() - 60_000), [2]);
    const node = run(2);
    await node.waitForOutput(/waiting for a new certificate/);
    return node;
  };
  // The node stops before its new key is on record.
  await eventually('n3 is renewed', async () => (await renew()).code === 0);
  await nodes[2]?.stop('SIGKILL');
  // It may have been the leader.
  await cluster.tryQuery(0, 'SELECT 1', 'linearizable');
  const ownKey = readFileSync(keyPath, 'utf8');

  const historyPath = cluster.node(2).pathOf('data', 'key-history.json');
  renameSync(historyPath, `${historyPath}.own`);
  const impostor = await startExpired(newPrivateKey());
  assert.match((await renew()).stderr, /n3: its key is not the one on record/);
  await impostor.stop();
  renameSync(`${historyPath}.own`, historyPath);

  const node = await startExpired(ownKey);
  nodes[2] = node;
  const { code, stderr } = await renew();
  assert.equal(code, 0, stderr);
  await node.waitForOutput(/"serving"/);
  assert.deepEqual(await cluster.query(2, 'SELECT count(*) FROM t', 'linearizable'), [[7]]);
});

test('a token raises an alarm only if it is in use and expires soon, until it is revoked', async () => {
  const user = (...args: readonly string[]) =>
    stockade(['user', ...args, '--data', cluster.node(0).directory]);
  const tokens = [2, 2, 20].map((days) => ({ ...newToken(cryptoRandom), days }));
  const [admin] = JSON.parse((await user('export')).stdout) as object[];
  const entries = tokens.map(({ id, digest, days }) => ({
    id,
    sha256: digest,
    expires: daysFromNow(days).toISOString(),
  }));
  const file = join(cluster.directory, 'users.json');
  writeFileSync(file, JSON.stringify([{ ...admin, tokens: entries }]));
  assert.equal((await user('apply', file)).code, 0);
  const [used = assert.fail(), , longLived = assert.fail()] = tokens;
  for (const { token } of [longLived, used]) {
    assert.equal(
      (await cluster.request(0, '/whoami', { headers: { authorization: `Bearer ${token}` } }))
        .status,
      200,
    );
  }
  const alarm = async () =>
    (await cluster.request(0, '/status')).text.match(/token \w+ of admin[^"]*/g) ?? undefined;
  const [only = '', ...others] = await eventually('the alarm is raised', alarm);
  assert.match(only, new RegExp(`^token ${used.id} of admin is in use and expires on 20`));
  assert.deepEqual(others, []);
  await user('token', 'revoke', used.id);
  await eventually('the alarm is cleared', async () => (await alarm()) === undefined);
});

/** Gives both CAs this expiry time, with the same names and keys, wherever they are stored. */
const expireAuthorities = (notAfter: Date): void => {
  const authority = AuthorityDirectory.open(offlineAuthority());
  for (const kind of authorityKinds) {
    const key = createPrivateKey(authority.key(kind));
    const name = { O: 'Stockade', OU: authority.cluster, CN: `${authority.cluster} ${kind} CA g1` };
    const fields = {
      subject: name,
      issuer: name,
      notBeforeMs: daysFromNow(-1000).getTime(),
      notAfterMs: notAfter.getTime(),
      publicKey: createPublicKey(key),
      extensions: [{ name: 'basicConstraints', critical: true, cA: true }],
    };
    const pem = buildCertificate(fields, key);
    writeFileSync(authority.generationPath(kind, 1, 'crt'), pem);
    writeFileSync(authority.trustPath(kind), pem);
    for (const at of allNodes)
      writeFileSync(cluster.node(at).pathOf('certs', `${kind}-ca.crt`), pem);
  }
};

test('EXP-03 a cluster whose CAs have expired comes back as the guide says', async () => {
  const authority = cluster.node(0).pathOf('authority');
  const rotate = (...args: readonly string[]) =>
    stockade(['rotate-ca', ...args, '--data', cluster.node(0).directory]);
  await Promise.all(nodes.map((node) => node.stop()));
  const expiry = new Date(Date.now() - 60_000);
  expireAuthorities(expiry);
  reissueCertificates(expiry);
  renameSync(offlineAuthority(), authority);
  const waiting = run(1);
  await waiting.waitForOutput(/waiting for a new certificate.*rotate-ca --expired/);
  await waiting.stop();
  assert.match((await rotate()).stderr, /the peer CA has expired.*\n.*rotate-ca --expired/);

  assert.equal((await rotate('--expired')).code, 0);
  const files = authorityKinds.map((kind) => join(authority, `${kind}-ca.crt`));
  for (const at of allNodes) {
    const { config } = cluster.node(at);
    assert.equal((await stockade(['trust-ca', ...files, '--config', config])).code, 0);
  }
  nodes = allNodes.map(run);
  for (const node of nodes) await node.waitForOutput(/"serving"/);
  const { code, stderr } = await rotate();
  assert.equal(code, 0, stderr);
  for (const at of allNodes) {
    assert.equal(
      readFileSync(cluster.node(at).pathOf('certs', 'peer-ca.crt'), 'utf8'),
      AuthorityDirectory.open(authority).certificate('peer', 2),
    );
    assert.deepEqual(await cluster.query(at, 'SELECT count(*) FROM t', 'linearizable'), [[7]]);
  }
});
