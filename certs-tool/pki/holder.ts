// The holder of a certificate, written as `node:n1`, `user:ada` or `https:n1.example.com`.

import type { ParsedCertificate } from '#certs-tool/x509/certificate.ts';
import { parseHosts } from '#certs-tool/x509/host.ts';
import { oidServerAuth } from '#certs-tool/x509/oid.ts';
import { CodedError } from '#errors.ts';
import { certificateUriOf, identityFromUri } from '#identity/certificate-uri.ts';
import {
  type ClusterId,
  type NodeName,
  nodeNameFrom,
  type UserName,
  userNameFrom,
} from '#identity/names.ts';
import type { AuthorityKind } from './authority.ts';

/** An HTTPS server is named after its first host. */
export type Holder =
  | { readonly kind: 'node'; readonly name: NodeName }
  | { readonly kind: 'user'; readonly name: UserName }
  | { readonly kind: 'https'; readonly name: string };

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
  if (kind === 'https') return { kind, name: parseHosts([name])[0]?.text ?? name };
  throw new CodedError('usage', `invalid certificate holder ${JSON.stringify(text)}`, {
    hint: 'use node:NAME, user:NAME or https:HOST',
  });
};

/** The CA that issues this holder's certificates. */
export const authorityKindOf = ({ kind }: Holder): AuthorityKind =>
  kind === 'node' ? 'peer' : 'client';

/** The identity URI in the holder's certificate. HTTPS servers have none. */
export const holderUri = (holder: Holder, cluster: ClusterId): string | undefined =>
  holder.kind === 'https' ? undefined : certificateUriOf(identityOf(holder, cluster));

const identityOf = (holder: Exclude<Holder, { kind: 'https' }>, cluster: ClusterId) =>
  holder.kind === 'node'
    ? ({ kind: 'node', cluster, name: holder.name } as const)
    : ({ kind: 'user', cluster, name: holder.name } as const);

/** The holder and cluster of a certificate, or undefined if it is not a Stockade leaf. */
export const holderOf = (
  cert: ParsedCertificate,
): { readonly holder: Holder; readonly cluster: ClusterId | undefined } | undefined => {
  const { authority, uris, hosts, otherNames, purposes } = cert.extensions;
  if (authority || otherNames > 0 || uris.length > 1) return undefined;
  const [[uri], [host]] = [uris, hosts];
  if (uri === undefined) {
    return host !== undefined && purposes.includes(oidServerAuth)
      ? { holder: { kind: 'https', name: host }, cluster: undefined }
      : undefined;
  }
  const identity = identityFromUri(uri);
  if (identity === undefined) return undefined;
  const holder: Holder =
    identity.kind === 'node'
      ? { kind: 'node', name: identity.name }
      : { kind: 'user', name: identity.name };
  return { holder, cluster: identity.cluster };
};
