// Builds invalid certificates. Fields that a test does not override have their normal values.

import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
} from 'node:crypto';
import { clusterIdFrom } from '#base/identity/names.ts';
import { ecdsaWithSha256 } from '#security/tls/build-certificate.ts';
import { encodePem } from '#security/tls/pem.ts';
import {
  authorityConstraints,
  authorityKeyUsage,
  type DerValue,
  encodeDer,
  extendedKeyUsage,
  leafConstraints,
  leafKeyUsage,
  leafName,
  objectIdentifier,
  octetString,
  oidClientAuth,
  oidServerAuth,
  oidSubjectAltName,
  publicKeyInfo,
  sequence,
  signDer,
  smallInteger,
  subjectAltName,
  subjectOf,
  tagged,
  taggedBytes,
  time,
  unsignedInteger,
} from '#test/security/tls/der.ts';
import { type Authority, createAuthority } from '#test/security/tls/test-pki.ts';

export const cluster = clusterIdFrom('0123456789abcdef0123456789abcdef');
export const peerCa = createAuthority({ kind: 'peer', cluster });
const dayMs = 86_400_000;

export interface Changes {
  readonly authority?: Authority;
  /** Default: the one URI of node n2. */
  readonly names?: DerValue | undefined;
  /** Default: server and client. */
  readonly purposes?: readonly string[];
  readonly isAuthority?: boolean;
  readonly keyUsage?: DerValue;
  readonly notBefore?: Date;
  readonly notAfter?: Date;
  readonly serial?: Uint8Array;
  /** Common name; default n2. */
  readonly subject?: string;
  /** The holder's own key (PKCS#8 PEM) in place of a new one. */
  readonly key?: string;
  /** An RSA key in place of P-256. */
  readonly rsaBits?: number;
}

export interface Leaf {
  readonly certificate: string;
  readonly key: string;
}

export const uriOf = (name: string, kind = 'node', clusterId: string = cluster): string =>
  `spiffe://${clusterId}/${kind}/${name}`;

/** Exactly these URIs, as they are. */
export const urisOf = (...uris: readonly string[]): DerValue =>
  sequence(
    objectIdentifier(oidSubjectAltName),
    octetString(
      encodeDer(sequence(...uris.map((uri) => taggedBytes(6, Buffer.from(uri, 'latin1'))))),
    ),
  );

/** Names of a certificate: this URI and the loopback address. */
export const namesOf = (uri: string | undefined): DerValue =>
  subjectAltName(uri, ['127.0.0.1', 'localhost']);

export const issueHostile = (changes: Changes = {}): Leaf => {
  const { authority = peerCa, purposes = [oidServerAuth, oidClientAuth] } = changes;
  const names = 'names' in changes ? changes.names : namesOf(uriOf('n2'));
  const { privateKey, publicKey } = keyPairOf(changes);
  const extensions = [
    changes.isAuthority ? authorityConstraints() : leafConstraints(),
    changes.keyUsage ?? (changes.isAuthority ? authorityKeyUsage() : leafKeyUsage()),
    ...(purposes.length === 0 ? [] : [extendedKeyUsage(purposes)]),
    ...(names === undefined ? [] : [names]),
  ];
  const toBeSigned = sequence(
    tagged(0, smallInteger(2)),
    unsignedInteger(changes.serial ?? Uint8Array.of(0x41, ...randomBytes(15))),
    ecdsaWithSha256,
    subjectOf(authority.certificate),
    sequence(time(changes.notBefore ?? daysFromNow(-1)), time(changes.notAfter ?? daysFromNow(1))),
    leafName(changes.subject ?? 'n2'),
    publicKeyInfo(publicKey),
    tagged(3, sequence(...extensions)),
  );
  return {
    certificate: encodePem('CERTIFICATE', signDer(toBeSigned, createPrivateKey(authority.key))),
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
  };
};

const keyPairOf = ({
  key,
  rsaBits,
}: Pick<Changes, 'key' | 'rsaBits'>): { privateKey: KeyObject; publicKey: KeyObject } => {
  if (key !== undefined) {
    return { privateKey: createPrivateKey(key), publicKey: createPublicKey(key) };
  }
  return rsaBits === undefined
    ? generateKeyPairSync('ec', { namedCurve: 'P-256' })
    : generateKeyPairSync('rsa', { modulusLength: rsaBits });
};

export const daysFromNow = (days: number): Date => new Date(Date.now() + days * dayMs);
