// Identity checks on certificates that OpenSSL accepts.
import assert from 'node:assert/strict';
import { hash, X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import { nodeNameFrom } from '#base/identity/names.ts';
import { peerIdentityOf, userIdentityOf } from '#security/tls/peer-identity.ts';
import { leafKeyUsage, oidClientAuth, oidServerAuth } from '#test/security/tls/der.ts';
import {
  type Changes,
  cluster,
  issueHostile,
  namesOf,
  uriOf,
  urisOf,
} from './hostile-certificates.ts';

const handshake = { authorized: true, alpnProtocol: 'stockade-peer/1', sessionReused: false };
const anyName = { cluster, name: undefined };
const other = 'f'.repeat(32);

const certificateOf = (changes: Changes = {}): X509Certificate =>
  new X509Certificate(issueHostile(changes).certificate);

const reasonOf = (changes: Changes, expected = anyName): string => {
  const result = peerIdentityOf([certificateOf(changes)], handshake, expected);
  return result.kind === 'refused' ? result.reason : result.kind;
};

test('a node certificate yields its name, key pin and serial number', () => {
  const certificate = certificateOf();
  const spki = certificate.publicKey.export({ type: 'spki', format: 'der' });
  assert.deepEqual(
    peerIdentityOf([certificate], handshake, { cluster, name: nodeNameFrom('n2') }),
    {
      kind: 'node',
      name: 'n2',
      keyPin: hash('sha256', spki, 'hex'),
      serial: certificate.serialNumber,
      issuer: '',
      notAfterMs: Date.parse(certificate.validTo),
      chain: [certificate],
    },
  );
});

test('an unverified or resumed handshake, or one without ALPN, is refused', () => {
  const certificate = certificateOf();
  const evaluate = (changed: Partial<typeof handshake> | { alpnProtocol: false }) =>
    peerIdentityOf([certificate], { ...handshake, ...changed }, anyName);
  assert.deepEqual(evaluate({ authorized: false }), { kind: 'refused', reason: 'not_authorized' });
  assert.deepEqual(evaluate({ sessionReused: true }), {
    kind: 'refused',
    reason: 'session_reused',
  });
  for (const alpnProtocol of [false, 'http/1.1', 'stockade-join/1'] as const) {
    const result = peerIdentityOf([certificate], { ...handshake, alpnProtocol }, anyName);
    assert.deepEqual(result, { kind: 'refused', reason: 'wrong_protocol' });
  }
  assert.deepEqual(peerIdentityOf([], handshake, anyName), {
    kind: 'refused',
    reason: 'no_certificate',
  });
});

test('TLS-17 a node certificate needs both serverAuth and clientAuth', () => {
  for (const purposes of [[oidServerAuth], [oidClientAuth], [], ['1.3.6.1.5.5.7.3.4']]) {
    assert.equal(reasonOf({ purposes }), 'wrong_purpose');
  }
});

test('TLS-24 a leaf that is an authority, or has serial 0, is refused', () => {
  assert.equal(reasonOf({ isAuthority: true }), 'certificate_authority');
  const withoutCertSign = { isAuthority: true, keyUsage: leafKeyUsage() };
  assert.equal(
    reasonOf(withoutCertSign),
    'certificate_authority',
    'also one without the right to sign',
  );
  assert.equal(reasonOf({ serial: Uint8Array.of(0) }), 'bad_serial');
});

test('TLS-27 a certificate with only host names, or for an unexpected node, is refused', () => {
  assert.equal(reasonOf({ names: undefined }), 'not_one_uri');
  assert.equal(reasonOf({ names: namesOf(undefined) }), 'not_one_uri');
  const expected = { cluster, name: nodeNameFrom('n3') };
  const result = peerIdentityOf([certificateOf()], handshake, expected);
  assert.deepEqual(result, { kind: 'refused', reason: 'other_name' });
});

test('ID-02 a non-canonical identity URI is refused', () => {
  assert.equal(reasonOf({ names: urisOf(uriOf('n2'), uriOf('n3')) }), 'not_one_uri');
  assert.equal(reasonOf({ names: urisOf(uriOf('n2'), uriOf('n2')) }), 'not_one_uri');
  const injected = urisOf(`${uriOf('n2')}, URI:${uriOf('n3')}`);
  assert.equal(reasonOf({ names: injected }), 'names_unreadable');
  for (const uri of [
    `spiffe://${cluster.replace('a', 'A')}/node/n2`,
    `spiffe://${cluster}/node/../node/n2`,
    `spiffe://${cluster}/node/%6e2`,
    `spiffe://${cluster}/node/n2/`,
    `spiffe://${cluster}/node/`,
  ]) {
    assert.equal(reasonOf({ names: urisOf(uri) }), 'uri_malformed', uri);
  }
  for (const uri of [`${uriOf('n2')}\n`, `${uriOf('n2')}\0`, `${uriOf('n2')}"`]) {
    assert.equal(reasonOf({ names: urisOf(uri) }), 'names_unreadable', JSON.stringify(uri));
  }
});

test('ID-07 ID-09 users and nodes of other clusters are refused as peers', () => {
  assert.equal(reasonOf({ names: namesOf(uriOf('n2', 'user')) }), 'other_kind');
  assert.equal(reasonOf({ names: namesOf(uriOf('n2', 'node', other)) }), 'other_cluster');
});

test('ID-08 only a user certificate of this cluster with clientAuth identifies a user', () => {
  const evaluate = (changes: Changes, checkResult = { sessionReused: false }) => {
    const result = userIdentityOf(certificateOf(changes), checkResult, cluster);
    return result.kind === 'refused' ? result.reason : result.kind;
  };
  const ada = { names: urisOf(uriOf('ada', 'user')), purposes: [oidClientAuth] };
  assert.equal(evaluate(ada), 'user');
  assert.equal(evaluate(ada, { sessionReused: true }), 'session_reused');
  assert.equal(evaluate({ ...ada, purposes: [oidServerAuth] }), 'wrong_purpose');
  assert.equal(evaluate({ ...ada, names: urisOf(uriOf('ada', 'user', other)) }), 'other_cluster');
  assert.equal(evaluate({}), 'other_kind');
  const none = userIdentityOf(undefined, { sessionReused: false }, cluster);
  assert.deepEqual(none, { kind: 'none' });
});
