// CSR validation, mostly with hostile input.
import assert from 'node:assert/strict';
import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
} from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { createCsr, validateCsr } from '#certs-tool/pki/csr.ts';
import type { Holder } from '#certs-tool/pki/holder.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import {
  ada,
  cluster,
  n1,
  needsOpenssl,
  openssl,
  otherCluster,
  peerCa,
  temporaryDirectory,
} from '#test/certs-tool/fixture.ts';
import {
  authorityConstraints,
  authorityKeyUsage,
  bitString,
  booleanTrue,
  type DerValue,
  encodeDer,
  leafName,
  objectIdentifier,
  octetString,
  oidExtensionRequest,
  oidSubjectAltName,
  publicKeyInfo,
  sequence,
  setOf,
  signDer,
  smallInteger,
  subjectAltName,
  tagged,
  taggedBytes,
} from '#test/security/tls/der.ts';
import 'reflect-metadata';
import * as peculiar from '@peculiar/x509';
import { encodePem } from '#security/tls/pem.ts';

const holder: Holder = { kind: 'node', name: n1 };
const ownUri = `spiffe://${cluster}/node/n1`;
const key = newPrivateKey();
const privateKey = createPrivateKey(key);

interface Parts {
  readonly subject?: DerValue;
  readonly extensions?: readonly DerValue[];
  readonly attributes?: readonly DerValue[];
  readonly keyInfo?: DerValue;
  readonly signer?: KeyObject;
}

/** Builds an arbitrary CSR, correctly signed unless `signer` is another key. */
const forge = ({ subject, extensions, attributes, keyInfo, signer }: Parts): string => {
  const extensionRequest = sequence(
    objectIdentifier(oidExtensionRequest),
    setOf(sequence(...(extensions ?? []))),
  );
  const info = sequence(
    smallInteger(0),
    subject ?? leafName('n1'),
    keyInfo ?? publicKeyInfo(createPublicKey(privateKey)),
    tagged(0, ...(attributes ?? [extensionRequest])),
  );
  return encodePem('CERTIFICATE REQUEST', signDer(info, signer ?? privateKey));
};

/** Builds a subjectAltName with any number of URIs. */
const uris = (...texts: readonly string[]): DerValue =>
  sequence(
    objectIdentifier(oidSubjectAltName),
    octetString(encodeDer(sequence(...texts.map((text) => taggedBytes(6, Buffer.from(text)))))),
  );

const reasons = {
  too_large: /larger than/,
  malformed: /malformed|exactly one PEM/,
  key_type: /not an ECDSA P-256 key/,
  bad_signature: /not signed by its own key/,
  asks_for_authority: /requests CA rights/,
  two_uris: /more than one identity/,
  other_name: /another holder|unsupported type of name|common name/,
};

const reasonOf = (pem: string): string => {
  try {
    validateCsr(pem, holder, cluster);
    return 'accepted';
  } catch (error) {
    assert.ok(error instanceof CodedError, String(error));
    return (
      Object.entries(reasons).find(([, text]) => text.test(error.message))?.[0] ?? error.message
    );
  }
};

test('a valid CSR yields its key, and its hosts for display', () => {
  const hosts = ['evil.example', '10.6.6.6'];
  const validation = validateCsr(createCsr(holder, cluster, hosts, key), holder, cluster);
  assert.deepEqual(validation.hosts, hosts);
  assert.ok(validation.publicKey.equals(createPublicKey(key)));
});

test('openssl and @peculiar/x509 verify the signature of a CSR', needsOpenssl, async (context) => {
  const request = createCsr(holder, cluster, ['n1.lan'], key);
  const path = join(temporaryDirectory(context), 'request.csr');
  writeFileSync(path, request);
  const { text, status } = openssl('req', '-in', path, '-verify', '-noout', '-text');
  assert.equal(status, 0, text);
  assert.match(text, /verify OK/);
  assert.match(text, new RegExp(`URI:${ownUri}, DNS:n1.lan`));
  assert.ok(await new peculiar.Pkcs10CertificateRequest(request).verify());
});

test('a CSR created by openssl is accepted', needsOpenssl, (context) => {
  const directory = temporaryDirectory(context);
  writeFileSync(join(directory, 'key'), key);
  const { status, text } = openssl(
    ...['req', '-new', '-key', join(directory, 'key'), '-subj', '/CN=n1'],
    ...['-addext', 'subjectAltName=DNS:n1.lan', '-out', join(directory, 'csr')],
  );
  assert.equal(status, 0, text);
  assert.equal(reasonOf(readFileSync(join(directory, 'csr'), 'utf8')), 'accepted');
});

test('TLS-24 a request to become a CA, or to sign certificates or lists, is refused', () => {
  assert.equal(reasonOf(forge({ extensions: [authorityConstraints()] })), 'asks_for_authority');
  assert.equal(reasonOf(forge({ extensions: [authorityKeyUsage()] })), 'asks_for_authority');
});

test('ID-02 a CSR with two URIs is rejected even if both are correct', () => {
  const other = `spiffe://${cluster}/node/n2`;
  assert.equal(reasonOf(forge({ extensions: [uris(ownUri, other)] })), 'two_uris');
  assert.equal(reasonOf(forge({ extensions: [uris(ownUri, ownUri)] })), 'two_uris');
});

