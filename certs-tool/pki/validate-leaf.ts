// Validates a leaf certificate against Stockade's profile and the trusted CAs. This is stricter
// than TLS, which accepts certificates without an extended key usage.

import type { ParsedCertificate } from '#certs-tool/x509/certificate.ts';
import { isP256 } from '#certs-tool/x509/key-pair.ts';
import { oidClientAuth, oidServerAuth } from '#certs-tool/x509/oid.ts';
import { authorityIdentityOf } from './authority.ts';
import { authorityKindOf, type Holder, holderOf } from './holder.ts';

export type ProblemCode =
  | 'no_identity'
  | 'wrong_usage'
  | 'wrong_purpose'
  | 'key_type'
  | 'not_yet_valid'
  | 'expired'
  | 'unknown_issuer'
  | 'trust_missing'
  | 'wrong_place'
  | 'wrong_authority'
  | 'other_cluster'
  | 'authority_expired'
  | 'key_missing'
  | 'key_exposed'
  | 'key_mismatch'
  | 'directory_exposed'
  | 'authority_key_present'
  | 'unreadable';

export interface Problem {
  readonly code: ProblemCode;
  readonly message: string;
}

const purposesOf = ({ kind }: Holder): readonly string[] => {
  switch (kind) {
    case 'node':
      return [oidServerAuth, oidClientAuth];
    case 'user':
      return [oidClientAuth];
    case 'https':
      return [oidServerAuth];
  }
};

const haveSameItems = (left: readonly string[], right: readonly string[]): boolean =>
  left.toSorted().join() === right.toSorted().join();

const issuerProblem = (
  cert: ParsedCertificate,
  subject: { readonly holder: Holder; readonly cluster: string | undefined },
  trust: readonly ParsedCertificate[],
  now: Date,
): Problem | undefined => {
  const issuer = trust.find(
    ({ certificate, extensions }) =>
      extensions.authority &&
      cert.certificate.checkIssued(certificate) &&
      cert.certificate.verify(certificate.publicKey),
  );
  if (issuer === undefined) {
    return { code: 'unknown_issuer', message: 'it is not signed by a CA in the trust file' };
  }
  const identity = authorityIdentityOf(issuer);
  if (identity !== undefined && identity.kind !== authorityKindOf(subject.holder)) {
    return {
      code: 'wrong_authority',
      message: `the ${identity.kind} CA must not issue this type of certificate`,
    };
  }
  if (identity !== undefined && (subject.cluster ?? identity.cluster) !== identity.cluster) {
    return { code: 'other_cluster', message: 'it belongs to a different cluster than its CA' };
  }
  return issuer.notAfter <= now
    ? { code: 'authority_expired', message: 'the CA that signed it has expired' }
    : undefined;
};

/** Returns all problems found. An empty list means that nodes will accept the certificate. */
export const leafProblems = (
  cert: ParsedCertificate,
  trust: readonly ParsedCertificate[],
  now: Date,
): readonly Problem[] => {
  const subject = holderOf(cert);
  if (subject === undefined) {
    return [{ code: 'no_identity', message: 'it does not identify a node, user or HTTPS server' }];
  }
  const { keyUsage, purposes } = cert.extensions;
  const problems: (Problem | false | undefined)[] = [
    !haveSameItems(keyUsage, ['digitalSignature']) && {
      code: 'wrong_usage',
      message: 'its key usage must be exactly digitalSignature',
    },
    !haveSameItems(purposes, purposesOf(subject.holder)) && {
      code: 'wrong_purpose',
      message: `its extended key usage is wrong for a ${subject.holder.kind} certificate`,
    },
    !isP256(cert.certificate.publicKey) && { code: 'key_type', message: 'its key is not P-256' },
    now < cert.notBefore && { code: 'not_yet_valid', message: 'it is not valid yet' },
    now >= cert.notAfter && { code: 'expired', message: 'it has expired' },
    issuerProblem(cert, subject, trust, now),
  ];
  return problems.filter((problem) => problem !== false && problem !== undefined);
};
