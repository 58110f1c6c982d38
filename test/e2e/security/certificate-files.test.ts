// A script replaces the certificate files of running nodes, and gets it wrong in each usual way.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { test } from 'node:test';
import type { NodeStatus } from '#test/harness/cluster.ts';
import { sendRequest } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';
import { cluster as otherCluster } from '#test/security/tls/hostile-certificates.ts';
import { createAuthority } from '#test/security/tls/test-pki.ts';
import {
  allNodes,
  readCertsFile,
  servedCertificate,
  startLoad,
  startRenewalCluster,
  waitUntilServing,
} from './renewal-support.ts';

/** A file, what it holds and what follows that: the CA of a leaf, or a second CA. */
interface Target {
  readonly file: string;
  readonly first: string;
  readonly second: string;
}

const forms = {
  'cut off': ({ first, second }: Target) => first + second.slice(0, 300),
  empty: () => '',
  DER: ({ first }: Target) => new X509Certificate(first).raw,
  'in the wrong order': ({ first, second }: Target) => second + first,
  joined: ({ first, second }: Target) => first.trimEnd() + second.trimEnd(),
};

const nextCa = createAuthority({ kind: 'client', cluster: otherCluster }).certificate;

test('TLS-26 no faulty file fails a request, and an alarm names each that was not taken', async (t) => {
  const cluster = await startRenewalCluster();
  t.after(() => cluster.remove());
  const clientCa = readCertsFile(cluster, 0, 'client-ca.crt');
  // The harness would read the CA from the files that this test damages.
  const user = { name: 'admin', password: cluster.password };
  cluster.request = (at, path, options) =>
    sendRequest(new Agent({ ca: clientCa }), cluster.node(at).port, path, { user, ...options });
  const targetsOf = (at: number, files: Readonly<Record<string, string>>): readonly Target[] =>
    Object.entries(files).map(([file, second]) => ({
      file: cluster.node(at).pathOf('certs', file),
      first: readCertsFile(cluster, at, file),
      second,
    }));
  const peerCa = readCertsFile(cluster, 0, 'peer-ca.crt');
  const leaves = allNodes.map((at) => targetsOf(at, { 'https.crt': clientCa, 'peer.crt': peerCa }));
  const cas = allNodes.map((at) =>
    targetsOf(at, { 'client-ca.crt': nextCa, 'peer-ca.crt': nextCa }),
  );

  const replace = (file: string, content: string | Buffer): void => {
    writeFileSync(`${file}.new`, content);
    renameSync(`${file}.new`, file);
  };
  /** Has the node read its files, and waits until it has raised or cleared the alarm. */
  const alarmAfterReload = (at: number, isExpected: (message: string) => boolean) => {
    process.kill(cluster.node(at).pid, 'SIGHUP');
    return eventually(`the alarm of n${at + 1} follows its files`, async () => {
      const { alarms }: NodeStatus = await cluster.status(at);
      return isExpected(alarms.find(({ name }) => name === 'certificate_refused')?.message ?? '');
    });
  };

  await using load = startLoad(cluster);
  const { term } = await cluster.waitForLeader();
  for (const group of [leaves, cas]) {
    for (const [name, form] of Object.entries(forms)) {
      const isTaken = name === 'joined' || (name === 'in the wrong order' && group === cas);
      const damageAndRepair = async (targets: readonly Target[], at: number): Promise<void> => {
        const { process: node } = cluster.node(at);
        const countReloads = () => node.stderr.split('reloaded the changed certificate').length;
        const reloads = countReloads();
        for (const target of targets) replace(target.file, form(target));
        await alarmAfterReload(at, (message) =>
          isTaken
            ? message === '' && countReloads() >= reloads + targets.length
            : targets.every(({ file }) => message.includes(file)),
        );
        await waitUntilServing(cluster, [at]);
        if (name === 'joined') return;
        for (const { file, first } of targets) replace(file, first);
        await alarmAfterReload(at, (message) => message === '');
      };
      await Promise.all(group.map(damageAndRepair));
    }
  }
  assert.deepEqual((await load.stop()).failures, []);
  assert.equal((await cluster.waitForLeader()).term, term);

  // All four files are joined now, which neither `check` nor a start minds.
  const node = cluster.node(2);
  const check = () => cluster.command(['check', '--node-only', '--config', node.config]);
  await check().expectExit(0);
  await node.restart();
  await waitUntilServing(cluster, [2]);
  const path = node.pathOf('certs', 'https.crt');
  const { first } = leaves[2]?.[0] ?? assert.fail();
  assert.equal((await servedCertificate(node)).toString(), first);
  assert.match(readFileSync(path, 'utf8'), /-----END CERTIFICATE----------BEGIN/);
  for (const [content, fault] of [
    [first + nextCa, /^WRONG +HTTPS certificate +the chain of .*https.crt is broken/m],
    [clientCa + first, /^WRONG +HTTPS certificate +the chain .* is in the wrong order/m],
  ] as const) {
    replace(path, content);
    const run = check();
    await run.expectExit(78);
    assert.match(run.stdout, fault);
  }
});
