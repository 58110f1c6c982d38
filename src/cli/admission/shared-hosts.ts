// The hosts under which clients reach any voter, such as the name of a load balancer. A voter whose
// certificate lacks one goes unnoticed until it leads, and then the clients refuse it.

import { isIP } from 'node:net';
import type { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { provenHosts } from '#certs-tool/ca/proven-hosts.ts';
import { loopbackHosts } from '#certs-tool/pki/host.ts';
import type { AdminClient } from '#cli/cluster/admin-client.ts';
import { type Addresses, hostsOf, normalizeHost } from './certified-hosts.ts';

/** A voter, and the hosts of its HTTPS certificate. */
export interface CertifiedVoter extends Addresses {
  readonly hosts: readonly string[];
}

const firstLabelOf = (host: string): string => host.replace(/\..*/, '');

/** Whether a host is one of the voter's addresses, or is named like it: n1.lan for n1. */
export const isOwnHost = (host: string, voter: Addresses): boolean => {
  const own = hostsOf(voter).map(normalizeHost);
  if (isIP(host) !== 0) return own.includes(normalizeHost(host));
  return own.includes(host) || firstLabelOf(host) === voter.name;
};

/** The hosts that all of these voters have. A single voter shares all but its own. */
export const sharedHostsOf = (voters: readonly CertifiedVoter[]): readonly string[] => {
  const [first, ...others] = voters;
  if (first === undefined) return [];
  return first.hosts
    .filter((host) => !loopbackHosts.includes(host))
    .filter((host) =>
      others.length === 0
        ? !isOwnHost(host, first)
        : others.every(({ hosts }) => hosts.includes(host)),
    );
};

/**
 * The hosts that a new voter needs. They are those that renewal would give to each voter that
 * answers, so no node gains a host by claiming it.
 */
export const findSharedHosts = async (
  { node }: AdminClient,
  authority: AuthorityDirectory,
): Promise<readonly string[]> => {
  const { members } = await node.status();
  const reports = new Map((await node.surveyCertificates('connected')).reports);
  const voters = members.flatMap((member) => {
    const certificates = reports.get(member.name)?.certificates;
    if (member.role !== 'voter' || certificates === undefined) return [];
    const hosts = provenHosts(authority, { ...member, certificates }, 'https');
    return hosts === undefined ? [] : { ...member, hosts };
  });
  return sharedHostsOf(voters);
};
