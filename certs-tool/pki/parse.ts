// Reads certificates and keys, which may be untrusted, with node:crypto.
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { CodedError } from '#base/errors.ts';
import { certificateBlocksIn } from '#security/tls/pem.ts';
import { normalizeAddress } from './host.ts';

/** Parses the first certificate in a PEM text. @throws CodedError `certificate_invalid` */
export const parseCertificate = (pem: string): X509Certificate => {
  try {
    return new X509Certificate(pem);
  } catch (cause) {
    throw new CodedError('certificate_invalid', 'a certificate cannot be read', { cause });
  }
};

/** Parses all certificates in a PEM text. @throws CodedError `certificate_invalid` */
export const parseCertificates = (pem: string): readonly X509Certificate[] =>
  certificateBlocksIn(pem).map(parseCertificate);

export const isP256 = (key: KeyObject): boolean =>
  key.asymmetricKeyDetails?.namedCurve === 'prime256v1';

/** @throws CodedError `certificate_invalid` unless it is an unencrypted ECDSA P-256 key */
export const parsePrivateKey = (pem: string): KeyObject => {
  try {
    const key = createPrivateKey(pem);
    if (isP256(key)) return key;
  } catch {
    // Reported below.
  }
  throw new CodedError('certificate_invalid', 'a private key cannot be used', {
    hint: 'use an ECDSA P-256 key in an unencrypted PKCS#8 PEM file; to decrypt one, run: openssl pkey -in FILE -out NEW_FILE',
  });
};

/** The common names in `subject` or `issuer`, with control characters escaped. */
export const commonNameOf = (name: string | undefined): string =>
  [...(name ?? '').matchAll(/^CN=(.*)$/gm)].map(([, value]) => value).join(', ');

export interface AltNames {
  readonly uris: readonly string[];
  /** DNS names and IP addresses. */
  readonly hosts: readonly string[];
  readonly hasOthers: boolean;
}

/** The subject alternative names. Node.js escapes commas and control characters in them. */
export const altNamesOf = ({
  subjectAltName,
}: Pick<X509Certificate, 'subjectAltName'>): AltNames => {
  const names = subjectAltName?.split(', ') ?? [];
  const valuesOf = (type: RegExp): string[] =>
    names.filter((name) => type.test(name)).map((name) => name.replace(type, ''));
  const uris = valuesOf(/^URI:/);
  const hosts = valuesOf(/^(?:DNS|IP Address):/).map(normalizeAddress);
  return { uris, hosts, hasOthers: names.length > uris.length + hosts.length };
};

/** Escapes everything except printable ASCII, so that untrusted text is safe to print. */
export const escapeUntrusted = (text: string): string =>
  text.replace(/[^\x20-\x7e]/gu, (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`);
