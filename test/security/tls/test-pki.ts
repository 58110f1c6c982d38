// CAs and certificates in memory, made by the product's code with defaults that suit tests.
import { createPublicKey, X509Certificate } from 'node:crypto';
import type { ClusterId, NodeName, UserName } from '#base/identity/names.ts';
import * as pki from '#certs-tool/pki/authority.ts';
import type { Holder } from '#certs-tool/pki/holder.ts';
import { newPrivateKey } from '#security/tls/build-certificate.ts';
import { type AuthorityKind, keyPinOf } from '#security/tls/certificate.ts';

export type Authority = pki.KeyedCertificate;

interface Common {
  readonly cluster: ClusterId;
  readonly now?: Date;
  readonly validDays?: number;
}

const validityOf = ({ now = new Date(), validDays }: Common): pki.Validity => ({
  nowMs: now.getTime(),
  days: validDays,
});

export const createAuthority = (
  request: Common & { readonly kind: AuthorityKind; readonly generation?: number },
): Authority => pki.createAuthority({ generation: 1, ...request }, validityOf(request));

interface Request extends Common {
  readonly authority: Authority;
  /** The holder's private key. By default a new one. */
  readonly key?: string;
}

interface HostRequest extends Request {
  readonly hosts: readonly string[];
}

const issue = (
  holder: Holder,
  hosts: readonly string[],
  request: Request,
): pki.KeyedCertificate => {
  const { authority, cluster, key = newPrivateKey() } = request;
  const fields = { cluster, holder, hosts, publicKey: createPublicKey(key) };
  return {
    certificate: pki.issueCertificate(authority, { ...fields, ...validityOf(request) }),
    key,
  };
};

export const issueNode = (request: HostRequest & { readonly name: NodeName }) =>
  issue({ kind: 'node', name: request.name }, request.hosts, request);

export const issueHttps = (request: HostRequest) =>
  issue({ kind: 'https', name: request.hosts[0] ?? '' }, request.hosts, request);

export const issueUser = (request: Request & { readonly name: UserName }) =>
  issue({ kind: 'user', name: request.name }, [], request);

/** The key pin of the first certificate in a PEM text. */
export const pinOf = (pem: string): string => keyPinOf(new X509Certificate(pem));
