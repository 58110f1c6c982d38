// Limits a CA to the hosts of one cluster (RFC 5280, 4.2.1.10). A browser that trusts an unlimited
// CA accepts any site from an attacker who has read its key.

import { isIP } from 'node:net';
import forge from 'node-forge';
import { CodedError } from '#base/errors.ts';
import { type CertificateExtension, sequenceOf } from '#security/tls/build-certificate.ts';
import { parseHosts } from './host.ts';

const { asn1, util } = forge;

declare module 'node-forge' {
  namespace util {
    function bytesFromIP(address: string): string;
  }
}

/** The tags of RFC 5280, A.2. */
const tags = { permittedSubtrees: 0, excludedSubtrees: 1, dnsName: 2, ipAddress: 7 };

const tagged = (tag: number, value: string | forge.asn1.Asn1[]): forge.asn1.Asn1 =>
  asn1.create(asn1.Class.CONTEXT_SPECIFIC, tag, Array.isArray(value), value);

const subtreeOf = (host: string): forge.asn1.Asn1 => {
  if (isIP(host) === 0) return sequenceOf([tagged(tags.dnsName, host)]);
  const address = util.bytesFromIP(host);
  const mask = '\xff'.repeat(address.length);
  return sequenceOf([tagged(tags.ipAddress, address + mask)]);
};

/**
 * A permitted name includes all names below it, so `app` would permit every site under that
 * top-level domain. Excluding `.app` leaves only `app` itself. An exclusion always wins, so a name
 * with a listed host below it gets none. Names below `localhost` never leave the machine.
 */
const excludedSuffixesOf = (hosts: readonly string[]): readonly string[] =>
  hosts
    .filter((host) => isIP(host) === 0 && host !== 'localhost')
    .map((host) => `.${host}`)
    .filter((suffix) => !hosts.some((host) => host.endsWith(suffix)));

const constraintsOf = (hosts: readonly string[]): forge.asn1.Asn1 => {
  const excluded = excludedSuffixesOf(hosts).map(subtreeOf);
  return sequenceOf([
    tagged(tags.permittedSubtrees, hosts.map(subtreeOf)),
    ...(excluded.length > 0 ? [tagged(tags.excludedSubtrees, excluded)] : []),
  ]);
};

/**
 * The extensions of a CA that may certify only these hosts. `hosts` needs both a name and an
 * address, because a type of name that is not listed stays unlimited.
 */
export const constraintExtensions = (hosts: readonly string[]): readonly CertificateExtension[] => [
  {
    name: 'nameConstraints',
    id: '2.5.29.30',
    critical: true,
    value: constraintsOf(parseHosts(hosts)),
  },
  // Certificates for code and mail name no host.
  { name: 'extKeyUsage', serverAuth: true, clientAuth: true },
];

/** @throws CodedError `config_invalid` for a host whose certificate every client would refuse */
export const requirePermitted = (hosts: readonly string[], permitted: readonly string[]): void => {
  const bases = parseHosts(permitted);
  const excluded = excludedSuffixesOf(bases);
  const outside = hosts.find(
    (host) =>
      excluded.some((suffix) => host.endsWith(suffix)) ||
      !bases.some((base) => `.${host}`.endsWith(`.${base}`)),
  );
  if (outside === undefined) return;
  throw new CodedError(
    'config_invalid',
    `the client CA cannot certify ${outside}: it is limited to ${bases.join(', ')}`,
    { hint: 'The hosts of `stockade up` are fixed. A cluster from `stockade init` can have any.' },
  );
};
