// CRLs, verified with openssl, @peculiar/x509 and Stockade's parser.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { issueUser } from '#certs-tool/pki/authority.ts';
import { createRevocationList, parseCrl } from '#certs-tool/pki/crl.ts';
import { parseCertificate } from '#certs-tool/x509/certificate.ts';
import { parsePem } from '#certs-tool/x509/der.ts';
import {
  ada,
  clientCa,
  cluster,
  now,
  openssl,
  peerCa,
  temporaryDirectory,
  withoutOpenssl,
} from '#test/certs-tool/fixture.ts';
import 'reflect-metadata';
import * as peculiar from '@peculiar/x509';

const users = [1, 2].map(() => issueUser({ authority: clientCa, cluster, name: ada, now }));
const [revokedPem, validPem] = users.map(({ certificate }) => certificate);
assert.ok(revokedPem !== undefined && validPem !== undefined);
const { serial } = parseCertificate(revokedPem);
const list = createRevocationList({
  authority: clientCa,
  kind: 'client',
  cluster,
  number: 300,
  revoked: [
    { serial, revokedAt: new Date('2026-05-05T05:05:05Z'), reason: 'keyCompromise' },
    { serial: 'ff01', revokedAt: new Date('2026-05-06T05:05:05Z'), reason: 'unspecified' },
  ],
  now,
});
const empty = createRevocationList({
  authority: clientCa,
  kind: 'client',
  cluster,
  number: 1,
  revoked: [],
  now,
});
const skip = withoutOpenssl;

test('openssl verifies a list and reads version, number, reasons and dates', {
  skip,
}, (context) => {
  const directory = temporaryDirectory(context);
  const [path, ca] = [join(directory, 'list.crl'), join(directory, 'ca.crt')];
  writeFileSync(path, list);
  writeFileSync(ca, clientCa.certificate);
  const { text } = openssl('crl', '-in', path, '-CAfile', ca, '-noout', '-text');
  assert.match(text, /verify OK/);
  assert.match(text, /Version 2 \(0x1\)/);
  assert.match(text, /Last Update: Jun {2}1 11:55:00 2026 GMT/);
  assert.match(text, /Next Update: Jul {2}1 12:00:00 2026 GMT/);
  assert.match(text, /X509v3 CRL Number: ?\n\s+300\n/);
  const keyId = parseCertificate(clientCa.certificate).extensions.keyId ?? '';
  const colonHex = keyId.toUpperCase().match(/../g)?.join(':');
  assert.ok(text.includes(`X509v3 Authority Key Identifier: \n                ${colonHex}`), text);
  const entries = text.slice(text.indexOf('Revoked Certificates:'));
  assert.match(
    entries.replace(/\s+/g, ' '),
    new RegExp(
      `Serial Number: ${serial.toUpperCase()} Revocation Date: May 5 05:05:05 2026 GMT ` +
        'CRL entry extensions: X509v3 CRL Reason Code: Key Compromise ' +
        'Serial Number: FF01 Revocation Date: May 6 05:05:05 2026 GMT Signature',
    ),
  );
});

test('openssl -crl_check rejects only the revoked certificate', {
  skip,
}, (context) => {
  const directory = temporaryDirectory(context);
  const writeFile = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  const common = [
    ...['verify', '-x509_strict', '-crl_check', '-attime', String(now.getTime() / 1000 + 60)],
    ...['-CAfile', writeFile('ca', clientCa.certificate)],
  ].map((argument) => argument.replace(/\.\d+$/, ''));
  const verify = (crl: string, leaf: string) =>
    openssl(...common, '-CRLfile', writeFile('crl', crl), writeFile('leaf', leaf));
  assert.match(verify(list, revokedPem).text, /certificate revoked/);
  assert.equal(verify(list, validPem).status, 0, verify(list, validPem).text);
  assert.equal(verify(empty, revokedPem).status, 0, verify(empty, revokedPem).text);
});

test('@peculiar/x509 reads a list, verifies it and finds the serial', async () => {
  const crl = new peculiar.X509Crl(list);
  const authority = new peculiar.X509Certificate(clientCa.certificate);
  const otherCa = new peculiar.X509Certificate(peerCa.certificate);
  assert.ok(await crl.verify({ publicKey: authority }));
  assert.ok(!(await crl.verify({ publicKey: otherCa })));
  assert.deepEqual(
    crl.entries.map((entry) => [entry.serialNumber, entry.reason]),
    [
      [serial, peculiar.X509CrlReason.keyCompromise],
      ['ff01', undefined],
    ],
  );
});

test('the parser returns the fields of a CRL and verifies its signer', () => {
  const [block] = parsePem(list);
  assert.ok(block !== undefined);
  const crl = parseCrl(block);
  assert.deepEqual(crl.serials, [serial, 'ff01']);
  assert.equal(crl.number, 300);
  assert.equal(crl.nextUpdate.toISOString(), '2026-07-01T12:00:00.000Z');
  const keyOf = (pem: string) => parseCertificate(pem).certificate.publicKey;
  assert.ok(crl.isSignedBy(keyOf(clientCa.certificate)));
  assert.ok(!crl.isSignedBy(keyOf(peerCa.certificate)));
});

test('REV-05 a truncated or malformed CRL is rejected', () => {
  const [block] = parsePem(list);
  assert.ok(block !== undefined);
  for (const bytes of [block.bytes.subarray(0, -1), Buffer.alloc(0), Buffer.from('garbage')]) {
    assert.throws(() => parseCrl({ label: block.label, bytes }), {
      code: 'certificate_invalid',
    });
  }
});

test('a CRL with the wrong CA or an excessive lifetime is not signed', () => {
  const request = { authority: clientCa, cluster, number: 1, revoked: [], now };
  assert.throws(() => createRevocationList({ ...request, kind: 'peer' }), {
    code: 'certificate_invalid',
  });
  assert.throws(() => createRevocationList({ ...request, kind: 'client', validDays: 367 }), {
    code: 'config_invalid',
  });
});
