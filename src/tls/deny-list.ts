// Matches nodes and certificates against the replicated deny-list, by node name or serial number.
// Peer connections and the API use the same rules.
import type { X509Certificate } from 'node:crypto';
import type { DeniedRecord } from '#protocol/member.ts';

/** The fields by which the deny-list identifies a certificate. */
export interface CertificateId {
  /** Serial number, upper-case hexadecimal without leading zeros. */
  readonly serial: string;
  /** The authority key identifier in lower-case hexadecimal, or empty if absent. */
  readonly issuer: string;
}

/** authorityKeyIdentifier with a keyIdentifier (RFC 5280, 4.2.1.1), its DER in hexadecimal. */
const authorityKeyIdentifier =
  /0603551d2304[0-9a-f]{2}30[0-9a-f]{2}80([0-9a-f]{2})((?:[0-9a-f]{2}){1,64})/;

/** Normalizes a serial number to the form stored in the deny-list. */
export const canonicalSerial = (serial: string): string =>
  serial
    .replaceAll(':', '')
    .toUpperCase()
    .replace(/^0+(?=.)/, '');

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
): boolean =>
  (denial.name !== '' && denial.name === node) ||
  (denial.serial !== '' &&
    denial.serial === serial &&
    (denial.issuer === '' || denial.issuer === issuer));

/** The first entry that matches the node name or the certificate. */
export const findDenial = (
  denied: readonly DeniedRecord[],
  certificateId: CertificateId,
  node?: string,
): DeniedRecord | undefined => denied.find((denial) => isDeniedBy(denial, certificateId, node));
