// Decides which hosts go into the certificates of a joining node. Every client trusts those
// certificates, so the node's own claim is never enough.

import { isIPv6 } from 'node:net';
import { Option } from '@commander-js/extra-typings';
import { splitList } from '#base/command-line/parsers.ts';
import { CodedError } from '#base/errors.ts';
import { parseHostPort } from '#base/io/host-port.ts';
import { loopbackHosts, parseHosts } from '#certs-tool/pki/host.ts';
import type { MemberRecord } from '#protocol/member.ts';

/** @throws CodedError `config_invalid` for an invalid host */
const parseHostList = (list: string): readonly string[] => {
  const hosts = splitList(list);
  if (hosts.length > 0) parseHosts(hosts);
  return hosts;
};

export const hostsOption = (description: string) =>
  new Option('--hosts <HOSTS>', description).argParser(parseHostList);

export type Addresses = Pick<MemberRecord, 'name' | 'peerAddress' | 'apiUrl'>;

/** Normalizes a host for comparison. */
export const normalizeHost = (host: string): string =>
  (URL.parse(`https://${isIPv6(host) ? `[${host}]` : host}`)?.hostname ?? host).replace(/\.$/, '');

/** The hosts of a node's peer address and of its API, in that order. */
export const hostsOf = ({ peerAddress, apiUrl }: Addresses): readonly string[] =>
  [peerAddress, apiUrl.replace(/^https:\/\//, '')].map((address) => {
    const hostPort = parseHostPort(address);
    if (hostPort !== undefined) return hostPort.host;
    throw new CodedError('bad_request', `${JSON.stringify(address)} is not a valid address`, {
      hint: 'Create the request again with "stockade join".',
    });
  });

interface HostEvidence {
  /** Hosts that the operator named. */
  readonly named: readonly string[];
  /** Whether the admitting node has reached the joining node at its peer address. */
  readonly wasReached: boolean;
  readonly members: readonly Addresses[];
}

/**
 * The hosts to certify, the joining node's peer host first.
 *
 * @throws CodedError `permission_denied` if the joining node advertises a host that the operator
 *   did not name, and that is unverified or belongs to another member
 */
export const certifiedHosts = (
  joiningPeer: Addresses,
  { named, wasReached, members }: HostEvidence,
): readonly string[] => {
  const claimedHosts = hostsOf(joiningPeer).map(normalizeHost);
  const approvedHosts = [...named, ...loopbackHosts].map(normalizeHost);
  for (const host of claimedHosts.filter((candidate) => !approvedHosts.includes(candidate))) {
    const owner = members.find(
      (member) =>
        member.name !== joiningPeer.name && hostsOf(member).map(normalizeHost).includes(host),
    );
    if (owner === undefined && wasReached && host === claimedHosts[0]) continue;
    const reason = owner === undefined ? 'could not be verified' : `belongs to ${owner.name}`;
    throw new CodedError(
      'permission_denied',
      `${joiningPeer.name} asks for a certificate for ${host}, which ${reason}`,
      {
        hint: `If the host is correct, run "stockade admit" with --hosts ${host.replace(/[[\]]/g, '')}`,
      },
    );
  }
  return [...new Set([...hostsOf(joiningPeer), ...named])];
};
