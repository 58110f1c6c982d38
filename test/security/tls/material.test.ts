// Validation of certificates, keys and CA files.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { nodeNameFrom } from '#base/identity/names.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { expiryStateOf, httpsExpiries, peerExpiries } from '#security/tls/certificate-expiry.ts';
import {
  checkHttpsMaterial,
  checkPeerMaterial,
  loadHttpsMaterial,
  loadPeerMaterial,
} from '#security/tls/material.ts';
import type { HttpsMaterial, PeerMaterial } from '#security/tls/tls-options.ts';
import {
  authorityKeyUsage,
  leafKeyUsage,
  oidClientAuth,
  oidServerAuth,
} from '#test/security/tls/der.ts';
import { createAuthority, issueHttps } from '#test/security/tls/test-pki.ts';
import {
  type Changes,
  cluster,
  daysFromNow,
  issueHostile,
  namesOf,
  peerCa,
  uriOf,
} from './hostile-certificates.ts';

const n2 = { cluster, name: nodeNameFrom('n2') };
const clientCa = createAuthority({ kind: 'client', cluster });
const dayMs = 86_400_000;

const materialOf = (changes: Changes = {}): PeerMaterial => ({
  ...issueHostile(changes),
  ca: peerCa.certificate,
});

/** Returns the error's message and hint. Fails unless there is a useful error. */
const refusal = (check: () => void): string => {
  try {
    check();
  } catch (error) {
    assert.ok(error instanceof CodedError);
    assert.equal(error.code, 'certificate_invalid');
    assert.ok((error.details.hint ?? '').length > 0, 'a hint');
    return error.message;
  }
  assert.fail('it was not refused');
};

const peerRefusal = (material: PeerMaterial, nowMs = Date.now()): string =>
  refusal(() => checkPeerMaterial(material, n2, nowMs));

test('material from stockade-certs is accepted', () => {
  checkPeerMaterial(materialOf(), n2, Date.now());
  const https = issueHttps({ authority: clientCa, cluster, hosts: ['127.0.0.1'] });
  checkHttpsMaterial({ ...https, clientCa: clientCa.certificate }, Date.now());
});

test('TLS-26 a key that belongs to another certificate is refused', () => {
  assert.match(peerRefusal({ ...materialOf(), key: newPrivateKey() }), /does not belong/);
  assert.match(peerRefusal({ ...materialOf(), key: 'no key' }), /key .* cannot be read/);
});

test('TLS-14 TLS-15 an expired or not yet valid certificate is refused', () => {
  const expired = { notBefore: daysFromNow(-9), notAfter: daysFromNow(-1) };
  assert.match(peerRefusal(materialOf(expired)), /expired on/);
  const early = { notBefore: daysFromNow(1), notAfter: daysFromNow(9) };
  assert.match(peerRefusal(materialOf(early)), /not valid before/);
});

test('TLS-16 a certificate from another CA is refused, even if the CA has the same name', () => {
  const authority = createAuthority({ kind: 'peer', cluster });
  assert.match(peerRefusal(materialOf({ authority })), /does not chain to a trusted CA/);
  assert.match(peerRefusal({ ...materialOf(), ca: clientCa.certificate }), /does not chain/);
});

test('TLS-20 a certificate issued by a leaf is refused', () => {
  for (const keyUsage of [leafKeyUsage(), authorityKeyUsage()]) {
    const authority = issueHostile({ keyUsage });
    const issued = issueHostile({ authority, subject: 'n3' });
    const chain = { ...issued, certificate: issued.certificate + authority.certificate };
    assert.match(peerRefusal({ ...chain, ca: peerCa.certificate }), /does not chain/);
  }
});

test('TLS-22 a CA file with only expired CAs, or with a leaf, is refused', () => {
  const nowMs = Date.now() + 20 * 365 * dayMs;
  const future = { notBefore: new Date(nowMs - dayMs), notAfter: new Date(nowMs + dayMs) };
  assert.match(
    peerRefusal(materialOf(future), nowMs),
    /the CA file of the peer certificate expired/,
  );
  const mixed = peerCa.certificate + issueHostile().certificate;
  assert.match(peerRefusal({ ...materialOf(), ca: mixed }), /not a CA/);
});

test('a CA file may contain two CAs during a rotation', () => {
  const next = createAuthority({ kind: 'peer', cluster, generation: 2 });
  const bundle = peerCa.certificate + next.certificate;
  checkPeerMaterial({ ...materialOf(), ca: bundle }, n2, Date.now());
  const renewed = { ...issueHostile({ authority: next }), ca: bundle };
  checkPeerMaterial(renewed, n2, Date.now());
});

