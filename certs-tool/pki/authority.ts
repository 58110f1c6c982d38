// Creates CAs and issues certificates, in memory. A cluster has two independent root CAs: the peer
// CA signs nodes, and the client CA signs HTTPS servers and users. A user certificate therefore can
// never authenticate as a node.

import {
  createPrivateKey,
  createPublicKey,
  type KeyObject,
  type X509Certificate,
} from 'node:crypto';
import { CodedError } from '#base/errors.ts';
import type { ClusterId } from '#base/identity/names.ts';
import { buildCertificate, type Name, newPrivateKey } from '#security/tls/build-certificate.ts';
import {
  type AuthorityIdentity,
  backdateMs,
  builtInAuthorityOf,
} from '#security/tls/certificate.ts';
import { dayMs } from '#security/tls/certificate-expiry.ts';
import { altNamesExtension, formatHolder, type Holder, profiles } from './holder.ts';
import { parseHosts } from './host.ts';
import { constraintExtensions, requirePermitted } from './name-constraints.ts';
import { parseCertificate, parsePrivateKey } from './parse.ts';

/** A certificate and its private key, both as PEM. */
export interface KeyedCertificate {
  readonly certificate: string;
  readonly key: string;
}

export interface Validity {
  readonly nowMs: number;
  /** The lifetime, possibly fractional. Undefined selects the default. */
  readonly days?: number | undefined;
  /** By default a little before now. */
  readonly notBeforeMs?: number | undefined;
}

const authorityLifetime = { days: 5 * 365, daysMax: 10 * 365 };

const periodOf = (
  lifetime: typeof authorityLifetime,
  { nowMs, days = lifetime.days, notBeforeMs = nowMs - backdateMs }: Validity,
) => {
  if (!(days > 0 && days <= lifetime.daysMax)) {
    throw new CodedError('config_invalid', `a lifetime of ${days} days is out of range`, {
      hint: `use more than 0 and at most ${lifetime.daysMax} days`,
    });
  }
  return { notBeforeMs, notAfterMs: nowMs + Math.round(days * dayMs) };
};

const authorityName = ({ kind, cluster, generation }: AuthorityIdentity): Name => ({
  O: 'Stockade',
  OU: cluster,
  CN: `${cluster} ${kind} CA g${generation}`,
});

/**
 * Creates a self-signed CA.
 *
 * @param permittedHosts become its name constraints
 * @throws CodedError `config_invalid` if the lifetime is out of range
 */
export const createAuthority = (
  identity: AuthorityIdentity,
  validity: Validity,
  permittedHosts?: readonly string[],
): KeyedCertificate => {
  const key = newPrivateKey();
  const certificate = buildCertificate(
    {
      subject: authorityName(identity),
      issuer: authorityName(identity),
      ...periodOf(authorityLifetime, validity),
      publicKey: createPublicKey(key),
      extensions: [
        // Path length 0 forbids intermediate CAs.
        { name: 'basicConstraints', critical: true, cA: true, pathLenConstraint: 0 },
        { name: 'keyUsage', critical: true, keyCertSign: true, cRLSign: true },
        ...(permittedHosts === undefined ? [] : constraintExtensions(permittedHosts)),
      ],
    },
    createPrivateKey(key),
  );
  return { certificate, key };
};

export interface IssueRequest extends Validity {
  readonly cluster: ClusterId;
  readonly holder: Holder;
  /** The DNS names and IP addresses that others connect to. Ignored for a user. */
  readonly hosts: readonly string[];
  readonly publicKey: KeyObject;
  /** The CA's name constraints, if it has any. */
  readonly permittedHosts?: readonly string[] | undefined;
}

/** RFC 5280 A.1: ub-common-name. */
const commonNameMax = 64;

/** The common name is not used for authentication. */
const commonNameOf = ({ holder, permittedHosts }: IssueRequest): string => {
  // OpenSSL would take "ada.lovelace" or "127.0.0.1" for a DNS name outside the constraints.
  const needsPrefix = permittedHosts !== undefined && holder.name.includes('.');
  const name = needsPrefix ? formatHolder(holder) : holder.name;
  return name.length <= commonNameMax ? name : holder.kind;
};

/**
 * Issues a certificate, as PEM. It expires no later than the CA.
 *
 * @throws CodedError `certificate_invalid` for an unusable CA, `config_invalid` for an invalid host
 *   or lifetime
 */
export const issueCertificate = (authority: KeyedCertificate, request: IssueRequest): string => {
  const { cluster, holder, publicKey, permittedHosts } = request;
  const profile = profiles[holder.kind];
  const issuer = parseCertificate(authority.certificate);
  const issuerKey = parsePrivateKey(authority.key);
  const identity = requireUsableAuthority(issuer, issuerKey, request);
  const hosts = holder.kind === 'user' ? [] : parseHosts(request.hosts);
  if (permittedHosts !== undefined) requirePermitted(hosts, permittedHosts);
  const { notBeforeMs, notAfterMs } = periodOf(profile, request);
  return buildCertificate(
    {
      subject: { CN: commonNameOf(request) },
      issuer: authorityName(identity),
      notBeforeMs,
      notAfterMs: Math.min(notAfterMs, issuer.validToDate.getTime()),
      publicKey,
      extensions: [
        { name: 'basicConstraints', critical: true, cA: false },
        { name: 'keyUsage', critical: true, digitalSignature: true },
        { name: 'extKeyUsage', ...Object.fromEntries(profile.purposes.map((one) => [one, true])) },
        altNamesExtension(holder, cluster, hosts),
      ],
    },
    issuerKey,
  );
};

/** Checks a CA's kind, cluster, validity period and key before it signs. */
const requireUsableAuthority = (
  issuer: X509Certificate,
  key: KeyObject,
  { cluster, holder, nowMs }: IssueRequest,
): AuthorityIdentity => {
  const unusable = (message: string, hint: string): CodedError =>
    new CodedError('certificate_invalid', message, { hint });
  const identity = builtInAuthorityOf(issuer.subject);
  const { ca } = profiles[holder.kind];
  if (identity?.kind !== ca || identity.cluster !== cluster) {
    throw unusable(
      `this is not the ${ca} CA of cluster ${cluster}`,
      'restore the CA from a backup',
    );
  }
  if (nowMs < issuer.validFromDate.getTime() || nowMs >= issuer.validToDate.getTime()) {
    throw unusable(
      `the ${ca} CA has expired or is not yet valid`,
      'check the clock, or replace the CA with `stockade rotate-ca`',
    );
  }
  if (issuer.checkPrivateKey(key)) return identity;
  throw unusable('the CA key does not match the CA certificate', 'restore the matching key');
};
