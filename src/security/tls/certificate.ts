// Certificate checks that OpenSSL leaves to the application. By itself it accepts a client
// certificate without an extended key usage, a leaf that is a CA, and any number of names.

import { hash, type KeyObject, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { type CertificateIdentity, identityFromUri } from '#base/identity/certificate-uri.ts';
import { type ClusterId, clusterIdFrom } from '#base/identity/names.ts';
import { childElementsOf, type DerElement, explicitTag, firstElementIn } from './der-elements.ts';
import { certificateBlocksIn, encodePem } from './pem.ts';

/** Extended key usages (RFC 5280, 4.2.1.12). */
export const purpose = {
  serverAuth: '1.3.6.1.5.5.7.3.1',
  clientAuth: '1.3.6.1.5.5.7.3.2',
} as const;

/** Why a certificate or its connection does not establish an identity. */
export type IdentityRefusal =
  | 'not_authorized'
  | 'session_reused'
  | 'wrong_protocol'
  | 'no_certificate'
  | 'malformed'
  | 'certificate_authority'
  | 'wrong_purpose'
  | 'wrong_key_usage'
  | 'bad_serial'
  | 'names_unreadable'
  | 'not_one_uri'
  | 'uri_malformed'
  | 'other_cluster'
  | 'other_kind'
  | 'other_name';

export interface Refused {
  readonly kind: 'refused';
  readonly reason: IdentityRefusal;
}

export const refusedFor = (reason: IdentityRefusal): Refused => ({ kind: 'refused', reason });

/** The certificates of a PEM text, in order. @throws OpenSSL's error if one is malformed */
export const parseCertificateBlocks = (pem: string): readonly X509Certificate[] =>
  certificateBlocksIn(pem).map((block) => new X509Certificate(block));

/**
 * Use this instead of `new X509Certificate(der)`, which first searches the bytes for PEM text. If a
 * field held such text, it would return that inner certificate, which has not been verified.
 * @throws OpenSSL's error if the certificate is malformed
 */
export const parseCertificateDer = (der: Buffer): X509Certificate =>
  new X509Certificate(encodePem('CERTIFICATE', der));

/** The peer CA signs nodes. The client CA signs HTTPS servers and users. */
export const authorityKinds = ['peer', 'client'] as const;
export type AuthorityKind = (typeof authorityKinds)[number];

/** One generation of a built-in CA. */
export interface AuthorityIdentity {
  readonly kind: AuthorityKind;
  readonly cluster: ClusterId;
  /** Starts at 1 and increases with each rotation. */
  readonly generation: number;
}

/** The built-in CAs start validity this far in the past, to tolerate clock skew. */
export const backdateMs = 5 * 60 * 1000;

/** Parses `subject` or `issuer`. Returns undefined unless it is the name of a built-in CA. */
export const builtInAuthorityOf = (name: string): AuthorityIdentity | undefined => {
  const [, cluster, kind, generation] =
    /^CN=([0-9a-f]{32}) (peer|client) CA g([1-9][0-9]{0,5})$/m.exec(name) ?? [];
  if (cluster === undefined) return undefined;
  return {
    kind: kind === 'peer' ? 'peer' : 'client',
    cluster: clusterIdFrom(cluster),
    generation: Number(generation),
  };
};

/** Whether `issuer` signed `certificate` and may sign certificates at all. */
export const isIssuedBy = (certificate: X509Certificate, issuer: X509Certificate): boolean =>
  issuer.ca && certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);

/** SHA-256 of the public key (SPKI) in lower-case hexadecimal, as stored in member records. */
export const publicKeyPinOf = (key: KeyObject): string =>
  hash('sha256', key.export({ type: 'spki', format: 'der' }), 'hex');

/** The {@link publicKeyPinOf} of a certificate's key. */
export const keyPinOf = ({ publicKey }: X509Certificate): string => publicKeyPinOf(publicKey);

/** Milliseconds since 1970 after which the certificate is expired. */
export const notAfterMsOf = (certificate: X509Certificate): number =>
  certificate.validToDate.getTime();

/** The OIDs of RFC 5280, 4.2.1.9 and 4.2.1.3, as DER encodes them. */
const basicConstraintsOid = Buffer.of(0x55, 0x1d, 19);
const keyUsageOid = Buffer.of(0x55, 0x1d, 15);
const booleanTag = 1;

/** The value of an extension that Node has no accessor for. */
const extensionOf = (certificate: X509Certificate, oid: Buffer): DerElement | undefined => {
  const [toBeSigned] = childElementsOf(firstElementIn(certificate.raw));
  const extensionsField = childElementsOf(toBeSigned).find(({ tag }) => tag === explicitTag(3));
  const [extensions] = childElementsOf(extensionsField);
  const fields = childElementsOf(extensions)
    .map(childElementsOf)
    .find(([id]) => id?.content.equals(oid));
  // An extension is its OID, an optional flag `critical`, and a string with the DER of its value.
  const value = fields?.at(-1);
  return value && firstElementIn(value.content);
};

