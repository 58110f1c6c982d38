// Builds and parses version 2 certificate revocation lists (RFC 5280 5). CRLs are for clients and
// other X.509 software; a running cluster uses its replicated deny list.

import { type KeyObject, randomBytes, verify } from 'node:crypto';
import {
  isSupportedAlgorithm,
  type ParsedName,
  parseName,
  signatureAlgorithm,
  signDer,
} from '#certs-tool/x509/certificate.ts';
import {
  copyNode,
  DerError,
  type DerValue,
  decodeAlignedBitString,
  decodeHexInteger,
  decodeSequence,
  decodeSmallInteger,
  decodeTime,
  encodePem,
  type PemBlock,
  parseDer,
  sequence,
  smallInteger,
  tagSequence,
  time,
  unsignedInteger,
} from '#certs-tool/x509/der.ts';
import {
  authorityKeyIdentifier,
  crlNumber,
  parseExtensions,
  reasonCode,
  taggedExtensions,
} from '#certs-tool/x509/extensions.ts';
import { oidCrlNumber } from '#certs-tool/x509/oid.ts';
import { backdateMs, type Lifetime, lifetimeMs } from '#certs-tool/x509/profile.ts';
import { CodedError } from '#errors.ts';
import type { ClusterId } from '#identity/names.ts';
import { type Authority, type AuthorityKind, openAuthority } from './authority.ts';

/** The supported reason codes (RFC 5280 5.3.1). */
export const revocationReasons = {
  unspecified: 0,
  keyCompromise: 1,
  affiliationChanged: 3,
  superseded: 4,
  cessationOfOperation: 5,
} as const;

export type RevocationReason = keyof typeof revocationReasons;

export const isRevocationReason = (text: string): text is RevocationReason =>
  Object.hasOwn(revocationReasons, text);

export interface Revocation {
  /** Lower-case hexadecimal. */
  readonly serial: string;
  readonly revokedAt: Date;
  readonly reason: RevocationReason;
}

export interface RevocationListRequest {
  readonly authority: Authority;
  readonly kind: AuthorityKind;
  readonly cluster: ClusterId;
  /** Must be greater than the number of every earlier CRL of this CA. */
  readonly number: number;
  readonly revoked: readonly Revocation[];
  /** Days until nextUpdate. Verifiers reject all certificates once the CRL has expired. */
  readonly validDays?: number;
  readonly now?: Date;
}

export const revocationListLifetime: Lifetime = { days: 30, daysMax: 366, jitter: 0 };

const encodeEntry = ({ serial, revokedAt, reason }: Revocation): DerValue =>
  sequence(
    unsignedInteger(Buffer.from(serial, 'hex')),
    time(revokedAt),
    // RFC 5280 5.3.1: leave the extension out rather than write "unspecified".
    reason === 'unspecified' ? undefined : sequence(reasonCode(revocationReasons[reason])),
  );

/**
 * Signs a CRL and returns it as PEM.
 *
 * @throws CodedError `certificate_invalid` for an unusable CA, `config_invalid` for an invalid
 *   lifetime
 */
export const createRevocationList = (request: RevocationListRequest): string => {
  const { now = new Date(), revoked } = request;
  const { key, keyId, cert } = openAuthority(request.authority, request, now);
  const validityMs = lifetimeMs(revocationListLifetime, request.validDays, randomBytes);
  const toBeSigned = sequence(
    smallInteger(1),
    signatureAlgorithm(),
    copyNode(cert.subject.node),
    time(new Date(now.getTime() - backdateMs)),
    time(new Date(now.getTime() + validityMs)),
    revoked.length === 0 ? undefined : sequence(...revoked.map(encodeEntry)),
    taggedExtensions(0, [authorityKeyIdentifier(keyId), crlNumber(request.number)]),
  );
  return encodePem('X509 CRL', signDer(toBeSigned, key));
};

/** A list of 100,000 entries is about 5 MiB. */
const crlBytesMax = 8 * 1024 * 1024;

export interface ParsedCrl {
  readonly issuer: ParsedName;
  readonly authorityKeyId: string | undefined;
  readonly number: number | undefined;
  readonly thisUpdate: Date;
  readonly nextUpdate: Date;
  /** Lower-case hexadecimal, in the list's order. */
  readonly serials: readonly string[];
  readonly isSignedBy: (key: KeyObject) => boolean;
}

const parseFields = (der: Buffer): ParsedCrl => {
  const [list, algorithm, signature] = decodeSequence(parseDer(der));
  const [version, , issuer, thisUpdate, nextUpdate, ...rest] = decodeSequence(list);
  if (list === undefined || decodeSmallInteger(version) !== 1)
    throw new DerError('it is not version 2');
  const revoked = rest.find((part) => part.tag === tagSequence);
  const extensions = parseExtensions(rest.find((part) => part.tag === 0xa0)?.children[0]);
  const number = extensions.all.find(({ oid }) => oid === oidCrlNumber);
  const supported = isSupportedAlgorithm(algorithm);
  const signatureBytes = decodeAlignedBitString(signature);
  return {
    issuer: parseName(issuer),
    authorityKeyId: extensions.authorityKeyId,
    number: number === undefined ? undefined : decodeSmallInteger(parseDer(number.value)),
    thisUpdate: decodeTime(thisUpdate),
    nextUpdate: decodeTime(nextUpdate),
    serials:
      revoked === undefined
        ? []
        : revoked.children.map((entry) => decodeHexInteger(decodeSequence(entry)[0])),
    isSignedBy: (key) => supported && verify('sha256', list.bytes, key, signatureBytes),
  };
};

/**
 * Parses a CRL without verifying its signature.
 *
 * @throws CodedError `certificate_invalid` if it is malformed
 */
export const parseCrl = ({ bytes }: PemBlock): ParsedCrl => {
  try {
    if (bytes.length > crlBytesMax) throw new DerError('it is too large');
    return parseFields(bytes);
  } catch (cause) {
    if (!(cause instanceof DerError)) throw cause;
    throw new CodedError(
      'certificate_invalid',
      `a revocation list cannot be read: ${cause.message}`,
      {
        cause,
      },
    );
  }
};
