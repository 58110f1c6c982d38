// Both sides of renewal and rotation on real files, with direct calls in place of the network.

import assert from 'node:assert/strict';
import { createPrivateKey, createPublicKey, sign, X509Certificate } from 'node:crypto';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { blockingFiles } from '#base/configured-files/file-group.ts';
import { nodeNameFrom, userNameFrom } from '#base/identity/names.ts';
import { systemEffects } from '#base/io/effects.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { ClusterRenewal, throwIfAny } from '#certs-tool/ca/cluster-renewal.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { type RotationOptions, rotateAuthorities } from '#certs-tool/ca/rotation.ts';
import { readNodeConfig } from '#cli/node-config.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { finishInstallation, OwnCertificates } from '#cluster/renewal/own-certificates.ts';
import {
  type Change,
  dueCertificates,
  type Order,
  orderBytes,
  type RenewalService,
  type Report,
} from '#cluster/renewal/renewal-messages.ts';
import { readDirectoryIdentity } from '#config/data-directory/node-files.ts';
import { openHttpsMaterial, openPeerMaterial } from '#config/data-directory/tls-material.ts';
import { isStillTrusted, keyPinOf } from '#security/tls/certificate.ts';
import { dayMs } from '#security/tls/certificate-expiry.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { opensslPki } from '#test/security/tls/openssl-pki.ts';
import { createAuthority } from '#test/security/tls/test-pki.ts';

const lifetimeMs = 365 * dayMs;
const log = createLogger('error', 'json', { node: 'n1', part: 'node' });

const setUp = (t: TestContext, count = 2) => {
  const root = join(temporaryDirectory(t), 'cluster');
  prepareDirectory({
    root,
    count,
    portBase: 4001,
    hashCost: 10,
    ...systemEffects,
    progress: () => {},
  });
  const authority = AuthorityDirectory.open(join(root, 'authority'));
  const names = ['n1', 'n2', 'n3'].slice(0, count);
  const nodes = names.map((name) => {
    const config = readNodeConfig(join(root, name, 'node.yaml'));
    const identity = readDirectoryIdentity(config.node.data, systemFiles);
    const read = (file: string): string => readFileSync(join(root, name, 'certs', file), 'utf8');
    return {
      name,
      config,
      read,
      own: new OwnCertificates(config, identity, { ...systemEffects, files: blockingFiles }, log),
      leaf: (file: string) => new X509Certificate(read(`${file}.crt`)),
      /** Throws unless the node could start with its files. */
      load: () => [
        openPeerMaterial(config.peer, identity, systemEffects),
        openHttpsMaterial(config.http, systemEffects),
      ],
    };
  });
  const node = (name: string) => nodes.find((one) => one.name === name) ?? assert.fail(name);
  const down = new Set<string>();
  /** The read replicas, each with what it changes in its reports. */
  const replicas = new Map<string, Partial<Report>>();
  const sent: Order[] = [];
  const service: RenewalService = {
    surveyCertificates: async () => ({
      cluster: authority.cluster,
      lifetimeMs,
      hasQuorum: true,
      reports: nodes
        .filter(({ name }) => !down.has(name))
        .map(({ name, own }) => [name, { ...own.report([]), ...replicas.get(name) }]),
      replicas: [...replicas.keys()],
      keyPins: nodes.map(({ name, leaf }) => [name, keyPinOf(leaf('peer'))]),
      missing: [...down].map((name) => [name, 'it is down']),
    }),
    orderCertificates: async ({ name, order }) => {
      sent.push(order);
      await node(name).own.install(order);
      return node(name).own.report([]);
    },
  };
  const renewal = new ClusterRenewal(authority, service, () => {});
  return {
    root,
    authority,
    nodes,
    node,
    down,
    replicas,
    sent,
    service,
    renewal,
    renew: async () => throwIfAny(await renewal.renew(await renewal.survey(), {})),
    rotate: (options: Partial<RotationOptions> = {}) =>
      rotateAuthorities(authority, renewal, {
        kinds: ['peer', 'client'],
        areClientsReady: true,
        waitMs: 0,
        force: false,
        progress: () => {},
        ...options,
      }),
    /** Sends n2 a change with the signature of any key. */
    order: (change: Change, key: string): Promise<void> => {
      const { own } = node('n2');
      const signature = sign('sha256', orderBytes('n2', own.report([]).nextKeys, change), key);
      return own.install({ change, signature: signature.toString('base64') });
    },
    assertAllConnect: (): void => {
      for (const one of nodes) {
        one.load();
        for (const other of nodes) {
          assert.ok(isStillTrusted([other.leaf('peer')], one.read('peer-ca.crt')));
          assert.ok(isStillTrusted([other.leaf('https')], one.read('client-ca.crt')));
        }
      }
    },
  };
};

