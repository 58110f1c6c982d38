// The API trusts each CA in `http.clientCa` by itself, without its root.
import assert from 'node:assert/strict';
import { createPrivateKey, createPublicKey } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { Agent } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { buildCertificate, newPrivateKey } from '#security/tls/build-certificate.ts';
import { identifyUser } from '#security/tls/peer-identity.ts';
import { httpsServerOptions } from '#security/tls/tls-options.ts';
import { sendRequest } from '#test/harness/request.ts';
import { opensslPki } from '#test/security/tls/openssl-pki.ts';
import { openTestApiServer, testCertificate, testCluster } from './test-api-server.ts';

for (const verifyClient of [false, true]) {
  test(`an issuing CA is trusted without its siblings, with verifyClient ${verifyClient}`, async (context) => {
    const directory = mkdtempSync(join(tmpdir(), 'stockade-pki-'));
    context.after(() => rmSync(directory, { recursive: true }));
    const { root, addCa, ...issuing } = opensslPki(directory);
    const sibling = addCa('sibling', '/CN=Sibling');
    const namesake = addCa('namesake', '/CN=Issuing');
    const { cert, key, ca } = testCertificate();
    const tlsFor = (clientCa: string) =>
      httpsServerOptions({ certificate: cert, key, clientCa }, verifyClient);
    const { apiServer, port } = await openTestApiServer(context, {
      apiServer: {
        tls: tlsFor(issuing.intermediate),
        certificates: {
          identify: (socket) => identifyUser(socket, testCluster, 'cn'),
          wallMs: Date.now,
        },
      },
    });
    const purpose = 'extendedKeyUsage=clientAuth';
    const uri = `subjectAltName=URI:spiffe://${testCluster}/user/admin`;
    /** Tries both ways to name a user, with each possible chain, in both versions of TLS. */
    const countLogins = async ({ issue }: typeof issuing): Promise<number> => {
      let logins = 0;
      for (const leaf of [issue('/CN=admin', [purpose]), issue('/CN=other', [purpose, uri])]) {
        for (const more of ['', root, issuing.intermediate + root]) {
          for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
            const agent = new Agent({ ca, cert: leaf.cert + more, key: leaf.key, maxVersion });
            const response = await sendRequest(agent, port, '/whoami', {}).catch(() => undefined);
            if (response?.status === 200) logins += 1;
          }
        }
      }
      return logins;
    };
    assert.equal(await countLogins(issuing), 12);
    assert.equal(await countLogins(sibling), 0);
    assert.equal(await countLogins(namesake), 0);

    apiServer.server.setSecureContext(tlsFor(sibling.intermediate));
    assert.equal(await countLogins(sibling), 12, 'a reloaded file has trust anchors too');
    assert.equal(await countLogins(issuing), 0);
  });
}

test('an issuing CA that has expired is no trust anchor', async (context) => {
  const dayMs = 86_400_000;
  const [rootKey, caKey, userKey] = [newPrivateKey(), newPrivateKey(), newPrivateKey()];
  const issue = (name: string, issuer: string, keys: readonly [string, string], leftMs: number) =>
    buildCertificate(
      {
        subject: { CN: name },
        issuer: { CN: issuer },
        notBeforeMs: Date.now() - 2 * dayMs,
        notAfterMs: Date.now() + leftMs,
        publicKey: createPublicKey(keys[0]),
        extensions: [{ name: 'basicConstraints', critical: true, cA: name === 'Issuing' }],
      },
      createPrivateKey(keys[1]),
    );
  const identity = { cert: issue('admin', 'Issuing', [userKey, caKey], dayMs), key: userKey };
  const { cert, key } = testCertificate();
  for (const [leftMs, status] of [
    [dayMs, 200],
    [-dayMs, 401],
  ] as const) {
    const clientCa = issue('Issuing', 'Root', [caKey, rootKey], leftMs);
    const { send } = await openTestApiServer(context, {
      apiServer: {
        tls: httpsServerOptions({ certificate: cert, key, clientCa }),
        certificates: {
          identify: (socket) => identifyUser(socket, testCluster, 'cn'),
          wallMs: Date.now,
        },
      },
    });
    assert.equal((await send('GET', '/whoami', { identity })).status, status);
  }
});