test('T13 a request for another name, kind or cluster is refused', () => {
  for (const uri of [
    `spiffe://${cluster}/node/n2`,
    `spiffe://${cluster}/user/n1`,
    `spiffe://${otherCluster}/node/n1`,
    `${ownUri}/`,
    `${ownUri}?`,
    `${ownUri}\u0007`,
    'https://n1',
    '',
  ]) {
    assert.equal(reasonOf(forge({ extensions: [uris(uri)] })), 'other_name', uri);
  }
  assert.equal(reasonOf(forge({ subject: leafName('n2') })), 'other_name');
  assert.equal(reasonOf(createCsr({ kind: 'user', name: ada }, cluster, [], key)), 'other_name');
});

test('a CSR with an email address or another unsupported name is rejected', () => {
  const mail = sequence(
    objectIdentifier(oidSubjectAltName),
    octetString(encodeDer(sequence(taggedBytes(1, Buffer.from('root@example.com'))))),
  );
  assert.equal(reasonOf(forge({ extensions: [mail] })), 'other_name');
});

test('a request that another key has signed is refused', () => {
  const signer = createPrivateKey(newPrivateKey());
  assert.equal(reasonOf(forge({ signer })), 'bad_signature');
});

test('a request that was changed after signing is refused', () => {
  const bytes = Buffer.from(forge({}).split('\n').slice(1, -2).join(''), 'base64');
  const offset = bytes.indexOf('n1');
  bytes.write('n2', offset);
  assert.equal(reasonOf(encodePem('CERTIFICATE REQUEST', bytes)), 'bad_signature');
});

test('TLS-23 a key that is not ECDSA on P-256 is refused', () => {
  const keys = [
    generateKeyPairSync('rsa', { modulusLength: 2048 }),
    generateKeyPairSync('ec', { namedCurve: 'P-384' }),
    generateKeyPairSync('ec', { namedCurve: 'secp256k1' }),
    generateKeyPairSync('ed25519'),
  ];
  for (const { publicKey } of keys) {
    const keyInfo = publicKeyInfo(publicKey);
    assert.equal(reasonOf(forge({ keyInfo })), 'key_type');
  }
  const unknown = sequence(sequence(objectIdentifier('1.2.3')), bitString(new Uint8Array(32)));
  assert.equal(reasonOf(forge({ keyInfo: unknown })), 'malformed');
});

test('TLS-23 an RSA CSR is rejected for its key type', needsOpenssl, (context) => {
  const path = join(temporaryDirectory(context), 'csr');
  const { status, text } = openssl(
    ...['req', '-new', '-newkey', 'rsa:2048', '-nodes', '-keyout', `${path}.key`],
    ...['-subj', '/CN=n1', '-out', path],
  );
  assert.equal(status, 0, text);
  assert.equal(reasonOf(readFileSync(path, 'utf8')), 'key_type');
});

test('TLS-25 an oversized CSR is rejected before parsing', () => {
  const names = Array.from({ length: 10_000 }, (_, index) => `spiffe://${index}`);
  assert.equal(reasonOf(forge({ extensions: [uris(...names)] })), 'too_large');
  assert.equal(reasonOf('-----BEGIN '.repeat(1_000_000)), 'too_large');
});

test('anything but a single well-formed CSR is rejected as malformed', () => {
  const extensionRequest = sequence(
    objectIdentifier(oidExtensionRequest),
    setOf(sequence(uris(ownUri))),
  );
  const duplicated = sequence(uris(ownUri), uris(ownUri));
  for (const [message, pem] of [
    ['empty', ''],
    ['prose', 'hello'],
    ['a certificate', peerCa.certificate],
    ['two requests', forge({}) + forge({})],
    ['no DER', encodePem('CERTIFICATE REQUEST', Buffer.from('hello'))],
    ['two attributes for extensions', forge({ attributes: [extensionRequest, extensionRequest] })],
    [
      'an extension twice',
      forge({ attributes: [sequence(objectIdentifier(oidExtensionRequest), setOf(duplicated))] }),
    ],
    [
      'no attributes',
      encodePem('CERTIFICATE REQUEST', signDer(sequence(smallInteger(0)), privateKey)),
    ],
    ['an extension that is a flag alone', forge({ extensions: [sequence(booleanTrue())] })],
  ] as const) {
    assert.equal(reasonOf(pem), 'malformed', message);
  }
});

test('a request with any one byte changed is refused', () => {
  const bytes = Buffer.from(
    forge({ extensions: [subjectAltName(ownUri, [])] })
      .split('\n')
      .slice(1, -2)
      .join(''),
    'base64',
  );
  for (const offset of bytes.keys()) {
    for (const change of [0x01, 0x02, 0x04, 0x20, 0x80, 0xff]) {
      const changed = Buffer.from(bytes);
      changed[offset] = (changed[offset] ?? 0) ^ change;
      const reason = reasonOf(encodePem('CERTIFICATE REQUEST', changed));
      assert.notEqual(reason, 'accepted', `byte ${offset} changed by ${change}`);
    }
  }
});
