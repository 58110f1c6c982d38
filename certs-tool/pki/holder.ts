// The holder of a certificate, written as `node:n1`, `user:ada` or `https:n1.example.com`, and the
// profile of the certificates for each kind of holder.

import type { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { CodedError } from '#base/errors.ts';
import { certificateUriOf, identityFromUri } from '#base/identity/certificate-uri.ts';
import {
  type ClusterId,
  type NodeName,
  nodeNameFrom,
  type UserName,
  userNameFrom,
} from '#base/identity/names.ts';
import type { CertificateExtension } from '#security/tls/build-certificate.ts';
import { purpose } from '#security/tls/certificate.ts';
import { parseHost } from './host.ts';
import { altNamesOf } from './parse.ts';

/** An HTTPS server is named after its first host. */
export type Holder =
  | { readonly kind: 'node'; readonly name: NodeName }
  | { readonly kind: 'user'; readonly name: UserName }
  | { readonly kind: 'https'; readonly name: string };

/**
 * The CA, extended key usages and lifetime of each kind. A user's short lifetime limits the damage
 * of a leaked key that is never revoked.
 */
export const profiles = {
  node: { ca: 'peer', purposes: ['serverAuth', 'clientAuth'], days: 365, daysMax: 825 },
  https: { ca: 'client', purposes: ['serverAuth'], days: 365, daysMax: 825 },
  user: { ca: 'client', purposes: ['clientAuth'], days: 30, daysMax: 90 },
} as const;

export const formatHolder = ({ kind, name }: Holder): string => `${kind}:${name}`;

/**
 * Parses `node:NAME`, `user:NAME` or `https:HOST`.
 *
 * @throws CodedError `usage` for any other form, `config_invalid` for an invalid name
 */
export const parseHolder = (text: string): Holder => {
  const [, kind, name = ''] = /^(node|user|https):(.+)$/.exec(text) ?? [];
  if (kind === 'node') return { kind, name: nodeNameFrom(name) };
  if (kind === 'user') return { kind, name: userNameFrom(name) };
  if (kind === 'https') return { kind, name: parseHost(name) };
  throw new CodedError('usage', `invalid certificate holder ${JSON.stringify(text)}`, {
    hint: 'use node:NAME, user:NAME or https:HOST',
  });
};

/** The identity URI in the holder's certificate. HTTPS servers have none. */
export const holderUri = (holder: Holder, cluster: ClusterId): string | undefined =>
  holder.kind === 'https' ? undefined : certificateUriOf({ ...holder, cluster });

/** The holder's identity URI followed by the hosts. The types are those of RFC 5280, 4.2.1.6. */
export const altNamesExtension = (
  holder: Holder,
  cluster: ClusterId,
  hosts: readonly string[],
): CertificateExtension => {
  const uri = holderUri(holder, cluster);
  return {
    name: 'subjectAltName',
    altNames: [
      ...(uri === undefined ? [] : [{ type: 6, value: uri }]),
      ...hosts.map((host) => (isIP(host) === 0 ? { type: 2, value: host } : { type: 7, ip: host })),
    ],
  };
};

/** The holder and cluster of a certificate, or undefined if it is not a Stockade leaf. */
export const holderOf = (
  certificate: X509Certificate,
): (Holder & { readonly cluster?: ClusterId }) | undefined => {
  const { uris, hosts, hasOthers } = altNamesOf(certificate);
  if (certificate.ca || hasOthers || uris.length > 1) return undefined;
  const [[uri], [host]] = [uris, hosts];
  if (uri !== undefined) return identityFromUri(uri);
  const isServer = certificate.keyUsage?.includes(purpose.serverAuth) === true;
  return isServer && host !== undefined ? { kind: 'https', name: host } : undefined;
};
