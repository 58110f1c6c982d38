// The fields of issued certificates, read back with openssl or directly from the DER.
import assert from 'node:assert/strict';
import { createHash, X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import {
  ada,
  clientCa,
  cluster,
  n1,
  needsOpenssl,
  now,
  openssl,
  otherCluster,
  peerCa,
  temporaryDirectory,
} from '#test/certs-tool/fixture.ts';
import {
  createAuthority,
  issueHttps,
  issueNode,
  issueUser,
  pinOf,
} from '#test/security/tls/test-pki.ts';

const node = issueNode({
  authority: peerCa,
  cluster,
  name: n1,
  hosts: ['N1.example.com', '10.0.0.1', 'fe80::1', 'n1.example.com'],
  now,
});
const https = issueHttps({
  authority: clientCa,
  cluster,
  hosts: ['10.0.0.1', 'api.example.com'],
  now,
});
const user = issueUser({ authority: clientCa, cluster, name: ada, now });

/** openssl's description of a certificate, without the random fields. */
const describeWithOpenssl = (context: TestContext, pem: string): string => {
  const path = join(temporaryDirectory(context), 'certificate.pem');
  writeFileSync(path, pem);
  const { text, status } = openssl('x509', '-in', path, '-noout', '-text');
  assert.equal(status, 0, text);
  return text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => !/^([0-9a-f]{2}:)+[0-9a-f]{0,2}$/.test(line))
    .map((line) => line.replace(/\b([0-9A-F]{2}:){19}[0-9A-F]{2}\b/, 'KEY-ID'))
    .filter((line) => line !== '' && line !== 'pub:')
    .join('\n');
};

const leafText = (issuer: string, validity: readonly string[], subject: string) => [
  'Certificate:',
  'Data:',
  'Version: 3 (0x2)',
  'Serial Number:',
  'Signature Algorithm: ecdsa-with-SHA256',
  `Issuer: O = Stockade, OU = ${cluster}, CN = ${cluster} ${issuer} CA g1`,
  'Validity',
  ...validity,
  `Subject: ${subject}`,
  'Subject Public Key Info:',
  'Public Key Algorithm: id-ecPublicKey',
  'Public-Key: (256 bit)',
  'ASN1 OID: prime256v1',
  'NIST CURVE: P-256',
  'X509v3 extensions:',
];

const leafExtensions = (purposes: string, names: string) => [
  'X509v3 Basic Constraints: critical',
  'CA:FALSE',
  'X509v3 Key Usage: critical',
  'Digital Signature',
  'X509v3 Extended Key Usage:',
  purposes,
  'X509v3 Subject Alternative Name:',
  names,
  'X509v3 Subject Key Identifier:',
  'KEY-ID',
  'X509v3 Authority Key Identifier:',
  'KEY-ID',
  'Signature Algorithm: ecdsa-with-SHA256',
  'Signature Value:',
];

const year = ['Not Before: Jun  1 11:55:00 2026 GMT', 'Not After : Jun  1 12:00:00 2027 GMT'];

for (const kind of ['peer', 'client'] as const) {
  test(`the ${kind} CA has every field of the profile and no other`, needsOpenssl, (context) => {
    const { certificate } = createAuthority({ kind, cluster, now, generation: 7 });
    const name = `O = Stockade, OU = ${cluster}, CN = ${cluster} ${kind} CA g7`;
    assert.equal(
      describeWithOpenssl(context, certificate),
      [
        ...leafText(kind, ['Not Before: Jun  1 11:55:00 2026 GMT'], name)
          .map((line) => (line.startsWith('Issuer:') ? `Issuer: ${name}` : line))
          .flatMap((line) =>
            line.startsWith('Not Before') ? [line, 'Not After : May 31 12:00:00 2031 GMT'] : [line],
          ),
        'X509v3 Basic Constraints: critical',
        'CA:TRUE, pathlen:0',
        'X509v3 Key Usage: critical',
        'Certificate Sign, CRL Sign',
        'X509v3 Subject Key Identifier:',
        'KEY-ID',
        'X509v3 Authority Key Identifier:',
        'KEY-ID',
        'Signature Algorithm: ecdsa-with-SHA256',
        'Signature Value:',
      ].join('\n'),
    );
  });
}

