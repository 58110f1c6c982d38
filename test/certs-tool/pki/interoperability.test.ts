// Issued certificates are accepted by openssl, @peculiar/x509 and node:crypto.
import assert from 'node:assert/strict';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { foreignCertificate } from '#security/tls/self-signed-certificate.ts';
import {
  ada,
  cluster,
  n1,
  needsOpenssl,
  openssl,
  temporaryDirectory,
} from '#test/certs-tool/fixture.ts';
import { createAuthority, issueHttps, issueNode, issueUser } from '#test/security/tls/test-pki.ts';
import 'reflect-metadata';
import * as peculiar from '@peculiar/x509';

const peerCa = createAuthority({ kind: 'peer', cluster });
const clientCa = createAuthority({ kind: 'client', cluster });
const leaves = [
  {
    kind: 'node',
    issuer: peerCa,
    other: clientCa,
    purposes: ['sslserver', 'sslclient'],
    wrongPurposes: [],
    ...issueNode({ authority: peerCa, cluster, name: n1, hosts: ['n1.lan', '::1'] }),
  },
  {
    kind: 'https',
    issuer: clientCa,
    other: peerCa,
    purposes: ['sslserver'],
    wrongPurposes: ['sslclient'],
    ...issueHttps({ authority: clientCa, cluster, hosts: ['n1.lan', '127.0.0.1'] }),
  },
  {
    kind: 'user',
    issuer: clientCa,
    other: peerCa,
    purposes: ['sslclient'],
    wrongPurposes: ['sslserver'],
    ...issueUser({ authority: clientCa, cluster, name: ada }),
  },
] as const;

const writeFiles = (context: TestContext, texts: Readonly<Record<string, string>>) => {
  const directory = temporaryDirectory(context);
  const pathOf = (name: string): string => join(directory, name);
  for (const [name, text] of Object.entries(texts)) writeFileSync(pathOf(name), text);
  return pathOf;
};

test('openssl -x509_strict accepts both CAs', needsOpenssl, (context) => {
  for (const { certificate } of [peerCa, clientCa]) {
    const ca = writeFiles(context, { certificate })('certificate');
    const { status, text } = openssl('verify', '-x509_strict', '-check_ss_sig', '-CAfile', ca, ca);
    assert.equal(status, 0, text);
  }
});

test(
  'openssl -x509_strict accepts the self-signed certificate of a joining node',
  needsOpenssl,
  (context) => {
    const { certificate } = foreignCertificate({ kind: 'node', cluster, name: n1 }, Date.now());
    const own = writeFiles(context, { certificate })('certificate');
    const { status, text } = openssl(
      'verify',
      '-x509_strict',
      '-check_ss_sig',
      '-CAfile',
      own,
      own,
    );
    assert.equal(status, 0, text);
  },
);

for (const { kind, certificate, issuer, other, purposes, wrongPurposes } of leaves) {
  test(
    `openssl -x509_strict accepts a ${kind} certificate for its purposes alone`,
    needsOpenssl,
    (context) => {
      const path = writeFiles(context, {
        leaf: certificate,
        issuer: issuer.certificate,
        other: other.certificate,
      });
      const verify = (purpose: string, authority: string) =>
        openssl(
          'verify',
          '-x509_strict',
          '-check_ss_sig',
          '-purpose',
          purpose,
          '-CAfile',
          path(authority),
          path('leaf'),
        );
      for (const purpose of purposes) {
        assert.equal(verify(purpose, 'issuer').status, 0, verify(purpose, 'issuer').text);
      }
      for (const purpose of wrongPurposes) {
        assert.match(verify(purpose, 'issuer').text, /unsuitable certificate purpose/);
      }
      assert.match(verify('any', 'other').text, /unable to get local issuer certificate/);
    },
  );

  test(`@peculiar/x509 reads a ${kind} certificate and verifies its chain`, async () => {
    const leaf = new peculiar.X509Certificate(certificate);
    const authority = new peculiar.X509Certificate(issuer.certificate);
    const chain = await new peculiar.X509ChainBuilder({ certificates: [authority] }).build(leaf);
    assert.equal(chain.length, 2);
    assert.ok(await leaf.verify({ publicKey: await authority.publicKey.export() }));
    assert.ok(await authority.isSelfSigned());
    const otherCa = new peculiar.X509Certificate(other.certificate);
    assert.ok(!(await leaf.verify({ publicKey: await otherCa.publicKey.export() })));
    const constraints = leaf.getExtension(peculiar.BasicConstraintsExtension);
    assert.equal(constraints?.ca, false);
    assert.equal(constraints?.critical, true);
    const usages = leaf.getExtension(peculiar.KeyUsagesExtension);
    assert.equal(usages?.usages, peculiar.KeyUsageFlags.digitalSignature);
  });

  test(`node:crypto verifies a ${kind} certificate against its CA and no other`, () => {
    const leaf = new X509Certificate(certificate);
    const [issuerCa, otherCa] = [issuer, other].map((ca) => new X509Certificate(ca.certificate));
    assert.ok(issuerCa !== undefined && otherCa !== undefined);
    assert.ok(leaf.checkIssued(issuerCa) && leaf.verify(issuerCa.publicKey));
    assert.ok(!leaf.checkIssued(otherCa) && !leaf.verify(otherCa.publicKey));
    assert.equal(leaf.ca, false);
    assert.equal(issuerCa.ca, true);
  });
}

test(
  'TLS-20 a certificate that a leaf has signed is refused by openssl',
  needsOpenssl,
  (context) => {
    const [node] = leaves;
    const path = writeFiles(context, {
      leaf: node.certificate,
      key: node.key,
      issuer: node.issuer.certificate,
      request: '[req]\ndistinguished_name=dn\n[dn]\n',
    });
    const created = openssl(
      ...['req', '-new', '-x509', '-key', path('key'), '-subj', '/CN=below', '-days', '1'],
      ...['-config', path('request'), '-out', path('self')],
    );
    assert.equal(created.status, 0, created.text);
    const subordinate = openssl(
      ...['x509', '-in', path('self'), '-CA', path('leaf'), '-CAkey', path('key')],
      ...['-set_serial', '1', '-days', '1', '-out', path('below')],
    );
    assert.equal(subordinate.status, 0, subordinate.text);
    const result = openssl(
      ...['verify', '-CAfile', path('issuer'), '-untrusted', path('leaf'), path('below')],
    );
    assert.notEqual(result.status, 0);
    assert.match(result.text, /invalid CA certificate/);
  },
);

test('the returned key matches the certificate', () => {
  for (const { certificate, key } of leaves) {
    assert.ok(new X509Certificate(certificate).checkPrivateKey(createPrivateKey(key)));
  }
});
