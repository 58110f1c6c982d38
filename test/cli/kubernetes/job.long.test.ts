// What the chart's jobs do with Secrets. `npm run test:kubernetes` runs them against the real API.
import assert from 'node:assert/strict';
import { hash, X509Certificate } from 'node:crypto';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { issueCertificates } from '#cli/kubernetes/job/certificates.ts';
import { refuseDroppedMembers } from '#cli/kubernetes/job/dropped-members.ts';
import type { Secrets, SecretTexts } from '#cli/kubernetes/job/kubernetes-api.ts';
import { renewTokens, type UserTokens } from '#cli/kubernetes/job/tokens.ts';
import { updateUsers } from '#cli/kubernetes/job/users.ts';
import type { Release } from '#cli/kubernetes/release.ts';
import { parseUsers } from '#cli/users/auth-file-edit.ts';
import { dayMs } from '#security/tls/certificate-expiry.ts';
import { temporaryDirectory } from '#test/certs-tool/fixture.ts';

const release: Release = {
  name: 'db',
  namespace: 'shop',
  clusterDomain: 'cluster.local',
  voters: 1,
  readReplicas: 0,
  certificates: { supplied: false, lifetime: '90d', hosts: [] },
  users: { app: { perms: ['query'] } },
  tokenLifetime: '366d',
  settings: {},
  backups: {},
};

class MemorySecrets extends Map<string, SecretTexts> implements Secrets {
  async read(name: string) {
    return this.get(name);
  }

  async write(name: string, texts: SecretTexts) {
    this.set(name, { ...this.get(name), ...texts });
  }

  text(name: string, key: string): string {
    return this.get(name)?.[key] ?? assert.fail(`${name} lacks ${key}`);
  }
}

const issue = (t: TestContext, secrets: Secrets, change: Partial<Release> = {}) =>
  issueCertificates({ ...release, ...change }, secrets, join(temporaryDirectory(t), 'authority'));

test('certificates are renewed when due, also after they have expired, and the CAs stay', async (t) => {
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() });
  const secrets = new MemorySecrets();
  await issue(t, secrets);
  const first = new MemorySecrets(secrets);
  t.mock.timers.tick(29 * dayMs);
  await issue(t, secrets);
  assert.deepEqual(secrets, first);
  for (const days of [2, 200]) {
    t.mock.timers.tick(days * dayMs);
    await issue(t, secrets);
    for (const name of ['db-https', 'db-0-peer']) {
      const certificate = new X509Certificate(secrets.text(name, 'tls.crt'));
      assert.ok(certificate.validToDate.getTime() > Date.now() + 89 * dayMs);
      assert.ok(certificate.verify(new X509Certificate(first.text(name, 'ca.crt')).publicKey));
    }
  }
  assert.equal(secrets.text('db-0-peer', 'tls.key'), first.text('db-0-peer', 'tls.key'));
  secrets.delete('db-authority');
  await assert.rejects(issue(t, secrets), { code: 'safety_check' });
});

test('new CAs certify none of the old keys', async (t) => {
  const [secrets, other] = [new MemorySecrets(), new MemorySecrets()];
  for (const one of [secrets, other]) await issue(t, one);
  const first = new MemorySecrets(secrets);
  secrets.set('db-authority', other.get('db-authority') ?? assert.fail());
  await issue(t, secrets);
  for (const name of ['db-https', 'db-0-peer']) {
    assert.notEqual(secrets.text(name, 'tls.key'), first.text(name, 'tls.key'));
  }
});

test('the HTTPS certificate names the Service, localhost and pods that were added', async (t) => {
  const secrets = new MemorySecrets();
  await issue(t, secrets, { namespace: '2027' });
  await issue(t, secrets, { readReplicas: 1 });
  const certificate = new X509Certificate(secrets.text('db-https', 'tls.crt'));
  for (const host of [
    'db',
    'db.shop',
    'db.shop.svc',
    'localhost',
    'db-replica-0.db-peers.shop.svc.cluster.local',
  ]) {
    assert.equal(certificate.checkHost(host), host);
  }
});

test('a token is handed out only after the nodes have it, and outlives its replacement', () => {
  const runAt = (days: number, old: UserTokens) => renewTokens(old, 300 * dayMs, days * dayMs);
  const accepts = ({ entries }: UserTokens, { texts }: UserTokens) =>
    entries.some(({ sha256 }) => sha256 === hash('sha256', texts['token'] ?? ''));
  const first = runAt(0, { entries: [], texts: {} });
  assert.deepEqual(runAt(99, first), first);
  const announced = runAt(101, first);
  assert.equal(runAt(101.001, announced).texts['token'], first.texts['token']);
  const second = runAt(102, announced);
  assert.notEqual(second.texts['token'], first.texts['token']);
  assert.ok(accepts(announced, second) && accepts(runAt(299, second), first));
  assert.ok(!accepts(runAt(301, second), first));

  const revoked = runAt(103, { ...second, texts: {} });
  assert.ok(accepts(revoked, revoked) && !accepts(revoked, first) && !accepts(revoked, second));
  const late = runAt(900, second);
  assert.ok(accepts(late, late));
});