const denied = { code: 'unauthenticated' };

test('a certificate is due after two thirds of its lifetime, not counting the backdating', (t) => {
  const report = setUp(t).node('n1').own.report([]);
  const issuedMs = new X509Certificate(report.certificates.peer).validToDate.getTime() - lifetimeMs;
  const dueAt = (ms: number, lifetime = lifetimeMs) =>
    dueCertificates({ ...report, wallMs: issuedMs + ms }, lifetime).includes('peer');
  const twoThirdsMs = (2 * lifetimeMs) / 3;
  assert.deepEqual([dueAt(0), dueAt(twoThirdsMs - 1000), dueAt(twoThirdsMs)], [false, false, true]);
  assert.ok(dueAt(0, 30 * dayMs), 'a shorter lifetime applies at once');
  assert.ok(dueAt(-dayMs), 'a certificate from the future is replaced');
});

test("ROLL-04 a member that reports another's certificates gets its own name and hosts", async (t) => {
  const { authority, renewal, node } = setUp(t);
  const hosts = ['victim.localhost'];
  const victim = authority.issueWithKey(
    { kind: 'https', name: 'victim.localhost' },
    { hosts, node: 'n1' },
  );
  const before = [node('n2').leaf('peer'), node('n2').leaf('https')];
  const survey = await renewal.survey();
  const certificates = { peer: node('n1').read('peer.crt'), https: victim.certificate };
  const reports = [['n2', { ...node('n2').own.report([]), certificates }]] as const;
  throwIfAny(await renewal.renew({ ...survey, reports }, {}));
  for (const [at, after] of [node('n2').leaf('peer'), node('n2').leaf('https')].entries()) {
    assert.equal(after.subjectAltName, before[at]?.subjectAltName);
    assert.notEqual(keyPinOf(after), keyPinOf(before[at] ?? after));
  }
});

test("ROLL-04 an old copy of the CA keeps a member's newer hosts, and gives them to no other", async (t) => {
  const { authority, renewal, renew, node, replicas } = setUp(t);
  const inventory = join(authority.path, 'issued.jsonl');
  const outdated = readFileSync(inventory, 'utf8');
  const moved = { names: ['n1'], hosts: ['moved.localhost'] };
  throwIfAny(await renewal.renew(await renewal.survey(), moved));
  for (const records of [outdated, '']) {
    writeFileSync(inventory, records);
    await renew();
    assert.equal(node('n1').leaf('https').subjectAltName, 'DNS:moved.localhost');
  }
  for (const leaf of ['peer', 'https']) {
    writeFileSync(inventory, '');
    const { certificates } = node('n2').own.report([]);
    replicas.set('n2', {
      certificates: { ...certificates, [leaf]: node('n1').read(`${leaf}.crt`) },
    });
    await assert.rejects(renew(), new RegExp(`n2: the CA has no record of its ${leaf} cert`));
  }
});

test('ROLL-04 an order is valid once, and only for the node that it was made for', async (t) => {
  const { renew, sent, node } = setUp(t);
  await renew();
  for (const order of sent) await assert.rejects(() => node('n2').own.install(order), denied);
  assert.equal(sent.length, 2);
});

