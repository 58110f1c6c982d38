// Says whether the deny list excludes a member. An entry names a node, or one certificate. The
// cluster record has a member's key, but not its certificates, of which several may have that key.
import type { DeniedRecord, MemberRecord } from '#protocol/member.ts';
import { type CertificateId, isDeniedBy } from '#security/tls/deny-list.ts';

type Denial = Pick<DeniedRecord, 'name' | 'serial' | 'issuer' | 'keyPin'>;
type Member = Pick<MemberRecord, 'name' | 'keyPin'>;

/** Whether a node is denied with any certificate, so that a new one would not help it. */
export const isNameDenied = (denied: readonly Denial[], name: string): boolean =>
  denied.some((denial) => denial.name === name);

/**
 * Whether an entry excludes a member.
 *
 * @param certificates those that the member is known to present. Without any, an entry for a
 *   certificate with the member's key counts, and the result depends only on the cluster record.
 */
export const deniesMember = (
  denial: Denial,
  { name, keyPin }: Member,
  certificates: readonly CertificateId[] = [],
): boolean => {
  if (denial.name !== '') return denial.name === name;
  if (certificates.length === 0) return denial.keyPin === keyPin;
  return certificates.some((certificate) => isDeniedBy(denial, certificate));
};
