// Runs nodes as Kubernetes would: not as root, with its variables, Secret layout and
// file modes. All certificates of the cluster come from openssl.
import assert from 'node:assert/strict';
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { Agent } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { connect } from 'node:tls';
import { cryptoRandom } from '#base/io/random.ts';
import { createAdministrator } from '#cli/initial-files.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { keyPinOf } from '#security/tls/certificate.ts';
import { peerDialOptions } from '#security/tls/tls-options.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { stockade } from '#test/harness/command.ts';
import { removeDirectory } from '#test/harness/files.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { type RequestOptions, sendRequest } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';
import { keyTypes, opensslPki } from '#test/security/tls/openssl-pki.ts';
import { stockadeProgram } from '#test/support/programs.ts';

const root = mkdtempSync(join(tmpdir(), 'stockade-pods-'));
const secrets = join(root, 'secrets');
const portBase = await freePortBase(4);
const pki = opensslPki(root);
const pods = [0, 1, 2];
const running = new Map<number, ChildProcess>();
let logs = '';

// Only root can change the user, and only to one that can read this checkout.
const podUser = { uid: 10_001, gid: 10_001 };
const probe = spawnSync(process.execPath, [stockadeProgram, '--help'], { ...podUser, env: {} });
const user = probe.status === 0 ? podUser : undefined;
const setMode = (path: string, mode: number): void => {
  if (user !== undefined) chownSync(path, 0, user.gid);
  chmodSync(path, mode);
};
setMode(root, 0o2775);
mkdirSync(secrets);
setMode(secrets, 0o755);

// A CA for outgoing connections, which must not be trusted for incoming ones.
const outgoingPki = opensslPki(mkdtempSync(join(root, 'outgoing-')));
writeFileSync(join(root, 'outgoing.crt'), outgoingPki.root);
setMode(join(root, 'outgoing.crt'), 0o444);

const { authFile } = createAdministrator(cryptoRandom, bcryptCostMin);
const client = { ca: pki.root, servername: 'stockade.shop.svc' };
const agent = new Agent({ ...client, ...pki.issue('/CN=admin', ['extendedKeyUsage=clientAuth']) });

after(async () => {
  await Promise.all([...running.values()].map((pod) => killAndWait(pod, 'SIGKILL')));
  removeDirectory(root);
});

const peerExtensions = (pod: number): string[] => [
  `subjectAltName=URI:spiffe://${'ab'.repeat(16)}/node/stockade-${pod}`,
  'extendedKeyUsage=serverAuth,clientAuth',
];

/** Issues new keys and swaps them in as the kubelet does. Returns the pins of the peer keys. */
const publishSecrets = (version: number): readonly string[] => {
  const directory = join(secrets, `..${version}`);
  mkdirSync(directory);
  setMode(directory, 0o755);
  const put = (name: string, text: string): void => {
    writeFileSync(join(directory, name), text);
    setMode(join(directory, name), 0o440);
    if (version === 0) symlinkSync(join('..data', name), join(secrets, name));
  };
  const putPair = (name: string, extensions: string[], keyType?: string[]): string => {
    const { cert, key } = pki.issue(`/CN=${name}`, extensions, keyType);
    put(`${name}.crt`, cert);
    put(`${name}.key`, key);
    return keyPinOf(new X509Certificate(cert));
  };
  put('auth.json', authFile);
  put('peer-ca.crt', pki.root);
  putPair('https', ['subjectAltName=DNS:stockade.shop.svc']);
  const pins = pods.map((pod) =>
    putPair(`stockade-${pod}`, peerExtensions(pod), Object.values(keyTypes)[pod]),
  );
  symlinkSync(directory, join(secrets, '..data_tmp'));
  renameSync(join(secrets, '..data_tmp'), join(secrets, '..data'));
  return pins;
};

const peerAddress = (pod: number): string => `127.0.0.1:${portBase + 10 * pod + 1}`;
const volume = (pod: number): string => join(root, `pod${pod}`);

