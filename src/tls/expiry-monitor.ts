// Reports the expiry of this node's certificates. Thresholds are fractions of a certificate's
// lifetime, so they suit both a one-day and a one-year certificate.
import type { Sample } from '#telemetry/exposition.ts';

/** The certificate in a file that expires first. */
export interface CertificateEnd {
  /** `peer`, `peer-ca`, `https` or `client-ca`. */
  readonly name: string;
  /** Milliseconds since 1970. */
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

/** Renewal is due at `ageing` and urgent at `ending`. */
export type CertificateAge = 'good' | 'ageing' | 'ending' | 'ended';

const ageingBelow = 1 / 3;
const endingBelow = 1 / 10;
const dayMs = 86_400_000;

export const ageOf = (end: CertificateEnd, nowMs: number): CertificateAge => {
  const leftMs = end.notAfterMs - nowMs;
  if (leftMs <= 0) return 'ended';
  const share = leftMs / (end.notAfterMs - end.notBeforeMs);
  if (share < endingBelow) return 'ending';
  return share < ageingBelow ? 'ageing' : 'good';
};

/** Days until expiry, to one decimal. Negative after expiry. */
export const daysLeft = ({ notAfterMs }: CertificateEnd, nowMs: number): number =>
  Math.round((10 * (notAfterMs - nowMs)) / dayMs) / 10;

const iso = ({ notAfterMs }: CertificateEnd): string => new Date(notAfterMs).toISOString();

/** Describes a certificate that needs renewal. */
export const endText = (end: CertificateEnd, nowMs: number): string =>
  ageOf(end, nowMs) === 'ended'
    ? `certificate ${end.name} expired on ${iso(end)}: renew it with stockade-certs renew`
    : `certificate ${end.name} ends in ${daysLeft(end, nowMs)} days`;

/** Lines for `/readyz`. Only an expired certificate makes the node unready. */
export const readyLines = (ends: readonly CertificateEnd[], nowMs: number): readonly string[] =>
  ends
    .filter((end) => ageOf(end, nowMs) !== 'good')
    .map((end) => `[+]${endText(end, nowMs)}${ageOf(end, nowMs) === 'ended' ? '' : ' ok'}`);

/** The part of `/status`. */
export const statusOfEnds = (ends: readonly CertificateEnd[], nowMs: number): unknown =>
  ends.map((end) => ({
    name: end.name,
    not_after: iso(end),
    days_left: daysLeft(end, nowMs),
    state: ageOf(end, nowMs),
  }));

/** The part of `/metrics`. */
export const samplesOfEnds = (ends: readonly CertificateEnd[], nowMs: number): readonly Sample[] =>
  ends.map((end) => ({
    name: 'stockade_certificate_left_seconds',
    labels: { certificate: end.name },
    value: Math.round((end.notAfterMs - nowMs) / 1000),
  }));
