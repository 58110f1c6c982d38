// Which voters a joining node trusts, when certificates of voters are denied.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { copyFileSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { exchangeOverTls } from '#cluster/bootstrap/introduction-exchange.ts';
import { seedsFileName } from '#config/data-directory/identity-file.ts';
import { readDirectoryIdentity, readMemberList } from '#config/data-directory/node-files.ts';
import { prepareEmptyCluster, runThree, startAdmit, startJoin } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';
import { certsProgram } from '#test/support/programs.ts';

test('a joining node trusts a voter with a newer certificate, but no stopped one whose serial is denied', async (t) => {
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  await runThree(cluster);
  const [n1, n2, n3, n4] = [cluster.node(0), cluster.node(1), cluster.node(2), cluster.node(3)];
  const deny = (...args: readonly string[]) =>
    eventually('the denial is accepted', async () => {
      const { code } = await cluster.command(['deny', ...args, '--data', n2.directory]).finish();
      return code === 0;
    });

  const [current, old] = [n1.pathOf('certs/peer.crt'), n1.pathOf('old.crt')];
  await n1.stop();
  copyFileSync(current, old);
  const renew = ['renew', '--reuse-key', current, '--authority', n1.pathOf('authority')];
  execFileSync(process.execPath, [certsProgram, ...renew], { stdio: 'pipe' });
  await n1.serve();
  await deny('--certificate', old);
  await n3.stop();
  await deny(
    '--serial',
    new X509Certificate(readFileSync(n3.pathOf('certs/peer.crt'))).serialNumber,
  );

  const { tokens } = await startAdmit(cluster, 0, ['n4']);
  await startJoin(n4, tokens[0] ?? '', ['--no-start']).expectExit();
  const seeds = readMemberList(n4.data, seedsFileName, systemFiles)?.map(({ name }) => name);
  assert.deepEqual(seeds, ['n1', 'n2', 'n4']);

  // A node that the member refuses gets the list too, or it would believe a denied one.
  const read = (name: string) => readFileSync(n4.pathOf(`certs/${name}`), 'utf8');
  const exchange = exchangeOverTls({
    cluster: readDirectoryIdentity(n4.data, systemFiles).cluster,
    material: () => ({
      certificate: read('peer.crt'),
      key: read('peer.key'),
      ca: read('peer-ca.crt'),
    }),
  });
  const response = await exchange(
    { host: '127.0.0.1', port: Number(n2.peerAddress.split(':').at(-1)) },
    {
      storeId: 'f'.repeat(32),
      peerAddress: n4.peerAddress,
      apiUrl: 'https://localhost:4001',
      run: 'with an empty disk',
      stage: 'forming',
      expect: 3,
      seen: [],
      obstacle: '',
      commitment: '',
      proposal: '',
      commitRequest: '',
      nonMemberReason: '',
    },
  );
  if (typeof response === 'string') assert.fail(response);
  const { nonMemberReason, seen } = response.introduction;
  assert.notEqual(nonMemberReason, '');
  const others = seen.map(({ name }) => name).filter((name) => name !== 'n4');
  assert.deepEqual(others, ['n1', 'n2']);
});