test('TLS-17 TLS-24 a certificate that is not a valid node certificate is refused', () => {
  assert.match(peerRefusal(materialOf({ purposes: [oidServerAuth] })), /wrong_purpose/);
  assert.match(peerRefusal(materialOf({ isAuthority: true })), /certificate_authority/);
  assert.match(peerRefusal(materialOf({ names: namesOf(undefined) })), /not_one_uri/);
});

test('the certificate of another node, another cluster or a user is refused', () => {
  for (const uri of [uriOf('n3'), uriOf('n2', 'node', 'f'.repeat(32)), uriOf('n2', 'user')]) {
    assert.match(peerRefusal(materialOf({ names: namesOf(uri) })), /identifies (node|user) n\d in/);
  }
});

test('malformed PEM and too many certificates are refused', () => {
  assert.match(peerRefusal({ ...materialOf(), certificate: '' }), /holds 0 certificates/);
  const garbled = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
  assert.match(peerRefusal({ ...materialOf(), certificate: garbled }), /cannot be read/);
  const many = peerCa.certificate.repeat(501);
  assert.match(peerRefusal({ ...materialOf(), ca: many }), /holds 501 certificates/);
});

test('TLS-23 RSA of 1024 bits is refused, of 2048 accepted', () => {
  assert.match(peerRefusal(materialOf({ rsaBits: 1024 })), /weak key/);
  checkPeerMaterial(materialOf({ rsaBits: 2048 }), n2, Date.now());
});

test('the HTTPS certificate may be any that is not restricted to other purposes', () => {
  const material = (changes: Changes): HttpsMaterial => ({
    ...issueHostile({ purposes: [oidServerAuth], ...changes }),
    clientCa: undefined,
  });
  const reasonOf = (changes: Changes): string =>
    refusal(() => checkHttpsMaterial(material(changes), Date.now()));
  checkHttpsMaterial(material({}), Date.now());
  for (const changes of [{ names: undefined }, { purposes: [] }, { isAuthority: true }]) {
    checkHttpsMaterial(material(changes), Date.now());
  }
  assert.match(reasonOf({ purposes: [oidClientAuth] }), /not a server certificate/);
  const mixed = { ...material({}), clientCa: issueHostile().certificate };
  assert.match(
    refusal(() => checkHttpsMaterial(mixed, Date.now())),
    /not a CA/,
  );
});

test('loading reads and validates the configured files', () => {
  const peer = materialOf();
  const files = new Map(Object.entries({ c: peer.certificate, k: peer.key, a: peer.ca }));
  const readFile = (path: string): string => files.get(path) ?? assert.fail(path);
  const paths = { certificate: 'c', key: 'k', ca: 'a' };
  assert.deepEqual(loadPeerMaterial(paths, readFile, n2, Date.now()), peer);
  assert.throws(() => loadPeerMaterial({ ...paths, key: 'c' }, readFile, n2, Date.now()), {
    code: 'certificate_invalid',
    message: 'the key of the peer certificate cannot be read (files: c, c, a)',
  });
  const https = { certificate: 'c', key: 'k', clientCa: 'a' };
  assert.deepEqual(loadHttpsMaterial(https, readFile, Date.now()), {
    certificate: peer.certificate,
    key: peer.key,
    clientCa: peer.ca,
  });
  assert.throws(() => loadHttpsMaterial({ ...https, clientCa: 'c' }, readFile, Date.now()), {
    code: 'certificate_invalid',
    message: /\(files: c, k, c\)$/,
  });
});

test('an expired CA in a bundle neither stops a node nor makes it unready', () => {
  const { certificate: expired } = issueHostile({
    isAuthority: true,
    keyUsage: authorityKeyUsage(),
    notBefore: daysFromNow(-9),
    notAfter: daysFromNow(-1),
  });
  const peer = { ...materialOf(), ca: expired + peerCa.certificate };
  const https = { ...issueHostile(), clientCa: clientCa.certificate + expired };
  checkPeerMaterial(peer, n2, Date.now());
  checkHttpsMaterial(https, Date.now());
  for (const expiry of [...peerExpiries(peer), ...httpsExpiries(https)]) {
    assert.equal(expiryStateOf(expiry, Date.now()), 'good', expiry.name);
  }
});
