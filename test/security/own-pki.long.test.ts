// The bounds on handshakes admit a company's PKI of three RSA 4096 certificates.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { identifyUser } from '#security/tls/peer-identity.ts';
import { httpsServerOptions } from '#security/tls/tls-options.ts';
import { openTestApiServer, testCertificate } from '#test/http/test-api-server.ts';
import { closeAll, cluster, openNode, until } from '#test/replication/transport/nodes.ts';
import { opensslPki } from '#test/security/tls/openssl-pki.ts';

test('DOS-15 nodes and users connect with three RSA 4096 certificates', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-pki-'));
  t.after(() => rmSync(directory, { recursive: true }));
  // More primes make the keys much sooner, and do not show in a certificate.
  const rsa4096 = ['rsa:4096', '-pkeyopt', 'rsa_keygen_primes:4'];
  const pki = opensslPki(directory, rsa4096);
  const common = [
    'extendedKeyUsage=serverAuth,clientAuth',
    'crlDistributionPoints=URI:http://pki.example.com/issuing.crl',
  ];
  const issue = (subject: string, extensions: string[]) => {
    const { cert, key } = pki.issue(subject, [...common, ...extensions], rsa4096);
    return { cert: cert + pki.root, key };
  };
  const identity = issue('/CN=admin', []);
  const nodeOf = (name: string) => {
    const uri = `subjectAltName=URI:spiffe://${cluster}/node/${name}`;
    const { cert, key } = issue(`/CN=${name}`, [uri]);
    const material = { certificate: cert, key, ca: pki.root };
    return openNode(name, { material: () => material });
  };
  const [n1, n2] = [await nodeOf('n1'), await nodeOf('n2')];
  t.after(() => closeAll([n1, n2]));
  n1.transport.setPeers(new Map([[n2.name, n2.address]]));
  await until('the nodes are connected', () => n1.links.includes('n2 up: connected'));

  const { cert, key } = testCertificate();
  const { send } = await openTestApiServer(t, {
    apiServer: {
      tls: httpsServerOptions({ certificate: cert, key, clientCa: pki.root }),
      certificates: { identify: (socket) => identifyUser(socket, cluster, 'cn'), wallMs: Date.now },
    },
  });
  assert.match((await send('GET', '/whoami', { identity })).text, /"admin"/);
});