const fromSecrets = {
  STOCKADE_CLUSTER_BOOTSTRAP_EXPECT: '3',
  STOCKADE_CLUSTER_JOIN: pods.map(peerAddress).join(),
  STOCKADE_HTTP_CLIENT_CA: join(secrets, 'peer-ca.crt'),
  STOCKADE_HTTP_VERIFY_CLIENT: 'true',
  STOCKADE_HTTP_CERTIFICATE_USER: 'cn',
  // A busy machine must not cause an election.
  STOCKADE_RAFT_ELECTION_MS: '4000',
};

const startPod = (pod: number): void => {
  const name = `stockade-${pod}`;
  const pair = (base: string) => ({
    certificate: `secrets/${base}.crt`,
    key: `secrets/${base}.key`,
  });
  const config = {
    node: { name, data: join(volume(pod), 'data') },
    http: pair('https'),
    peer: { ...pair(name), ca: 'secrets/peer-ca.crt' },
    auth: { file: 'secrets/auth.json', source: 'file' },
  };
  const path = join(root, `${name}.yaml`);
  writeFileSync(path, JSON.stringify(config));
  setMode(path, 0o440);
  mkdirSync(volume(pod), { recursive: true });
  setMode(volume(pod), 0o2770);
  const env = {
    PATH: '/usr/bin:/bin',
    NODE_OPTIONS: '--max-old-space-size=512',
    NODE_EXTRA_CA_CERTS: join(root, 'outgoing.crt'),
    STOCKADE_PORT: 'tcp://10.96.0.7:4001',
    STOCKADE_SERVICE_HOST: '10.96.0.7',
    STOCKADE_PORT_4001_TCP_PROTO: 'tcp',
    STOCKADE_HTTP_LISTEN: `127.0.0.1:${portBase + 10 * pod}`,
    STOCKADE_PEER_LISTEN: peerAddress(pod),
    STOCKADE_PEER_ADVERTISE: peerAddress(pod),
    ...fromSecrets,
  };
  const child = spawn(process.execPath, [stockadeProgram, 'run', '--config', path], {
    ...user,
    env,
    cwd: root,
  });
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk: Buffer) => {
      logs += chunk.toString();
    });
  }
  running.set(pod, child);
};

const request = (pod: number, path: string, options: RequestOptions = {}, httpsAgent = agent) =>
  sendRequest(httpsAgent, portBase + 10 * pod, path, options);

const waitForReadyStatus = (pod: number, status: number, httpsAgent = agent) =>
  eventually(`pod ${pod} responds with ${status}`, async () => {
    assert.equal(running.get(pod)?.exitCode, null, logs.slice(-2000));
    assert.ok(!logs.includes('not the one the cluster has'), 'a key was refused');
    const response = await request(pod, '/readyz', {}, httpsAgent).catch(() => undefined);
    return response?.status === status && response;
  });

const execute = async (pod: number, sql: string): Promise<void> => {
  const { status, text } = await request(pod, '/db/execute', { body: JSON.stringify([sql]) });
  assert.ok(status === 200 && !text.includes('"error"'), text);
};