test("ROLL-05 neither a member's key nor the other CA can install a CA or a certificate", async (t) => {
  const { authority, node, order } = setUp(t);
  const forged = createAuthority({ kind: 'peer', cluster: authority.cluster, generation: 2 });
  const trust = { kind: 'peer', bundle: forged.certificate + authority.trust('peer') } as const;
  for (const key of [node('n1').read('peer.key'), forged.key, authority.key('client')]) {
    await assert.rejects(() => order({ trust }, key), denied);
  }
  const https = { certificates: { https: node('n1').read('https.crt') } };
  await assert.rejects(() => order(https, node('n1').read('peer.key')), denied);
  await order({ trust }, authority.key('peer'));
  assert.equal(node('n2').read('peer-ca.crt'), trust.bundle);
});

test('a node refuses a signed order that would leave it with unusable files', async (t) => {
  const { authority, node, order, assertAllConnect } = setUp(t);
  const issue = (name: string, notBeforeMs?: number): Change => {
    const key = createPublicKey(node('n2').own.report([]).nextKeys.peer);
    const holder = { kind: 'node', name: nodeNameFrom(name) } as const;
    return { certificates: { peer: authority.issue(holder, key, { hosts: ['a'], notBeforeMs }) } };
  };
  const bundle = createAuthority({ kind: 'peer', cluster: authority.cluster }).certificate;
  for (const [change, message] of [
    [() => issue('n1'), /identifies node n1/],
    [() => issue('n2', Date.now() + dayMs), /is not valid before/],
    [() => ({ trust: { kind: 'peer', bundle } }) as const, /does not chain/],
  ] as const) {
    await assert.rejects(() => order(change(), authority.key('peer')), message);
  }
  assertAllConnect();
});

test('a revoked node gets nothing, and the others are still renewed', async (t) => {
  const { authority, renew, sent } = setUp(t);
  const record =
    authority.issued.read().find(({ holder }) => holder === 'node:n1') ?? assert.fail();
  authority.revoked.append({ ...record, revokedAt: new Date().toISOString(), reason: '' });
  await assert.rejects(renew(), /^CodedError: n1: its certificate is revoked$/);
  assert.equal(sent.length, 1);
});

test('a certificate and a client CA of another PKI survive a renewal and a rotation', async (t) => {
  const { root, node, renew, rotate } = setUp(t);
  const pki = opensslPki(temporaryDirectory(t));
  const { cert, key } = pki.issue('/CN=n2', ['subjectAltName=DNS:n2.example']);
  const { http } = node('n2').config;
  writeFileSync(http.certificate, cert);
  writeFileSync(http.key, key);
  writeFileSync(join(root, 'n2/certs/client-ca.crt'), pki.root, { flag: 'a' });
  await renew();
  await rotate();
  assert.deepEqual([node('n2').read('https.crt'), node('n2').read('https.key')], [cert, key]);
  assert.equal(node('n2').read('client-ca.crt'), node('n1').read('client-ca.crt') + pki.root);
});

test('a crash between renaming the key and the certificate is repaired at the next start', async (t) => {
  const { node, renew, assertAllConnect } = setUp(t);
  const { config, read, load } = node('n2');
  const old = read('peer.crt');
  await renew();
  renameSync(config.peer.certificate, `${config.peer.certificate}.new`);
  writeFileSync(config.peer.certificate, old);
  assert.throws(load, /the key does not belong/);
  finishInstallation(config, systemFiles);
  assertAllConnect();
  // A pending certificate for another key is not installed.
  writeFileSync(`${config.peer.certificate}.new`, old);
  finishInstallation(config, systemFiles);
  assertAllConnect();
});

test('ROLL-02 a rotation that stops before or after any order is harmless, and continues', async (t) => {
  const { authority, service, node, rotate, sent, assertAllConnect } = setUp(t);
  const deliver = service.orderCertificates.bind(service);
  let losesReply = true;
  service.orderCertificates = async (request) => {
    losesReply = !losesReply;
    if (losesReply) await deliver(request);
    throw new Error('killed');
  };
  let runs = 1;
  while (
    await rotate().then(
      () => false,
      () => true,
    )
  ) {
    assertAllConnect();
    assert.ok(runs++ < 50);
  }
  // Two CAs, three stages, two nodes.
  assert.equal(sent.length, 12);
  for (const kind of ['peer', 'client'] as const) {
    assert.deepEqual(authority.state(kind).trusted, [2]);
    assert.equal(node('n2').read(`${kind}-ca.crt`), authority.certificate(kind, 2));
  }
});

