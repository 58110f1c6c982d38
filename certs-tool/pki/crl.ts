// Certificate revocation lists (RFC 5280 5), version 2, one for each authority. Peers are
// evicted by the cluster's own deny-list; a list is for clients and for what reads X.509 only.

import { type KeyObject, randomBytes, verify } from 'node:crypto';
import {
  isOurAlgorithm,
  type NameView,
  nameFrom,
  signatureAlgorithm,
  signed,
} from '#certs-tool/x509/certificate.ts';
import {
  copyOf,
  DerError,
  type DerValue,
  derFrom,
  hexIntegerOf,
  type PemBlock,
  partsOf,
  pemOf,
  sequence,
  smallInteger,
  smallIntegerOf,
  tagSequence,
  time,
  timeOf,
  unsignedInteger,
  wholeBytesOf,
} from '#certs-tool/x509/der.ts';
import {
  authorityKeyIdentifier,
  crlNumber,
  extensionsFrom,
  extensionsUnder,
  reasonCode,
} from '#certs-tool/x509/extensions.ts';
import { oidCrlNumber } from '#certs-tool/x509/oid.ts';
import { backdateMs, type Lifetime, lifetimeMs } from '#certs-tool/x509/profile.ts';
import { CodedError } from '#errors.ts';
import type { ClusterId } from '#identity/cluster-id.ts';
import { type Authority, type AuthorityKind, openAuthority } from './authority.ts';

/** Reasons that make sense here, with their number in RFC 5280 5.3.1. */
export const revocationReasons = {
  unspecified: 0,
  keyCompromise: 1,
  affiliationChanged: 3,
  superseded: 4,
  cessationOfOperation: 5,
} as const;

/** A reason by its name. */
export type RevocationReason = keyof typeof revocationReasons;

/** A text that is one of the names. */
export const isRevocationReason = (text: string): text is RevocationReason =>
  Object.hasOwn(revocationReasons, text);

/** One revoked certificate. */
export interface Revocation {
  /** Lower-case hexadecimal. */
  readonly serial: string;
  readonly revokedAt: Date;
  readonly reason: RevocationReason;
}

/** What a list is made from. */
export interface RevocationListRequest {
  readonly authority: Authority;
  readonly kind: AuthorityKind;
  readonly cluster: ClusterId;
  /** Must be above the number of every earlier list of this authority. */
  readonly number: number;
  readonly revoked: readonly Revocation[];
  /** Days until the next list is due; readers refuse every certificate after that. */
  readonly validDays?: number;
  readonly now?: Date;
}

/** An expired list locks everybody out, so it lives long; a new one can be made on any day. */
export const revocationListLifetime: Lifetime = { days: 30, daysMax: 366, spread: 0 };

const entry = ({ serial, revokedAt, reason }: Revocation): DerValue =>
  sequence(
    unsignedInteger(Buffer.from(serial, 'hex')),
    time(revokedAt),
    // RFC 5280 5.3.1: leave the extension out rather than write "unspecified".
    reason === 'unspecified' ? undefined : sequence(reasonCode(revocationReasons[reason])),
  );

/**
 * A list as PEM.
 *
 * @throws CodedError `certificate_invalid` when the authority cannot be used, `config_invalid`
 * when the lifetime is out of bounds
 */
export const createRevocationList = (request: RevocationListRequest): string => {
  const { now = new Date(), revoked } = request;
  const { key, keyId, view } = openAuthority(request.authority, request, now);
  const life = lifetimeMs(revocationListLifetime, request.validDays, randomBytes);
  const toBeSigned = sequence(
    smallInteger(1),
    signatureAlgorithm(),
    copyOf(view.subject.node),
    time(new Date(now.getTime() - backdateMs)),
    time(new Date(now.getTime() + life)),
    revoked.length === 0 ? undefined : sequence(...revoked.map(entry)),
    extensionsUnder(0, [authorityKeyIdentifier(keyId), crlNumber(request.number)]),
  );
  return pemOf('X509 CRL', signed(toBeSigned, key));
};

// Reads a revocation list into plain data, for showing it and for checking its dates.

/** A list of 100,000 entries is about 5 MiB. */
const listBytesMax = 8 * 1024 * 1024;

/** What a list says. */
export interface RevocationListView {
  readonly issuer: NameView;
  readonly authorityKeyId: string | undefined;
  readonly number: number | undefined;
  readonly thisUpdate: Date;
  readonly nextUpdate: Date;
  /** Lower-case hexadecimal, in the list's order. */
  readonly serials: readonly string[];
  /** Whether `key` signed it, with the one algorithm of this product. */
  readonly isSignedBy: (key: KeyObject) => boolean;
}

const viewOf = (der: Buffer): RevocationListView => {
  const [list, algorithm, signature] = partsOf(derFrom(der));
  const [version, , issuer, thisUpdate, nextUpdate, ...rest] = partsOf(list);
  if (list === undefined || smallIntegerOf(version) !== 1)
    throw new DerError('it is not version 2');
  const revoked = rest.find((part) => part.tag === tagSequence);
  const extensions = extensionsFrom(rest.find((part) => part.tag === 0xa0)?.children[0]);
  const number = extensions.all.find(({ oid }) => oid === oidCrlNumber);
  const ours = isOurAlgorithm(algorithm);
  const bytes = wholeBytesOf(signature);
  return {
    issuer: nameFrom(issuer),
    authorityKeyId: extensions.authorityKeyId,
    number: number === undefined ? undefined : smallIntegerOf(derFrom(number.value)),
    thisUpdate: timeOf(thisUpdate),
    nextUpdate: timeOf(nextUpdate),
    serials:
      revoked === undefined ? [] : revoked.children.map((one) => hexIntegerOf(partsOf(one)[0])),
    isSignedBy: (key) => ours && verify('sha256', list.bytes, key, bytes),
  };
};

/** @throws CodedError `certificate_invalid` when the block is not a revocation list */
export const revocationListFrom = ({ bytes }: PemBlock): RevocationListView => {
  try {
    if (bytes.length > listBytesMax) throw new DerError('it is too large');
    return viewOf(bytes);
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
