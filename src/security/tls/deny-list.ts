// Matches nodes and certificates against the replicated deny-list: by node name, by serial number,
// or by user and time of issue. Peer connections and the API use the same rules.
import type { X509Certificate } from 'node:crypto';
import { type DeniedRecord, userDenialName } from '#protocol/member.ts';
import { backdateMs, builtInAuthorityOf } from './certificate.ts';

/** The fields by which the deny-list identifies a certificate. */
export interface CertificateId {
  /** Serial number, upper-case hexadecimal without leading zeros. */
  readonly serial: string;
  /** The authority key identifier in lower-case hexadecimal, or empty if none was found. */
  readonly issuer: string;
}

const hexByte = '[0-9a-f]{2}';

/**
 * Finds the authority key identifier (RFC 5280, 4.2.1.1) in the hexadecimal DER of a certificate.
 *
 * Do not replace this with a parser. The result is stored in the deny-list, so every release must
 * compute the same one, or a certificate that one release has denied would be accepted by another.
 * A parser would differ, for example, on an extension of 128 bytes or more, which this misses. A
 * miss is safe: an entry without an issuer denies its serial number for every issuer.
 */
const authorityKeyIdentifier = new RegExp(
  [
    '0603551d23', // The OID 2.5.29.35.
    `04${hexByte}`, // The OCTET STRING of the value, and its length.
    `30${hexByte}`, // The SEQUENCE in it, and its length.
    `80(${hexByte})`, // The field keyIdentifier, and its length.
    `((?:${hexByte}){1,64})`, // Its content, and whatever follows.
  ].join(''),
);

/** Normalizes a serial number to the form stored in the deny-list. */
export const canonicalSerial = (serial: string): string =>
  serial
    .replaceAll(':', '')
    .toUpperCase()
    .replace(/^0+(?=.)/, '');

/** What the deny-list stores about a certificate, and what a presented one is compared by. */
export const certificateIdOf = (certificate: X509Certificate): CertificateId => {
  const [, size = '00', rest = ''] =
    authorityKeyIdentifier.exec(certificate.raw.toString('hex')) ?? [];
  return {
    serial: canonicalSerial(certificate.serialNumber),
    issuer: rest.slice(0, 2 * Number.parseInt(size, 16)),
  };
};

/** Whether a deny-list entry matches the node name or the certificate. */
export const isDeniedBy = (
  denial: Pick<DeniedRecord, 'name' | 'serial' | 'issuer'>,
  { serial, issuer }: CertificateId,
  node?: string,
): boolean => {
  const matchesName = denial.name !== '' && denial.name === node;
  const matchesSerial = denial.serial !== '' && denial.serial === serial;
  const matchesIssuer = denial.issuer === '' || denial.issuer === issuer;
  return matchesName || (matchesSerial && matchesIssuer);
};

/** The first entry that matches the node name or the certificate. */
export const findDenial = (
  denied: readonly DeniedRecord[],
  certificateId: CertificateId,
  node?: string,
): DeniedRecord | undefined => denied.find((denial) => isDeniedBy(denial, certificateId, node));

/**
 * When a certificate was issued, in milliseconds since 1970 by its CA's clock, rounded down to a
 * second. Only the built-in CAs are known to backdate, and by how much.
 */
export const issuedMsOf = ({ validFromDate, issuer }: X509Certificate): number =>
  validFromDate.getTime() + (builtInAuthorityOf(issuer) === undefined ? 0 : backdateMs);

/** The first time at which a CA can issue a certificate that a user's entry does not deny. */
export const firstValidMsOf = ({ deniedMs }: DeniedRecord): number =>
  (Math.floor(deniedMs / 1000) + 1) * 1000;

/** The fields by which the deny list checks the certificate of a client. */
export interface IssuedCertificate extends CertificateId {
  /** See {@link issuedMsOf}. */
  readonly issuedMs: number;
}

/** The deny-list, indexed because the API consults it at each step of a request. */
export class DeniedClients {
  readonly #bySerial: ReadonlyMap<string, readonly DeniedRecord[]>;
  readonly #byName: ReadonlyMap<string, DeniedRecord>;

  constructor(denied: readonly DeniedRecord[]) {
    this.#bySerial = Map.groupBy(denied, ({ serial }) => serial);
    this.#byName = new Map(denied.map((denial) => [denial.name, denial]));
  }

  /** @param user whom the certificate names, if anyone */
  has(certificate: IssuedCertificate, user?: string): boolean {
    const denial = user === undefined ? undefined : this.#byName.get(userDenialName(user));
    if (denial !== undefined && certificate.issuedMs < firstValidMsOf(denial)) return true;
    return findDenial(this.#bySerial.get(certificate.serial) ?? [], certificate) !== undefined;
  }
}
