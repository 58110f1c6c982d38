// Reports the expiry of this node's certificates. Thresholds are fractions of a certificate's
// lifetime, so they suit both a one-day and a one-year certificate.

import type { X509Certificate } from 'node:crypto';
import type { Sample } from '#base/telemetry/exposition.ts';
import { builtInAuthorityOf, parseCertificateBlocks } from './certificate.ts';
import { issuedMsOf } from './deny-list.ts';
import type { HttpsMaterial, PeerMaterial } from './tls-options.ts';

/** The certificate whose expiry makes a file unusable. */
export interface CertificateExpiry {
  /** `peer`, `peer-ca`, `https` or `client-ca`. */
  readonly name: string;
  /** Milliseconds since 1970. The backdating of the built-in CAs is not counted. */
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  /** Whether a built-in CA has issued it. */
  readonly isBuiltIn: boolean;
}

/** Renewal is overdue at `warning` and urgent at `critical`. */
export type ExpiryState = 'good' | 'warning' | 'critical' | 'expired';

export const dayMs = 86_400_000;

/**
 * How long before expiry the warning starts. Automatic renewal begins earlier, when a third of the
 * lifetime is left, so a cluster whose renewal works never warns.
 */
export const warningPeriodMs = (lifetimeMs: number): number => Math.min(lifetimeMs / 5, 90 * dayMs);

/** `critical` is the second half of the warning period. `nowMs` is milliseconds since 1970. */
export const expiryStateOf = (expiry: CertificateExpiry, nowMs: number): ExpiryState => {
  const leftMs = expiry.notAfterMs - nowMs;
  if (leftMs <= 0) return 'expired';
  const warningMs = warningPeriodMs(expiry.notAfterMs - expiry.notBeforeMs);
  if (leftMs < warningMs / 2) return 'critical';
  return leftMs < warningMs ? 'warning' : 'good';
};

/** Days until expiry, to one decimal. Negative after expiry. */
export const daysLeft = ({ notAfterMs }: CertificateExpiry, nowMs: number): number =>
  Math.round((10 * (notAfterMs - nowMs)) / dayMs) / 10;

const formatNotAfter = ({ notAfterMs }: CertificateExpiry): string =>
  new Date(notAfterMs).toISOString();

/** Describes a certificate that needs renewal. */
export const describeExpiry = (expiry: CertificateExpiry, nowMs: number): string =>
  expiryStateOf(expiry, nowMs) === 'expired'
    ? `certificate ${expiry.name} expired on ${formatNotAfter(expiry)}`
    : `certificate ${expiry.name} expires in ${daysLeft(expiry, nowMs)} days`;

/** With `ca.manual`, the CA keys may be with a job, where `stockade renew` cannot reach them. */
export const manualRenewalAdvice =
  'no node renews it (ca.manual): see docs/guides/kubernetes.md if a CronJob should, or else docs/guides/certificates.md';

const remedyFor = ({ name, isBuiltIn }: CertificateExpiry, isManual: boolean): string => {
  if (!isBuiltIn) return 'replace it with one from your PKI';
  if (isManual) return manualRenewalAdvice;
  const command = name.endsWith('-ca') ? 'stockade rotate-ca' : 'stockade renew';
  return `run "${command}" on a voter that has the CA keys`;
};

/**
 * Names the certificate, the date and the remedy. It does not change from day to day.
 *
 * @param isManual the setting `ca.manual`
 */
export const describeRenewalNeeded = (
  expiry: CertificateExpiry,
  nowMs: number,
  isManual: boolean,
): string => {
  const verb = expiry.notAfterMs <= nowMs ? 'expired' : 'expires';
  return `certificate ${expiry.name} ${verb} on ${formatNotAfter(expiry)}: ${remedyFor(expiry, isManual)}`;
};

/** Lines for `/readyz`. Only an expired certificate makes the node unready. */
export const readyLines = (
  expiries: readonly CertificateExpiry[],
  nowMs: number,
): readonly string[] =>
  expiries.flatMap((expiry) => {
    const state = expiryStateOf(expiry, nowMs);
    if (state === 'good') return [];
    const line = `[+]${describeExpiry(expiry, nowMs)}`;
    return [state === 'expired' ? line : `${line} ok`];
  });

/** The certificate section of `/status`. */
export const expiryStatus = (expiries: readonly CertificateExpiry[], nowMs: number): unknown =>
  expiries.map((expiry) => ({
    name: expiry.name,
    not_after: formatNotAfter(expiry),
    days_left: daysLeft(expiry, nowMs),
    state: expiryStateOf(expiry, nowMs),
  }));

/** The certificate samples of `/metrics`. */
export const expirySamples = (
  expiries: readonly CertificateExpiry[],
  nowMs: number,
): readonly Sample[] =>
  expiries.map((expiry) => ({
    name: 'stockade_certificate_left_seconds',
    labels: { certificate: expiry.name },
    value: Math.round((expiry.notAfterMs - nowMs) / 1000),
  }));

/**
 * The expiry of a file with several certificates.
 * @param pick `Math.min` for a chain, which needs all of them; `Math.max` for a CA bundle, which is
 *   usable while any is valid
 */
const expiryOf = (
  name: string,
  certificates: readonly X509Certificate[],
  pick: (...times: number[]) => number,
): CertificateExpiry => {
  const notAfterMs = pick(...certificates.map((certificate) => certificate.validToDate.getTime()));
  const picked = certificates.find(
    (certificate) => certificate.validToDate.getTime() === notAfterMs,
  );
  const isBuiltIn = builtInAuthorityOf(picked?.issuer ?? '') !== undefined;
  return {
    name,
    notBeforeMs: picked === undefined ? 0 : issuedMsOf(picked),
    notAfterMs,
    isBuiltIn,
  };
};

/** The expiry of the peer certificate and of its CA. The material must have been validated. */
export const peerExpiries = ({ certificate, ca }: PeerMaterial): readonly CertificateExpiry[] => {
  const chain = parseCertificateBlocks(certificate);
  const issuers = parseCertificateBlocks(ca).filter((authority) =>
    chain.at(-1)?.checkIssued(authority),
  );
  return [expiryOf('peer', chain, Math.min), expiryOf('peer-ca', issuers, Math.max)];
};

/** Cached because `/readyz` is unauthenticated and parsing certificates is expensive. */
const expiryCache = new WeakMap<HttpsMaterial, readonly CertificateExpiry[]>();

/** The expiry of each file of the API. The material must have been validated. */
export const httpsExpiries = (material: HttpsMaterial): readonly CertificateExpiry[] => {
  const cached = expiryCache.get(material);
  if (cached !== undefined) return cached;
  const { certificate, clientCa } = material;
  const expiries = [expiryOf('https', parseCertificateBlocks(certificate), Math.min)];
  if (clientCa !== undefined) {
    expiries.push(expiryOf('client-ca', parseCertificateBlocks(clientCa), Math.max));
  }
  expiryCache.set(material, expiries);
  return expiries;
};