/** Node's `ca` is false for a certificate that has CA:TRUE but lacks keyCertSign. */
const hasCaConstraint = (certificate: X509Certificate): boolean => {
  const [isCa] = childElementsOf(extensionOf(certificate, basicConstraintsOid));
  return isCa?.tag === booleanTag && isCa.content[0] !== 0;
};

/** Bits in the first byte of keyUsage (RFC 5280, 4.2.1.3). */
const digitalSignature = 0x80;
const certificateOrCrlSign = 0x04 | 0x02;

/**
 * Whether the key may sign handshakes but not certificates or CRLs. OpenSSL would accept a server
 * key that is limited to keyEncipherment, which TLS 1.3 never uses.
 */
const mayOnlySign = (certificate: X509Certificate): boolean => {
  const keyUsage = extensionOf(certificate, keyUsageOid);
  if (keyUsage === undefined) return true;
  const [_unusedBits, bits = 0] = keyUsage.content;
  return (bits & digitalSignature) !== 0 && (bits & certificateOrCrlSign) === 0;
};

/**
 * Checks a leaf certificate. It must list all `purposes`, must not be a CA, and needs a signing key
 * and a positive serial number (for the deny-list).
 */
export const leafRefusal = (
  certificate: X509Certificate,
  purposes: readonly string[],
): Refused | undefined => {
  if (certificate.ca || hasCaConstraint(certificate)) return refusedFor('certificate_authority');
  // Node's `keyUsage` holds the *extended* key usages; undefined when there are none.
  const usages: readonly string[] = certificate.keyUsage ?? [];
  if (!purposes.every((oid) => usages.includes(oid))) return refusedFor('wrong_purpose');
  if (!mayOnlySign(certificate)) return refusedFor('wrong_key_usage');
  const { serialNumber } = certificate;
  const isPositive = /^[0-9A-F]+$/.test(serialNumber) && !/^0+$/.test(serialNumber);
  if (!isPositive) return refusedFor('bad_serial');
  return undefined;
};

/** Returns the identity in a certificate that passes `leafRefusal` and has one Stockade URI. */
export const certificateIdentityOf = (
  certificate: X509Certificate,
  purposes: readonly string[],
): CertificateIdentity | Refused => {
  const refusal = leafRefusal(certificate, purposes);
  if (refusal !== undefined) return refusal;
  const names = certificate.subjectAltName ?? '';
  // Node quotes names that contain commas, quotes or control characters. Valid names have none, and
  // refusing them here means that the split below cannot take part of a name for a URI.
  if (/["\\]/.test(names)) return refusedFor('names_unreadable');
  const uris = names.split(', ').filter((token) => token.startsWith('URI:'));
  const [uri] = uris;
  if (uri === undefined || uris.length !== 1) return refusedFor('not_one_uri');
  return identityFromUri(uri.slice('URI:'.length)) ?? refusedFor('uri_malformed');
};

/**
 * Whether the chain presented on a connection, leaf first, still leads to a CA in `ca` (PEM), which
 * can be reloaded while connections stay open. Expiry is checked separately, with a grace period.
 */
export const isStillTrusted = (chain: readonly X509Certificate[], ca: string): boolean => {
  const authorities = parseCertificateBlocks(ca);
  for (const [depth, link] of chain.entries()) {
    if (authorities.some((authority) => isIssuedBy(link, authority))) return true;
    const issuer = chain[depth + 1];
    if (issuer === undefined || !isIssuedBy(link, issuer)) return false;
  }
  return false;
};

/** Always allowed: no other site can own these names, and port forwarding uses them. */
const loopback = ['localhost', '127.0.0.1', '::1'];

/** Bounds the cache, since a wildcard certificate matches any number of names. */
const cachedHostsMax = 1000;

/**
 * Returns a check for the `Host` header, as a defence against DNS rebinding. The check takes a
 * lower-case name without port or brackets.
 * @param allowHosts `http.allowHosts`
 * @param certificate returns the current HTTPS certificate as PEM
 */
export const knownHosts = (
  allowHosts: readonly string[],
  certificate: () => string,
): ((host: string) => boolean) => {
  const fixedHosts = new Set([...loopback, ...allowHosts]);
  let cache: { pem: string; parsed: X509Certificate; matchedHosts: Set<string> } | undefined;
  return (host) => {
    if (fixedHosts.has(host)) return true;
    const pem = certificate();
    if (cache?.pem !== pem)
      cache = { pem, parsed: new X509Certificate(pem), matchedHosts: new Set() };
    const { parsed, matchedHosts } = cache;
    if (matchedHosts.has(host)) return true;
    // `checkHost` would take a leading dot to mean any subdomain, and would throw on a NUL.
    if (!/^[\w:][\w.:-]*$/.test(host)) return false;
    const matchedName = isIP(host) === 0 ? parsed.checkHost(host) : parsed.checkIP(host);
    if (matchedName === undefined) return false;
    if (matchedHosts.size < cachedHostsMax) matchedHosts.add(host);
    return true;
  };
};