test('ROLL-03 a rotation does not pass a member that is down, unless it is forced', async (t) => {
  const { authority, down, node, renew, rotate, assertAllConnect } = setUp(t, 3);
  down.add('n3');
  await assert.rejects(rotate({ kinds: ['client'] }), /not finished: n3: it is down/);
  assert.equal(authority.state('client').issuing, 1);
  await rotate({ force: true });
  assert.equal(node('n3').read('client-ca.crt'), authority.certificate('client', 1));
  // The peer CA is unchanged, so the member can still be reached.
  down.clear();
  await renew();
  assert.equal(node('n3').read('client-ca.crt'), authority.certificate('client', 2));
  assertAllConnect();
});

test('the client CA waits for the clients, and then for the certificates of users', async (t) => {
  const { root, authority, node, renew, rotate } = setUp(t);
  const issueUser = () =>
    authority.issueWithKey({ kind: 'user', name: userNameFrom('ada') }, { hosts: [] });
  issueUser();
  await assert.rejects(rotate({ areClientsReady: false }), /waits for the clients/);
  await renew();
  assert.equal(authority.issuerOf('client', node('n2').leaf('https')), 1);
  await assert.rejects(rotate(), /still valid: user:ada$/);
  issueUser();
  await rotate();
  const admin = new X509Certificate(readFileSync(join(root, 'admin.crt')));
  assert.ok(isStillTrusted([admin], node('n2').read('client-ca.crt')));
  assert.equal(authority.state('peer').latest, 2, 'continuing does not start another rotation');
});

const falseReports: Readonly<Record<string, Partial<Report>>> = {
  CAs: { trust: { peer: 'none', client: 'none' } },
  clock: { wallMs: 0 },
  connections: { linkIssuers: ['00'] },
  keys: { nextKeys: { peer: '', https: '' } },
};

for (const [what, falseReport] of Object.entries(falseReports)) {
  test(`ROLL-08 a read replica's false report of its ${what} stops no voter's renewal or forced rotation`, async (t) => {
    const { authority, node, renewal, replicas, rotate } = setUp(t);
    replicas.set('n2', falseReport);
    const before = node('n1').leaf('peer').serialNumber;
    const failures = await renewal.renew(await renewal.survey(), {});
    assert.equal(failures.get('n1'), undefined);
    assert.notEqual(node('n1').leaf('peer').serialNumber, before);

    const lines: string[] = [];
    await rotate({ kinds: ['peer'], force: true, progress: (line) => lines.push(line) });
    assert.equal(node('n1').read('peer-ca.crt'), authority.certificate('peer', 2));
    assert.equal(/n2 is skipped/.test(lines.join()), what !== 'clock');
  });
}

test('ROLL-03 a rotation that is not forced locks out no read replica', async (t) => {
  const { authority, replicas, rotate } = setUp(t);
  replicas.set('n2', { linkIssuers: ['00'] });
  await assert.rejects(rotate({ kinds: ['peer'] }), /not finished: n2: it has connections/);
  assert.deepEqual(authority.state('peer').trusted, [1, 2]);
});

test("a forced rotation keeps the administrator's certificate valid, but not its key, which may be denied", async (t) => {
  const { root, node, rotate } = setUp(t, 1);
  const readKey = () => createPrivateKey(readFileSync(join(root, 'admin.key')));
  const oldKey = readKey();
  await rotate({ force: true });
  const admin = new X509Certificate(readFileSync(join(root, 'admin.crt')));
  assert.deepEqual(
    [admin.checkPrivateKey(oldKey), admin.checkPrivateKey(readKey())],
    [false, true],
  );
  assert.ok(isStillTrusted([admin], node('n1').read('client-ca.crt')));
});
