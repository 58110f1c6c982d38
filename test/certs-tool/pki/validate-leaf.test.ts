// Validation of correctly signed certificates that violate the profile.
import assert from 'node:assert/strict';
import { createPrivateKey, generateKeyPairSync, type KeyObject } from 'node:crypto';
import { test } from 'node:test';
import { issueNode, openAuthority } from '#certs-tool/pki/authority.ts';
import { leafProblems } from '#certs-tool/pki/validate-leaf.ts';
import { buildCertificate, leafName, parseCertificate } from '#certs-tool/x509/certificate.ts';
import {
  copyNode,
  type DerValue,
  encodeDer,
  objectIdentifier,
  octetString,
  sequence,
  taggedBytes,
} from '#certs-tool/x509/der.ts';
import {
  authorityConstraints,
  authorityKeyIdentifier,
  authorityKeyUsage,
  extendedKeyUsage,
  leafConstraints,
  leafKeyUsage,
  subjectAltName,
} from '#certs-tool/x509/extensions.ts';
import { parseHosts } from '#certs-tool/x509/host.ts';
import { newKeyPair } from '#certs-tool/x509/key-pair.ts';
import { oidClientAuth, oidServerAuth, oidSubjectAltName } from '#certs-tool/x509/oid.ts';
import { nodeNameFrom } from '#identity/names.ts';
import { clientCa, cluster, now, otherCluster, peerCa } from '#test/certs-tool/fixture.ts';

const trust = [peerCa, clientCa].map(({ certificate }) => parseCertificate(certificate));
const { publicKey } = newKeyPair();
const nodeUri = `spiffe://${cluster}/node/n1`;

interface Leaf {
  readonly names: DerValue;
  readonly constraints?: DerValue;
  readonly usage?: DerValue;
  readonly purposes?: readonly string[];
  readonly authority?: typeof peerCa;
  /** Signs with this key instead of the CA's. */
  readonly signer?: KeyObject;
}

const problemCodes = (leaf: Leaf): string[] => {
  const { authority = peerCa, purposes = [oidServerAuth, oidClientAuth] } = leaf;
  const kind = authority === peerCa ? 'peer' : 'client';
  const { cert, key, keyId } = openAuthority(authority, { kind, cluster }, now);
  const certificate = buildCertificate(
    {
      serial: Uint8Array.of(0x40, 1),
      issuer: copyNode(cert.subject.node),
      notBefore: now,
      notAfter: new Date(now.getTime() + 60_000),
      subject: leafName('n1'),
      publicKey,
      extensions: [
        leaf.constraints ?? leafConstraints(),
        leaf.usage ?? leafKeyUsage(),
        extendedKeyUsage(purposes),
        leaf.names,
        authorityKeyIdentifier(keyId),
      ],
    },
    leaf.signer ?? key,
  );
  return leafProblems(parseCertificate(certificate), trust, now).map(({ code }) => code);
};

const altNames = (uri: string | undefined): DerValue => subjectAltName(uri, parseHosts(['n1.lan']));

const rawNames = (...names: readonly (readonly [number, string])[]): DerValue =>
  sequence(
    objectIdentifier(oidSubjectAltName),
    octetString(
      encodeDer(sequence(...names.map(([tag, text]) => taggedBytes(tag, Buffer.from(text))))),
    ),
  );

test('a certificate that follows the profile is valid', () => {
  assert.deepEqual(problemCodes({ names: altNames(nodeUri) }), []);
  const https = { names: altNames(undefined), purposes: [oidServerAuth], authority: clientCa };
  assert.deepEqual(problemCodes(https), []);
});

test("TLS-06 a leaf with the CA's name and key ID but a forged signature is rejected", () => {
  const signer = createPrivateKey(newKeyPair().key);
  assert.deepEqual(problemCodes({ names: altNames(nodeUri), signer }), ['unknown_issuer']);
});

test('TLS-24 a leaf with CA rights is rejected even if the CA signed it', () => {
  const names = altNames(nodeUri);
  assert.deepEqual(problemCodes({ names, usage: authorityKeyUsage() }), ['wrong_usage']);
  assert.deepEqual(problemCodes({ names, constraints: authorityConstraints() }), ['no_identity']);
});

test('TLS-17 a missing, excessive or wrong extended key usage is rejected', () => {
  const names = altNames(nodeUri);
  for (const purposes of [[], [oidServerAuth], [oidClientAuth], [oidServerAuth, '1.2.3']]) {
    assert.deepEqual(problemCodes({ names, purposes }), ['wrong_purpose'], purposes.join());
  }
  const user = subjectAltName(`spiffe://${cluster}/user/ada`, []);
  assert.deepEqual(problemCodes({ names: user, authority: clientCa }), ['wrong_purpose']);
});

test('ID-02 two URIs, a malformed URI or an unsupported name type yield no identity', () => {
  for (const names of [
    rawNames([6, nodeUri], [6, nodeUri]),
    rawNames([6, `${nodeUri}/`]),
    rawNames([6, nodeUri], [1, 'root@example.com']),
    rawNames([1, 'root@example.com']),
  ]) {
    assert.deepEqual(problemCodes({ names }), ['no_identity']);
  }
});

test('ID-07 a user signed by the peer CA and a node signed by the client CA are rejected', () => {
  const user = subjectAltName(`spiffe://${cluster}/user/ada`, []);
  assert.deepEqual(problemCodes({ names: user, purposes: [oidClientAuth] }), ['wrong_authority']);
  assert.deepEqual(problemCodes({ names: altNames(nodeUri), authority: clientCa }), [
    'wrong_authority',
  ]);
});

test('ID-09 a node of another cluster is rejected even if this CA signed it', () => {
  const names = altNames(`spiffe://${otherCluster}/node/n1`);
  assert.deepEqual(problemCodes({ names }), ['other_cluster']);
});

test('TLS-23 a CA cannot sign with a mismatched or non-P-256 key', () => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-384' });
  const key = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
  assert.throws(() => openAuthority({ ...peerCa, key }, { kind: 'peer', cluster }, now), {
    code: 'certificate_invalid',
  });
});

test('TLS-23 a holder key that is not P-256 is not certified', () => {
  const other = generateKeyPairSync('ec', { namedCurve: 'P-384' }).publicKey;
  const pem = other.export({ type: 'spki', format: 'pem' }).toString();
  const name = nodeNameFrom('n1');
  assert.throws(
    () => issueNode({ authority: peerCa, cluster, name, hosts: ['n1'], now, publicKey: pem }),
    { code: 'certificate_invalid' },
  );
});