test('a pod that waits for the others serves its state, and three form a cluster', async (t) => {
  t.diagnostic(`pods run as user ${user?.uid ?? process.getuid?.()}`);
  publishSecrets(0);
  startPod(0);
  await eventually('the pod reports why it is waiting', async () =>
    /2 of 3 nodes missing/.test((await waitForReadyStatus(0, 503)).text),
  );
  assert.match((await request(0, '/status')).text, /"waiting":"2 of 3 nodes missing/);
  assert.match((await request(0, '/metrics')).text, /^stockade_node_ready 0$/m);
  assert.equal((await request(0, '/db/query?q=SELECT+1')).status, 503);
  const outsider = new Agent({ ...client, ...pki.issue('/CN=outsider', []) });
  assert.equal((await request(0, '/status', {}, outsider)).status, 401);
  startPod(1);
  startPod(2);
  for (const pod of pods) await waitForReadyStatus(pod, 200);
  await execute(1, 'CREATE TABLE t(a)');
});

test('every key is replaced twice under load, and no request fails', async () => {
  let writes = 0;
  for (const version of [1, 2]) {
    const from = logs.length;
    const pins = publishSecrets(version);
    await eventually('the new keys are in use and on record', async () => {
      await Promise.all(pods.map((pod) => execute(pod, 'INSERT INTO t VALUES(1)')));
      writes += pods.length;
      const reloads = logs.slice(from).match(/"certificate":"https".*reloaded/g) ?? [];
      return reloads.length >= pods.length && pins.every((pin) => logs.includes(pin));
    });
  }
  const { text } = await request(0, '/db/query?q=SELECT+count(*)+FROM+t');
  assert.ok(text.includes(`[[${writes}]]`), text);
  assert.equal(/.*(?:no longer trusted|not the one the cluster has).*/.exec(logs)?.[0], undefined);
  await assert.rejects(request(0, '/readyz', {}, new Agent(client)));
});

test('NODE_EXTRA_CA_CERTS is trusted for neither clients nor peers', async () => {
  const admin = outgoingPki.issue('/CN=admin', ['extendedKeyUsage=clientAuth']);
  await assert.rejects(request(0, '/readyz', {}, new Agent({ ...client, ...admin })));
  const from = logs.length;
  const { cert, key } = outgoingPki.issue('/CN=stockade-9', peerExtensions(9));
  const options = peerDialOptions({ certificate: cert, key, ca: pki.root });
  const socket = connect({ ...options, host: '127.0.0.1', port: portBase + 1 });
  await new Promise((resolve) => socket.on('error', resolve).on('close', resolve).resume());
  await eventually('the chain is refused', async () =>
    /UNABLE_TO_|CERT_SIGNATURE/.test(logs.slice(from)),
  );
});

const leadership = async (pod: number) => {
  const { store } = (await request(pod, '/status')).json as {
    store: { leader: { node_id: string }; raft: { term: number } };
  };
  return { leader: store.leader.node_id, term: store.raft.term };
};

const kill = (pod: number) => killAndWait(running.get(pod) ?? assert.fail(), 'SIGKILL');

const waitForRecordedKeys = (pins: readonly string[]) =>
  eventually('the keys are on record', async () => pins.every((pin) => logs.includes(pin)));

test('pods return with keys that were replaced while they were down', async () => {
  await Promise.all(pods.map(kill));
  const pins = publishSecrets(3);
  execFileSync('chmod', ['-R', 'g+rwX', ...pods.map(volume)]);
  for (const pod of pods) startPod(pod);
  await waitForRecordedKeys(pins);
  for (const pod of pods) await waitForReadyStatus(pod, 200);
  await execute(0, 'INSERT INTO t VALUES(2)');
});

const waitForVoters = (pod: number, count: number) =>
  eventually(`${count} voters`, async () => {
    const { text } = await request(pod, '/status');
    return text.match(/"suffrage":"voter"/g)?.length === count;
  });

test('a follower replaces a pod that lost its volume, without a CA key or an election', async () => {
  const before = await leadership(0);
  const [pod = 0, lost = 0] = pods.filter((one) => `stockade-${one}` !== before.leader);
  await kill(lost);
  renameSync(volume(lost), join(root, 'lost'));
  const body = JSON.stringify({ id: `stockade-${lost}` });
  const headers = { 'content-length': String(body.length) };
  const removal = await request(pod, '/remove', { method: 'DELETE', body, headers });
  assert.equal(removal.status, 200, removal.text);
  await waitForRecordedKeys(publishSecrets(4).toSpliced(lost, 1));

  // A certificate alone does not grant membership.
  startPod(lost);
  await eventually('the pod exits', async () => running.get(lost)?.exitCode === 78);
  const node = await eventually(
    'the admit command is logged',
    async () => /admit --node '(.+)'/.exec(logs)?.[1],
  );
  assert.doesNotMatch((await request(pod, '/nodes')).text, new RegExp(`stockade-${lost}`));

  const admit = (text: string) =>
    stockade(['admit', '--node', text, '--data', join(volume(pod), 'data')]);
  assert.equal((await admit(node.slice(0, -1))).code, 2);
  const admitted = await admit(node);
  assert.equal(admitted.code, 0, admitted.stderr);
  startPod(lost);
  await waitForReadyStatus(lost, 200);
  await waitForVoters(lost, 3);
  await eventually('the pod has the data', async () => {
    const { text } = await request(lost, '/db/query?level=none&q=SELECT+max(a)+FROM+t');
    return text.includes('[[2]]');
  });
  assert.deepEqual(await leadership(pod), before);
});
