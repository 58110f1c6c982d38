// All data directories are lost, and the operator has kept the CA and the users.
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { join } from 'node:path';
import { test } from 'node:test';
import { readDenials } from '#backup/lineage/denials.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { openDirectoryStore } from '#backup/store/directory-store.ts';
import { userNameFrom } from '#base/identity/names.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { peerCertificateIdentity } from '#security/tls/material.ts';
import { initFirst, prepareEmptyCluster } from '#test/harness/join.ts';
import { sendRequest } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';
import { createAuthority, issueUser } from '#test/security/tls/test-pki.ts';

process.umask(0o077);

test('a new cluster refuses the certificates that its predecessor denied', async (t) => {
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  const node = await initFirst(cluster);
  const read = (path: string): string => readFileSync(node.pathOf(path), 'utf8');
  const users = ['lost', 'found'];
  const entries = users.map((username) => ({ username, password: null, perms: ['query'] }));
  writeFileSync(
    node.pathOf('auth.json'),
    JSON.stringify([...JSON.parse(read('auth.json')), ...entries]),
  );
  const { cluster: id } = peerCertificateIdentity(read('certs/peer.crt'));
  const now = new Date(Date.now() - 3_600_000);
  const authority = createAuthority({ cluster: id, kind: 'client', generation: 2, now });
  const ca = read('certs/client-ca.crt') + authority.certificate;
  writeFileSync(node.pathOf('certs/client-ca.crt'), ca);
  const agentOf = (name: string, from = now): Agent => {
    const request = { authority, cluster: id, name: userNameFrom(name), now: from };
    const { certificate: cert, key } = issueUser(request);
    return new Agent({ ca, cert, key });
  };
  const statusOf = async (agent: Agent) =>
    (await sendRequest(agent, node.port, '/db/query?q=SELECT+1', { host: node.host })).status;
  const agents = users.map((name) => agentOf(name));
  const statuses = () => Promise.all(agents.map(statusOf));

  const [path, file, empty] = ['store', 'store.json', 'empty'].map((name) =>
    join(cluster.directory, name),
  ) as [string, string, string];
  mkdirSync(path);
  writeFileSync(join(path, 'stockade-store'), '');
  writeFileSync(file, JSON.stringify({ type: 'directory', path }));
  const store = openDirectoryStore(path, systemFiles);
  cpSync(node.directory, empty, { recursive: true });
  const startEmpty = async (...settings: readonly string[]) => {
    await node.kill();
    rmSync(node.directory, { recursive: true });
    cpSync(empty, node.directory, { recursive: true });
    return node.serve(...settings);
  };
  const deny = (...args: readonly string[]) =>
    cluster.command(['deny', ...args, '--data', node.directory]).expectExit();
  const rebuilding = [
    `--backup.auto.store=${file}`,
    '--backup.auto.interval=1h',
    '--backup.auto.rebuild=true',
  ];

  await node.serve(...rebuilding);
  const [backup = assert.fail()] = (await readCatalog(store)).backups;
  assert.deepEqual(await statuses(), [200, 200]);
  for (const name of users.toReversed()) await deny('--user', name);
  await deny('--lift', '--user', 'found');
  await eventually('the store has the lift', async () => {
    // The leader may delete a list that has just been listed.
    const denied = await readDenials(store, backup.cluster, []).catch(() => undefined);
    return denied?.map(({ name }) => name).join() === 'user:lost';
  });

  await startEmpty(...rebuilding);
  assert.deepEqual(await statuses(), [401, 200]);
  assert.equal(await statusOf(agentOf('lost', new Date(Date.now() + 1000))), 200);

  // This backup is older than the denial, and of the first cluster.
  const restoring = [`--restore.auto.store=${file}`, `--restore.auto.name=${backup.name}`];
  await startEmpty(...restoring);
  assert.deepEqual(await statuses(), [401, 200]);

  for (const name of readdirSync(path)) if (name.includes('-denials-')) rmSync(join(path, name));
  const running = await startEmpty(...restoring);
  await running.waitForOutput(/"level":40.*without a deny list/);
  assert.deepEqual(await statuses(), [200, 200]);
});
