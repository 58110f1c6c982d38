// Matching of deny-list entries.
import assert from 'node:assert/strict';
import { hash, X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import { nodeNameFrom } from '#base/identity/names.ts';
import { parseCertificate } from '#certs-tool/pki/parse.ts';
import type { DeniedRecord } from '#protocol/member.ts';
import { canonicalSerial, certificateIdOf, findDenial } from '#security/tls/deny-list.ts';
import { createAuthority, issueNode } from '#test/security/tls/test-pki.ts';
import { cluster } from './hostile-certificates.ts';

const authority = createAuthority({ kind: 'peer', cluster });
const { certificate } = issueNode({
  authority,
  cluster,
  name: nodeNameFrom('n2'),
  hosts: ['127.0.0.1'],
});
const certificateId = certificateIdOf(new X509Certificate(certificate));
const denial = (fields: Partial<DeniedRecord>): readonly DeniedRecord[] => [
  { name: '', serial: '', issuer: '', deniedMs: 1, reason: '', ...fields },
];

test('REV-01 a certificate is matched by serial number and issuer', () => {
  const view = parseCertificate(certificate);
  assert.equal(certificateId.serial, view.serialNumber);
  // The key identifier of RFC 7093, 2.
  const { publicKey } = parseCertificate(authority.certificate);
  const point = publicKey.export({ type: 'spki', format: 'der' }).subarray(-65);
  assert.equal(certificateId.issuer, hash('sha256', point).slice(0, 40));
  assert.ok(findDenial(denial({ serial: certificateId.serial }), certificateId));
  assert.ok(findDenial(denial({ ...certificateId }), certificateId));
  assert.equal(
    findDenial(denial({ serial: certificateId.serial, issuer: '00' }), certificateId),
    undefined,
  );
  assert.equal(
    findDenial(denial({ serial: `${certificateId.serial}0` }), certificateId),
    undefined,
  );
  assert.equal(findDenial([], certificateId, 'n2'), undefined);
});

test('REV-01 a denied name matches any certificate of that node, but never a user', () => {
  assert.ok(findDenial(denial({ name: 'n2' }), certificateId, 'n2'));
  assert.equal(findDenial(denial({ name: 'n2' }), certificateId, 'n3'), undefined);
  assert.equal(findDenial(denial({ name: 'n2' }), certificateId), undefined);
});

test('serial numbers are normalized', () => {
  assert.equal(canonicalSerial('00:0a:b1'), 'AB1');
  assert.equal(canonicalSerial('ab1'), 'AB1');
  assert.equal(canonicalSerial('00'), '0');
});
