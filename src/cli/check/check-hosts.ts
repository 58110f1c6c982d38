// Compares the hosts in the voters' HTTPS certificates, because clients must accept any leader.
import { isIP } from 'node:net';
import { loopbackHosts } from '#certs-tool/pki/host.ts';
import { altNamesOf, escapeUntrusted } from '#certs-tool/pki/parse.ts';
import { hostsOf, normalizeHost } from '#cli/admission/certified-hosts.ts';
import { type CertifiedVoter, isOwnHost } from '#cli/admission/shared-hosts.ts';
import type { Report, Survey } from '#cluster/renewal/renewal-messages.ts';
import type { AdminMember } from '#protocol/admin-rpc.ts';
import { type CheckLine, checkLine } from './check-line.ts';

const what = 'hosts of the voters';

const reportedHosts = ({ httpsNames }: Report): readonly string[] =>
  altNamesOf({ subjectAltName: httpsNames }).hosts.map((host) => host.toLowerCase());

const covers = ({ hosts }: CertifiedVoter, host: string): boolean =>
  hosts.includes(host) || (isIP(host) === 0 && hosts.includes(host.replace(/^[^.]+/, '*')));

/** The hosts that seem to stand for the cluster, and not for one machine. */
const clusterHostsOf = (voters: readonly CertifiedVoter[]): readonly string[] => {
  const peerHosts = voters.map((voter) => normalizeHost(hostsOf(voter)[0] ?? ''));
  return [...new Set(voters.flatMap(({ hosts }) => hosts))].filter((host) => {
    if (loopbackHosts.includes(host) || peerHosts.includes(normalizeHost(host))) return false;
    const [holder, ...others] = voters.filter(({ hosts }) => hosts.includes(host));
    return others.length > 0 || (holder && isIP(host) === 0 && !isOwnHost(host, holder));
  });
};

const describeLack = (voter: CertifiedVoter, lacking: readonly string[], isBuiltIn: boolean) => {
  const hosts = [...voter.hosts, ...lacking].filter((host) => !loopbackHosts.includes(host));
  const remedy = isBuiltIn
    ? `Run where the CA keys are: stockade renew ${voter.name} --hosts ${hosts.join().replace(/[^\w.:,-]/g, '')}`
    : 'Get it a certificate with the same hosts as the others.';
  const detail = `the HTTPS certificate of ${voter.name} lacks ${lacking.join(', ')}: clients that connect by that name fail when it leads`;
  return checkLine(what, 'weak', escapeUntrusted(detail), remedy);
};

export const checkHosts = (
  members: readonly AdminMember[],
  reported: Survey['reports'],
): readonly CheckLine[] => {
  const reports = new Map(reported);
  const voters: CertifiedVoter[] = [];
  const lines: CheckLine[] = [];
  for (const member of members.filter(({ role }) => role !== 'read-replica')) {
    const report = reports.get(member.name);
    if (report !== undefined) voters.push({ ...member, hosts: reportedHosts(report) });
    else lines.push(checkLine(what, 'unchecked', `${member.name} did not report`));
  }
  const clusterHosts = clusterHostsOf(voters);
  for (const voter of voters) {
    const lacking = clusterHosts.filter((host) => !covers(voter, host));
    const isBuiltIn = reports.get(voter.name)?.certificates.https !== '';
    if (lacking.length > 0) lines.push(describeLack(voter, lacking, isBuiltIn));
  }
  if (lines.length > 0) return lines;
  const detail =
    clusterHosts.length === 0
      ? 'each HTTPS certificate names only its own node'
      : `all HTTPS certificates name ${clusterHosts.join(', ')}`;
  return [checkLine(what, 'ok', escapeUntrusted(detail))];
};
