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
import type { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { pinOf } from '#test/security/tls/test-pki.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import {
  allNodes,
  expectExit,
  readCertsFile,
  servedCertificate,
  startLoad,
  startRenewalCluster,
  waitUntilServing,
} from './renewal-support.ts';

let cluster: Cluster;

before(async () => {
  cluster = await startRenewalCluster();
});
after(() => cluster.remove());

const issued = (): string =>
  readFileSync(join(cluster.directory, 'authority', 'issued.jsonl'), 'utf8');

test('--hosts changes the hosts that clients can verify, and later renewals keep them', async () => {
  assert.equal((await servedCertificate(cluster.node(1))).checkHost('new.localhost'), undefined);
  await expectExit(cluster, 0, 'renew', 'n2', '--hosts', 'new.localhost');
  const first = await servedCertificate(cluster.node(1));
  await expectExit(cluster, 0, 'renew');
  const second = await servedCertificate(cluster.node(1));
  assert.notEqual(first.serialNumber, second.serialNumber);
  assert.ok(first.checkHost('new.localhost') && second.checkHost('new.localhost'));
  assert.equal((await servedCertificate(cluster.node(2))).checkHost('new.localhost'), undefined);
});

test('ROLL-06 a command with a wrong clock issues nothing', () => {
  const before = issued();
  const shiftFile = join(cluster.directory, 'clock-shift');
  const preload = new URL('../support/shifted-clock.ts', import.meta.url).href;
  for (const args of [['renew'], ['rotate-ca']]) {
    for (const hours of [-1, 1]) {
      writeFileSync(shiftFile, String(hours * 3_600_000));
      const { status, stderr } = spawnSync(
        process.execPath,
        ['--import', preload, stockadeProgram, ...args, '--data', cluster.node(0).directory],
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
  const authority = AuthorityDirectory.open(join(cluster.directory, 'authority'));
  const leftMs = lifetimeMs / 3 + 2000;
  for (const at of allNodes) {
    for (const file of ['peer.crt', 'https.crt']) {
      const current = parseCertificate(readCertsFile(cluster, at, file));
      const pem = authority.issue(holderOf(current) ?? assert.fail(), current.publicKey, {
        hosts: altNamesOf(current).hosts,
        days: leftMs / dayMs,
        notBeforeMs: Date.now() + leftMs - lifetimeMs - backdateMs,
      });
      const path = cluster.node(at).pathOf('certs', file);
      writeFileAtomically({ path, content: Buffer.from(pem) }, systemEffects);
    }
  }
};

test('EXP-01 short-lived certificates renew themselves, with no failed request or election', async (t) => {
  // The first renewal replaces the certificates that last a year.
  const [lifetimeSeconds, renewals] = isFullSize ? [60, 6] : [300, 2];
  await cluster.node(0).stop('SIGTERM');
  await waitUntilServing(cluster, [1, 2]);
  const keysOf = () =>
    allNodes.flatMap((at) =>
      ['peer.crt', 'https.crt'].map((file) => pinOf(readCertsFile(cluster, at, file))),
    );
  const seen = keysOf().map((key) => new Set([key]));
  const term = /"term":(\d+)/.exec((await cluster.request(1, '/status')).text)?.[1];
  await using followers = startLoad(cluster, [1, 2]);
  cluster.node(0).start('--ca.lifetime', `${lifetimeSeconds}s`);
  await waitUntilServing(cluster, [0]);
  await using first = startLoad(cluster, [0]);
  for (let count = 1; count <= renewals; count++) {
    if (count > 1 && !isFullSize) skipToDue(lifetimeSeconds * 1000);
    await eventually(`renewal ${count} has replaced every key`, async () =>
      keysOf()
        .map((key, at) => seen[at]?.add(key).size ?? 0)
        .every((size) => size > count),
    );
  }
  await eventually('the last keys are on record', async () => {
    const { stdout } = await expectExit(cluster, 0, 'nodes', '--json');
    return allNodes.every((at) => stdout.includes(pinOf(readCertsFile(cluster, at, 'peer.crt'))));
  });
  const results = [await first.stop(), await followers.stop()];
  t.diagnostic(`${renewals} renewals, ${results.map(({ writes }) => writes).join(' + ')} writes`);
  assert.deepEqual(
    results.flatMap(({ failures }) => failures),
    [],
  );
  assert.equal((await cluster.status(0)).store.raft.term, Number(term));
  const { validFromDate, validToDate } = await servedCertificate(cluster.node(2));
  assert.equal((validToDate.getTime() - validFromDate.getTime()) / 1000, 300 + lifetimeSeconds);

  // The next test counts certificates, so nothing may be due meanwhile.
  await cluster.node(0).stop('SIGTERM');
  cluster.node(0).start('--ca.directory', '');
  await waitUntilServing(cluster);
  await expectExit(cluster, 0, 'renew');
});

test('ROLL-04 a denied node, a removed node and a thief of its old key get nothing', async () => {
  const stolen = join(cluster.directory, 'stolen');
  cpSync(cluster.node(2).pathOf('certs'), stolen, { recursive: true });
  await expectExit(cluster, 0, 'renew', 'n3');
  const before = issued();
  await expectExit(cluster, 0, 'deny', 'n3');
  assert.match((await expectExit(cluster, 4, 'renew', 'n3')).stderr, /n3: it is denied/);
  await expectExit(cluster, 0, 'remove', 'n3');
  await expectExit(cluster, 0, 'deny', '--lift', 'n3');
  await cluster.node(2).stop('SIGTERM');
  const keys = [
    '--peer.certificate',
    join(stolen, 'peer.crt'),
    '--peer.key',
    join(stolen, 'peer.key'),
  ];
  await cluster
    .node(2)
    .start(...keys)
    .waitForOutput(/TLS self-test passed/);
  assert.match((await expectExit(cluster, 4, 'renew', 'n3')).stderr, /n3: it is not a member/);
  assert.equal(issued(), before);
  assert.doesNotMatch((await expectExit(cluster, 0, 'renew')).stdout, /n3/);
});
