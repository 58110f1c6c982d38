// What a thief can do with the keys of `stockade up`, and how they stay out of a Git repository.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createPublicKey } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { systemEffects } from '#base/io/effects.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { ensureDirectory } from '#certs-tool/files.ts';
import { issueCertificate } from '#certs-tool/pki/authority.ts';
import { parseHolder } from '#certs-tool/pki/holder.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { handshake, listen } from '#test/security/tls/handshakes.ts';

const prepare = (t: TestContext, hosts: string[] = []) => {
  const project = temporaryDirectory(t);
  const root = join(project, 'stockade-data');
  const effects = { ...systemEffects, progress: () => undefined };
  prepareDirectory({ root, hosts, count: 1, portBase: 4001, hashCost: bcryptCostMin, ...effects });
  return { project, authority: AuthorityDirectory.open(join(root, 'authority')) };
};

test('the client CA of up cannot sign for other sites, even after a rotation', async (t) => {
  const { authority } = prepare(t);
  authority.withLock(() => authority.addGenerations(['client']));
  const key = newPrivateKey();
  for (const { generation, certificate } of authority.generations('client')) {
    const stolen = { certificate, key: authority.key('client', generation) };
    for (const host of ['app.localhost', 'bank.example', 'notlocalhost', '10.0.0.1', 'fd00::1']) {
      const cert = issueCertificate(stolen, {
        cluster: authority.cluster,
        holder: parseHolder('https:localhost'),
        hosts: ['127.0.0.1', host],
        publicKey: createPublicKey(key),
        nowMs: Date.now(),
      });
      const { server, port } = await listen({ cert, key });
      t.after(() => server.close());
      const { kind } = await handshake(port, { ca: certificate });
      assert.equal(kind, host === 'app.localhost' ? 'accepted' : 'refused', host);
    }
  }
  const hosts = ['notlocalhost'];
  assert.throws(() => authority.issueWithKey(parseHolder('https:localhost'), { hosts }), {
    code: 'config_invalid',
    message: /cannot certify notlocalhost/,
  });
});

test('nor for the names below one of its hosts, unless they are listed', async (t) => {
  const { authority } = prepare(t, ['app', 'db.test', 'a.db.test']);
  const stolen = { certificate: authority.certificate('client'), key: authority.key('client') };
  const [key, holder] = [newPrivateKey(), parseHolder('https:localhost')];
  const request = { cluster: authority.cluster, holder, publicKey: createPublicKey(key) };
  for (const host of ['app', 'db.test', 'a.db.test', 'example.app', 'example.a.db.test']) {
    const hosts = ['127.0.0.1', host];
    const cert = issueCertificate(stolen, { ...request, hosts, nowMs: Date.now() });
    const { server, port } = await listen({ cert, key });
    t.after(() => server.close());
    const { kind } = await handshake(port, { ca: stolen.certificate });
    assert.equal(kind, host.startsWith('example.') ? 'refused' : 'accepted', host);
  }
  assert.throws(() => authority.issueWithKey(holder, { hosts: ['example.app'] }), /cannot certify/);
});

test('its constraints allow a user with a dot, and a server with only an address', async (t) => {
  const { authority } = prepare(t);
  const issue = (holder: string) => {
    const { certificate, key } = authority.issueWithKey(parseHolder(holder), {
      hosts: ['127.0.0.1'],
    });
    return { cert: certificate, key, ca: authority.trust('client') };
  };
  const { server, port } = await listen({ ...issue('https:127.0.0.1'), requestCert: true });
  t.after(() => server.close());
  assert.equal((await handshake(port, issue('user:ada.lovelace'))).kind, 'accepted');
});

test('git add takes nothing from a new directory with keys', requires('git'), (t) => {
  const { project } = prepare(t);
  AuthorityDirectory.create(join(project, 'authority'), {});
  ensureDirectory(project);
  writeFileSync(join(project, 'app.js'), '');
  const env = { PATH: process.env['PATH'] };
  const script = 'git init -q -b main && git add -A && git ls-files';
  assert.equal(String(execFileSync('sh', ['-c', script], { cwd: project, env })), 'app.js\n');
});
