// A copy of the authority directory lacks the records of what the original issued later: the
// certificates of nodes that joined, were replaced or got other hosts. The CA's own signature on a
// member's certificate is as good as the record, if the certificate is really that member's.
import { loopbackHosts } from '#certs-tool/pki/host.ts';
import { altNamesOf, parseCertificate } from '#certs-tool/pki/parse.ts';
import { authorityOfLeaf, type LeafName, type Report } from '#cluster/renewal/renewal-messages.ts';
import { keyPinOf } from '#security/tls/certificate.ts';
import type { AuthorityDirectory } from './directory.ts';

export interface ReportingMember {
  readonly name: string;
  /** Of its peer key, from the cluster record. */
  readonly keyPin: string | undefined;
  readonly certificates: Report['certificates'];
}

/** The hosts for a member's next certificate. Undefined if only the operator can name them. */
export const provenHosts = (
  authority: AuthorityDirectory,
  member: ReportingMember,
  leaf: LeafName,
): readonly string[] | undefined => {
  const { name, keyPin, certificates } = member;
  if (certificates[leaf] === '') return undefined;
  const records = authority.issued.read();
  const recorded = records.findLast(({ holder, node }) =>
    leaf === 'peer' ? holder === `node:${name}` : node === name,
  )?.hosts;
  const current = parseCertificate(certificates[leaf]);
  const kind = authorityOfLeaf[leaf];
  const generation = authority.issuerOf(kind, current);
  // The key of a retired generation may have leaked.
  const isMissed =
    generation !== undefined &&
    authority.state(kind).trusted.includes(generation) &&
    !records.some(({ serial }) => serial === current.serialNumber.toLowerCase());
  if (!isMissed) return recorded;

  // Certificates are public, so a member could report another's to get its hosts.
  const { hosts } = altNamesOf(current);
  if (leaf === 'peer' && keyPinOf(current) === keyPin) return hosts;
  // An HTTPS certificate names no node, but it is issued with the hosts of the peer certificate.
  const peerHosts = leaf === 'https' ? provenHosts(authority, member, 'peer') : undefined;
  const proven = [...(recorded ?? []), ...(peerHosts ?? []), ...loopbackHosts];
  return hosts.every((host) => proven.includes(host)) ? hosts : undefined;
};
