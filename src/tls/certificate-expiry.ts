// Reports the expiry of this node's certificates. Thresholds are fractions of a certificate's
// lifetime, so they suit both a one-day and a one-year certificate.

import { X509Certificate } from 'node:crypto';
import type { Sample } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import { certificateBlocksIn } from './certificate.ts';
import type { HttpsMaterial, PeerMaterial } from './tls-options.ts';

/** The certificate whose expiry makes a file unusable. */
export interface CertificateExpiry {
  /** `peer`, `peer-ca`, `https` or `client-ca`. */
  readonly name: string;
  /** Milliseconds since 1970. */
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

/** Renewal is due at `warning` and urgent at `critical`. */
export type ExpiryState = 'good' | 'warning' | 'critical' | 'expired';

const warningFraction = 1 / 3;
const criticalFraction = 1 / 10;
const dayMs = 86_400_000;

export const expiryStateOf = (expiry: CertificateExpiry, nowMs: number): ExpiryState => {
  const leftMs = expiry.notAfterMs - nowMs;
  if (leftMs <= 0) return 'expired';
  const remainingFraction = leftMs / (expiry.notAfterMs - expiry.notBeforeMs);
  if (remainingFraction < criticalFraction) return 'critical';
  return remainingFraction < warningFraction ? 'warning' : 'good';
};

/** Days until expiry, to one decimal. Negative after expiry. */
export const daysLeft = ({ notAfterMs }: CertificateExpiry, nowMs: number): number =>
  Math.round((10 * (notAfterMs - nowMs)) / dayMs) / 10;

const formatNotAfter = ({ notAfterMs }: CertificateExpiry): string =>
  new Date(notAfterMs).toISOString();

/** Describes a certificate that needs renewal. */
export const describeExpiry = (expiry: CertificateExpiry, nowMs: number): string =>
  expiryStateOf(expiry, nowMs) === 'expired'
    ? `certificate ${expiry.name} expired on ${formatNotAfter(expiry)}: renew it with stockade-certs renew`
    : `certificate ${expiry.name} expires in ${daysLeft(expiry, nowMs)} days`;

/** Lines for `/readyz`. Only an expired certificate makes the node unready. */
export const readyLines = (
  expiries: readonly CertificateExpiry[],
  nowMs: number,
): readonly string[] =>
  expiries
    .filter((expiry) => expiryStateOf(expiry, nowMs) !== 'good')
    .map(
      (expiry) =>
        `[+]${describeExpiry(expiry, nowMs)}${expiryStateOf(expiry, nowMs) === 'expired' ? '' : ' ok'}`,
    );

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

const parseCertificates = (pem: string): readonly X509Certificate[] =>
  certificateBlocksIn(pem).map((block) => new X509Certificate(block));

/** A chain expires with its earliest certificate (`Math.min`), a CA bundle with its latest. */
const expiryOf = (
  name: string,
  certificates: readonly X509Certificate[],
  pick: (...times: number[]) => number,
): CertificateExpiry => {
  const notAfterMs = pick(...certificates.map((certificate) => certificate.validToDate.getTime()));
  const picked = certificates.find(
    (certificate) => certificate.validToDate.getTime() === notAfterMs,
  );
  return { name, notAfterMs, notBeforeMs: picked?.validFromDate.getTime() ?? 0 };
};

/** The expiry of the peer certificate and of its CA. The material must have been validated. */
export const peerExpiries = ({ certificate, ca }: PeerMaterial): readonly CertificateExpiry[] => {
  const chain = parseCertificates(certificate);
  const issuers = parseCertificates(ca).filter((authority) => chain.at(-1)?.checkIssued(authority));
  return [expiryOf('peer', chain, Math.min), expiryOf('peer-ca', issuers, Math.max)];
};

/** Cached because `/readyz` is unauthenticated and parsing certificates is expensive. */
const expiryCache = new WeakMap<HttpsMaterial, readonly CertificateExpiry[]>();

/** The expiry of each file of the API. The material must have been validated. */
export const httpsExpiries = (material: HttpsMaterial): readonly CertificateExpiry[] => {
  const { certificate, clientCa } = material;
  const expiries = expiryCache.get(material) ?? [
    expiryOf('https', parseCertificates(certificate), Math.min),
    ...(clientCa === undefined
      ? []
      : [expiryOf('client-ca', parseCertificates(clientCa), Math.max)]),
  ];
  expiryCache.set(material, expiries);
  return expiries;
};

export const expiryCheckIntervalMs = 10_000;

interface LoggedState {
  readonly state: string;
  readonly atMs: number;
}

/**
 * Logs each change of a certificate's state, and repeats daily while renewal is due. Call `poll`
 * periodically and after a reload.
 */
export class ExpiryMonitor {
  readonly #expiries: () => readonly CertificateExpiry[];
  readonly #log: Pick<Logger, 'info' | 'warn' | 'error'>;
  readonly #wallMs: () => number;
  readonly #logged = new Map<string, LoggedState>();

  constructor(
    expiries: () => readonly CertificateExpiry[],
    log: Pick<Logger, 'info' | 'warn' | 'error'>,
    wallMs: () => number,
  ) {
    this.#expiries = expiries;
    this.#log = log;
    this.#wallMs = wallMs;
  }

  poll(): void {
    const nowMs = this.#wallMs();
    for (const expiry of this.#expiries()) {
      const state = expiryStateOf(expiry, nowMs);
      const logged = this.#logged.get(expiry.name) ?? { state: 'good', atMs: 0 };
      const isRepeatDue = state !== 'good' && Math.abs(nowMs - logged.atMs) >= dayMs;
      if (state === logged.state && !isRepeatDue) continue;
      this.#logged.set(expiry.name, { state, atMs: nowMs });
      this.#report(expiry, state, nowMs);
    }
  }

  #report(expiry: CertificateExpiry, state: string, nowMs: number): void {
    const fields = { certificate: expiry.name, notAfter: formatNotAfter(expiry) };
    const text = describeExpiry(expiry, nowMs);
    if (state === 'good') this.#log.info(fields, text);
    else if (state === 'warning') this.#log.warn(fields, text);
    else this.#log.error(fields, text);
  }
}