test("a job changes only the chart's users, and never replaces a password", async () => {
  const secrets = new MemorySecrets();
  const run = (users = release.users) =>
    updateUsers({ ...release, users }, secrets, 'CA', Date.now());
  const stored = () => parseUsers(secrets.text('db-auth', 'auth.json'));
  await run();
  assert.partialDeepStrictEqual(secrets.get('db-app'), {
    url: 'https://db.shop.svc:4001',
    'ca.crt': 'CA',
  });
  const first = new MemorySecrets(secrets);
  await run();
  assert.deepEqual(secrets, first);

  const own = ['admin', 'ada'].map((username) => ({ username, password: null, perms: ['all'] }));
  await secrets.write('db-auth', { 'auth.json': JSON.stringify(own) });
  await run({});
  assert.deepEqual(stored(), own);
  await assert.rejects(run({ ada: { perms: [] } }), { code: 'safety_check' });
  await assert.rejects(run({ app: { perms: ['read'] } }), { code: 'auth_file_invalid' });
  secrets.delete('db-admin');
  await run({});
  assert.deepEqual(stored(), own);
  await secrets.write('db-admin', { password: 'chosen by the operator' });
  await run({});
  assert.match(stored()[0]?.password ?? '', /^\$2/);
});

test('a dropped user may do nothing, and a rollback makes its token work again', async () => {
  const secrets = new MemorySecrets();
  const run = (users: Release['users'], days = 0) =>
    updateUsers({ ...release, users }, secrets, 'CA', Date.now() + days * dayMs);
  const findApp = () =>
    parseUsers(secrets.text('db-auth', 'auth.json')).find(({ username }) => username === 'app');
  const tables = { read: ['item'], write: [], views: ['totals'], schema: true };
  const users = { app: { perms: ['query'], tables } };
  await run(users);
  assert.deepEqual(findApp()?.tables, tables);
  const first = new MemorySecrets(secrets);
  await run({});
  assert.deepEqual(findApp()?.perms, []);
  await run(users);
  assert.deepEqual(secrets, first);
  await run({}, 367);
  assert.equal(findApp(), undefined);
});

for (const hasRecord of [true, false]) {
  test(`a job never widens what the operator has narrowed, ${hasRecord ? 'with' : 'without'} a record of its last run`, async () => {
    const secrets = new MemorySecrets();
    const run = (users: Release['users']) =>
      updateUsers({ ...release, users }, secrets, 'CA', Date.now());
    const stored = () => parseUsers(secrets.text('db-auth', 'auth.json'));
    const store = (users: readonly object[]) =>
      secrets.set('db-auth', {
        ...(hasRecord && secrets.get('db-auth')),
        'auth.json': JSON.stringify(users),
      });
    const users = { app: { perms: ['query', 'execute'] }, old: { perms: ['query'] } };
    await run(users);
    const rules = { perms: ['query'], tables: { read: ['item'] }, allow_from: ['10.0.0.0/8'] };
    const edited = [
      { username: 'ada', password: null, perms: ['all'] },
      { ...stored()[1], ...rules },
    ];
    store(edited);
    for (const values of [users, users, { old: users.old }, users]) await run(values);
    assert.deepEqual(stored(), edited);

    const app = { perms: ['query', 'execute', 'status'], tables: { read: ['item', 'price'] } };
    await run({ ...users, app });
    assert.deepEqual(stored()[1], { ...edited[1], ...app, perms: ['query', 'status'] });
    store(edited);
    if (hasRecord) await run({ ...users, app });
    else await assert.rejects(run({ ...users, app }), /different tables for the user app/);
    assert.deepEqual(stored(), edited);

    secrets.delete('db-old');
    await secrets.write('db-admin', { password: 'chosen by the operator' });
    await run(users);
    assert.deepEqual(
      stored().map(({ username }) => username),
      ['ada', 'app', 'admin', 'old'],
    );
  });
}

test('a token is not added to a Secret with another purpose', async () => {
  const credentials = { AWS_SECRET_ACCESS_KEY: 'secret' };
  const secrets = new MemorySecrets([['db-app', credentials]]);
  await assert.rejects(updateUsers(release, secrets, 'CA', Date.now()), { code: 'safety_check' });
  assert.deepEqual(secrets.get('db-app'), credentials);
});

test('a release must keep the pod of each member or, if the cluster is down, of each volume', async () => {
  const check = (members: string[] | undefined, volumes: string[]) =>
    refuseDroppedMembers(release, members, async (pod) => volumes.includes(pod));
  await check(['db-0'], ['db-0', 'db-1']);
  await check(undefined, ['db-0']);
  await assert.rejects(check(['db-0', 'db-8', 'db-replica-0'], []), /pods: db-8, db-replica-0$/);
  await assert.rejects(check(undefined, ['db-0', 'db-1']), /pods: db-1$/);
});
