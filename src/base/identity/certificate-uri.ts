// A certificate identifies its holder by exactly one URI: `spiffe://<cluster>/node/<name>` or
// `spiffe://<cluster>/user/<name>`. This is a subset of SPIFFE X509-SVID, without escapes, query,
// fragment, dot segments or further path segments.
import {
  type ClusterId,
  clusterIdFrom,
  isNodeName,
  isUserName,
  type NodeName,
  type UserName,
} from './names.ts';

/** The holder of a certificate. */
export type CertificateIdentity =
  | { readonly kind: 'node'; readonly cluster: ClusterId; readonly name: NodeName }
  | { readonly kind: 'user'; readonly cluster: ClusterId; readonly name: UserName };

const pattern = /^spiffe:\/\/([0-9a-f]{32})\/(node|user)\/([A-Za-z0-9._@-]{1,64})$/;

/** The URI that goes into a certificate. */
export const certificateUriOf = (identity: CertificateIdentity): string =>
  `spiffe://${identity.cluster}/${identity.kind}/${identity.name}`;

/** Parses a certificate URI. Returns undefined if it is not in the accepted form. */
export const identityFromUri = (uri: string): CertificateIdentity | undefined => {
  const match = pattern.exec(uri);
  const [, cluster, kind, name] = match ?? [];
  if (cluster === undefined || name === undefined) return undefined;
  const id = clusterIdFrom(cluster);
  if (kind === 'node') return isNodeName(name) ? { kind, cluster: id, name } : undefined;
  return isUserName(name) ? { kind: 'user', cluster: id, name } : undefined;
};

/** What can name the user in a certificate without such a URI (`http.certificateUser`). */
export const userFields = ['cn', 'dns', 'email'] as const;
export type UserField = (typeof userFields)[number];
