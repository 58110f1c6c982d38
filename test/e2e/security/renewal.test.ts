// Renewal in a running cluster: by `stockade renew`, and automatically under load.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { systemEffects } from '#base/io/effects.ts';
import { writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { holderOf } from '#certs-tool/pki/holder.ts';
import { altNamesOf, parseCertificate } from '#certs-tool/pki/parse.ts';
import { backdateMs } from '#security/tls/certificate.ts';
import { dayMs } from '#security/tls/certificate-expiry.ts';
import { eventually } from '#test/e2e/support/cluster.ts';
import { allNodes, RenewalCluster } from '#test/e2e/support/renewal-cluster.ts';
import { pinOf } from '#test/security/tls/test-pki.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { stockadeProgram } from '#test/support/programs.ts';

let cluster: RenewalCluster;

before(async () => {
  cluster = await RenewalCluster.start();
});
after(() => cluster.remove());

const issued = (): string => readFileSync(join(cluster.root, 'authority', 'issued.jsonl'), 'utf8');

test('--hosts changes the hosts that clients can verify, and later renewals keep them', async () => {
  assert.equal((await cluster.servedCertificate(1)).checkHost('new.localhost'), undefined);
  await cluster.expect(0, 'renew', 'n2', '--hosts', 'new.localhost');
  const first = await cluster.servedCertificate(1);
  await cluster.expect(0, 'renew');
  const second = await cluster.servedCertificate(1);
  assert.notEqual(first.serialNumber, second.serialNumber);
  assert.ok(first.checkHost('new.localhost') && second.checkHost('new.localhost'));
  assert.equal((await cluster.servedCertificate(2)).checkHost('new.localhost'), undefined);
});

test('ROLL-06 a command with a wrong clock issues nothing', () => {
  const before = issued();
  const shiftFile = join(cluster.root, 'clock-shift');
  const preload = new URL('../support/shifted-clock.ts', import.meta.url).href;
  for (const args of [['renew'], ['rotate-ca']]) {
    for (const hours of [-1, 1]) {
      writeFileSync(shiftFile, String(hours * 3_600_000));
      const { status, stderr } = spawnSync(
        process.execPath,
        ['--import', preload, stockadeProgram, ...args, '--data', cluster.directory(0)],
        { encoding: 'utf8', env: { CLOCK_SHIFT_FILE: shiftFile } },
      );
      assert.equal(status, 5, stderr);
      assert.match(stderr, /the clock of this machine differs from that of n\d/);
    }
  }
  assert.equal(issued(), before);
});

/**
 * Replaces each certificate with one for the same key that will be due in two seconds. Really
 * waiting would need a lifetime too short for an overloaded machine.
 */
const skipToDue = (lifetimeMs: number): void => {
  const authority = AuthorityDirectory.open(join(cluster.root, 'authority'));
  const leftMs = lifetimeMs / 3 + 2000;
  for (const at of allNodes) {
    for (const file of ['peer.crt', 'https.crt']) {
      const current = parseCertificate(cluster.read(at, file));
      const pem = authority.issue(holderOf(current) ?? assert.fail(), current.publicKey, {
        hosts: altNamesOf(current).hosts,
        days: leftMs / dayMs,
        notBeforeMs: Date.now() + leftMs - lifetimeMs - backdateMs,
      });
      const path = join(cluster.directory(at), 'certs', file);
      writeFileAtomically({ path, content: Buffer.from(pem) }, systemEffects);
    }
  }
};

test('EXP-01 short-lived certificates renew themselves, with no failed request or election', async (t) => {
  // The first renewal replaces the certificates that last a year.
  const [lifetimeSeconds, renewals] = isFullSize ? [60, 6] : [300, 2];
  await cluster.nodes[0]?.stop();
  await cluster.waitUntilReady([1, 2]);
  const keysOf = () =>
    allNodes.flatMap((at) =>
      ['peer.crt', 'https.crt'].map((file) => pinOf(cluster.read(at, file))),
    );
  const seen = keysOf().map((key) => new Set([key]));
  const term = /"term":(\d+)/.exec((await cluster.request(1, '/status')).text)?.[1];
  await using followers = cluster.startLoad([1, 2]);
  cluster.run(0, '--ca.lifetime', `${lifetimeSeconds}s`);
  await cluster.waitUntilReady([0]);
  await using first = cluster.startLoad([0]);
  for (let count = 1; count <= renewals; count++) {
    if (count > 1 && !isFullSize) skipToDue(lifetimeSeconds * 1000);
    await eventually(`renewal ${count} has replaced every key`, async () =>
      keysOf()
        .map((key, at) => seen[at]?.add(key).size ?? 0)
        .every((size) => size > count),
    );
  }
  await eventually('the last keys are on record', async () => {
    const { stdout } = await cluster.expect(0, 'nodes', '--json');
    return allNodes.every((at) => stdout.includes(pinOf(cluster.read(at, 'peer.crt'))));
  });
  const results = [await first.stop(), await followers.stop()];
  t.diagnostic(`${renewals} renewals, ${results.map(({ writes }) => writes).join(' + ')} writes`);
  assert.deepEqual(
    results.flatMap(({ failures }) => failures),
    [],
  );
  assert.equal(await cluster.term(), Number(term));
  const { validFromDate, validToDate } = await cluster.servedCertificate(2);
  assert.equal((validToDate.getTime() - validFromDate.getTime()) / 1000, 300 + lifetimeSeconds);

  // The next test counts certificates, so nothing may be due meanwhile.
  await cluster.nodes[0]?.stop();
  cluster.run(0, '--ca.directory', '');
  await cluster.waitUntilReady();
  await cluster.expect(0, 'renew');
});

test('ROLL-04 a denied node, a removed node and a thief of its old key get nothing', async () => {
  const stolen = join(cluster.root, 'stolen');
  cpSync(join(cluster.directory(2), 'certs'), stolen, { recursive: true });
  await cluster.expect(0, 'renew', 'n3');
  const before = issued();
  await cluster.expect(0, 'deny', 'n3');
  assert.match((await cluster.expect(4, 'renew', 'n3')).stderr, /n3: it is denied/);
  await cluster.expect(0, 'remove', 'n3');
  await cluster.expect(0, 'deny', '--lift', 'n3');
  await cluster.nodes[2]?.stop();
  const keys = [
    '--peer.certificate',
    join(stolen, 'peer.crt'),
    '--peer.key',
    join(stolen, 'peer.key'),
  ];
  await cluster.run(2, ...keys).waitForOutput(/TLS self-test passed/);
  assert.match((await cluster.expect(4, 'renew', 'n3')).stderr, /n3: it is not a member/);
  assert.equal(issued(), before);
  assert.doesNotMatch((await cluster.expect(0, 'renew')).stdout, /n3/);
});
