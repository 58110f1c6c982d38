// Matching of deny-list entries.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import { createAuthority, issueNode } from '#certs-tool/pki/authority.ts';
import { parseCertificate } from '#certs-tool/x509/certificate.ts';
import { nodeNameFrom } from '#identity/names.ts';
import type { DeniedRecord } from '#protocol/member.ts';
import { canonicalSerial, denialOf, marksOf } from '#tls/deny-list.ts';
import { cluster } from './hostile-certificates.ts';

const authority = createAuthority({ kind: 'peer', cluster });
const { certificate } = issueNode({
  authority,
  cluster,
  name: nodeNameFrom('n2'),
  hosts: ['127.0.0.1'],
});
const marks = marksOf(new X509Certificate(certificate));
const denial = (what: Partial<DeniedRecord>): readonly DeniedRecord[] => [
  { name: '', serial: '', issuer: '', deniedMs: 1, reason: '', ...what },
];

test('REV-01 a certificate is matched by serial number and issuer', () => {
  const view = parseCertificate(certificate);
  assert.equal(marks.serial, view.serial.toUpperCase());
  assert.equal(marks.issuer, parseCertificate(authority.certificate).extensions.keyId);
  assert.ok(denialOf(denial({ serial: marks.serial }), marks));
  assert.ok(denialOf(denial({ ...marks }), marks));
  assert.equal(denialOf(denial({ serial: marks.serial, issuer: '00' }), marks), undefined);
  assert.equal(denialOf(denial({ serial: `${marks.serial}0` }), marks), undefined);
  assert.equal(denialOf([], marks, 'n2'), undefined);
});

test('REV-01 a denied name matches any certificate of that node, but never a user', () => {
  assert.ok(denialOf(denial({ name: 'n2' }), marks, 'n2'));
  assert.equal(denialOf(denial({ name: 'n2' }), marks, 'n3'), undefined);
  assert.equal(denialOf(denial({ name: 'n2' }), marks), undefined);
});

test('serial numbers are normalized', () => {
  assert.equal(canonicalSerial('00:0a:b1'), 'AB1');
  assert.equal(canonicalSerial('ab1'), 'AB1');
  assert.equal(canonicalSerial('00'), '0');
});