test(
  "a node's certificate has every field of the profile and no other",
  needsOpenssl,
  (context) => {
    const names =
      `URI:spiffe://${cluster}/node/n1, DNS:n1.example.com, ` +
      'IP Address:10.0.0.1, IP Address:FE80:0:0:0:0:0:0:1';
    assert.equal(
      describeWithOpenssl(context, node.certificate),
      [
        ...leafText('peer', year, 'CN = n1'),
        ...leafExtensions('TLS Web Server Authentication, TLS Web Client Authentication', names),
      ].join('\n'),
    );
  },
);

test(
  "an HTTPS server's certificate has every field of the profile and no other",
  needsOpenssl,
  (context) => {
    assert.equal(
      describeWithOpenssl(context, https.certificate),
      [
        ...leafText('client', year, 'CN = 10.0.0.1'),
        ...leafExtensions(
          'TLS Web Server Authentication',
          'IP Address:10.0.0.1, DNS:api.example.com',
        ),
      ].join('\n'),
    );
  },
);

test(
  "a user's certificate has every field of the profile and no other",
  needsOpenssl,
  (context) => {
    const month = ['Not Before: Jun  1 11:55:00 2026 GMT', 'Not After : Jul  1 12:00:00 2026 GMT'];
    assert.equal(
      describeWithOpenssl(context, user.certificate),
      [
        ...leafText('client', month, 'CN = ada'),
        ...leafExtensions('TLS Web Client Authentication', `URI:spiffe://${cluster}/user/ada`),
      ].join('\n'),
    );
  },
);

test('a serial number is positive and has 16 bytes', () => {
  assert.match(new X509Certificate(user.certificate).serialNumber, /^4[0-9A-F]{31}$/);
});

test('two certificates for one holder have different serials and different keys', () => {
  const [one, two] = [0, 1].map(() => issueUser({ authority: clientCa, cluster, name: ada, now }));
  assert.ok(one !== undefined && two !== undefined);
  assert.notEqual(
    new X509Certificate(one.certificate).serialNumber,
    new X509Certificate(two.certificate).serialNumber,
  );
  assert.notEqual(pinOf(one.certificate), pinOf(two.certificate));
});

test('a certificate never outlives the CA that signs it', () => {
  const authority = createAuthority({ kind: 'peer', cluster, now, validDays: 10 });
  const { certificate } = issueNode({ authority, cluster, name: n1, hosts: ['n1'], now });
  assert.equal(
    new X509Certificate(certificate).validTo,
    new X509Certificate(authority.certificate).validTo,
  );
});

test('dates from 2050 are written so that openssl and node read them', needsOpenssl, (context) => {
  const late = new Date('2049-12-31T23:58:00Z');
  const { certificate } = createAuthority({ kind: 'peer', cluster, now: late });
  const text = describeWithOpenssl(context, certificate);
  assert.match(text, /Not Before: Dec 31 23:53:00 2049 GMT\nNot After : Dec 30 23:58:00 2054 GMT/);
});

test('the key pin is the SHA-256 of the SPKI, as node:crypto exports it', () => {
  const spki = new X509Certificate(node.certificate).publicKey.export({
    type: 'spki',
    format: 'der',
  });
  assert.equal(pinOf(node.certificate), createHash('sha256').update(spki).digest('hex'));
});

test('T16 a CA cannot sign for another kind or cluster, or outside its validity period', () => {
  const hosts = ['n1'];
  const expectedError = { code: 'certificate_invalid' };
  const request = { authority: peerCa, cluster, name: n1, hosts, now };
  const later = new Date('2040-01-01T00:00:00Z');
  assert.throws(() => issueNode({ ...request, authority: clientCa }), expectedError);
  assert.throws(() => issueUser({ authority: peerCa, cluster, name: ada, now }), expectedError);
  assert.throws(() => issueNode({ ...request, cluster: otherCluster }), expectedError);
  assert.throws(() => issueNode({ ...request, now: later }), expectedError);
  assert.throws(
    () => issueNode({ ...request, authority: { ...peerCa, key: clientCa.key } }),
    expectedError,
  );
});

test('T16 a leaf certificate cannot act as a CA', () => {
  const { certificate, key } = node;
  assert.throws(
    () => issueNode({ authority: { certificate, key }, cluster, name: n1, hosts: ['n1'], now }),
    { code: 'certificate_invalid' },
  );
});

test('a zero, negative or excessive lifetime is rejected', () => {
  for (const validDays of [0, -1, Number.NaN, Number.POSITIVE_INFINITY, 91]) {
    assert.throws(() => issueUser({ authority: clientCa, cluster, name: ada, now, validDays }), {
      code: 'config_invalid',
    });
  }
});
