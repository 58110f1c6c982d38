// Reports the expiry of this node's certificates. Thresholds are fractions of a certificate's
// lifetime, so they suit both a one-day and a one-year certificate.

import { X509Certificate } from 'node:crypto';
import type { Sample } from '#telemetry/exposition.ts';
import type { Logger } from '#telemetry/logger.ts';
import { certificateBlocksIn } from './certificate.ts';
import type { HttpsMaterial, PeerMaterial } from './tls-options.ts';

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

/** The certificate section of `/status`. */
export const statusOfEnds = (ends: readonly CertificateEnd[], nowMs: number): unknown =>
  ends.map((end) => ({
    name: end.name,
    not_after: iso(end),
    days_left: daysLeft(end, nowMs),
    state: ageOf(end, nowMs),
  }));

/** The certificate samples of `/metrics`. */
export const samplesOfEnds = (ends: readonly CertificateEnd[], nowMs: number): readonly Sample[] =>
  ends.map((end) => ({
    name: 'stockade_certificate_left_seconds',
    labels: { certificate: end.name },
    value: Math.round((end.notAfterMs - nowMs) / 1000),
  }));


const endOf = (name: string, pem: string): CertificateEnd => {
  const certificates = certificateBlocksIn(pem).map((block) => new X509Certificate(block));
  const notAfterMs = Math.min(...certificates.map((one) => one.validToDate.getTime()));
  const first = certificates.find((one) => one.validToDate.getTime() === notAfterMs);
  return { name, notAfterMs, notBeforeMs: first?.validFromDate.getTime() ?? 0 };
};

/** The earliest expiry in each file of the peer port. The material must have been validated. */
export const endsOfPeer = ({ certificate, ca }: PeerMaterial): readonly CertificateEnd[] => [
  endOf('peer', certificate),
  endOf('peer-ca', ca),
];

/** Cached because `/readyz` is unauthenticated and parsing certificates is expensive. */
const knownEnds = new WeakMap<HttpsMaterial, readonly CertificateEnd[]>();

/** The earliest expiry in each file of the API. The material must have been validated. */
export const endsOfHttps = (material: HttpsMaterial): readonly CertificateEnd[] => {
  const { certificate, clientCa } = material;
  const ends = knownEnds.get(material) ?? [
    endOf('https', certificate),
    ...(clientCa === undefined ? [] : [endOf('client-ca', clientCa)]),
  ];
  knownEnds.set(material, ends);
  return ends;
};



export const countdownEveryMs = 10_000;

interface Told {
  readonly age: string;
  readonly atMs: number;
}

/**
 * Logs each change of a certificate's state, and repeats daily while renewal is due. Call `look`
 * periodically and after a reload.
 */
export class CertificateCountdown {
  readonly #ends: () => readonly CertificateEnd[];
  readonly #log: Pick<Logger, 'info' | 'warn' | 'error'>;
  readonly #wallMs: () => number;
  readonly #told = new Map<string, Told>();

  constructor(
    ends: () => readonly CertificateEnd[],
    log: Pick<Logger, 'info' | 'warn' | 'error'>,
    wallMs: () => number,
  ) {
    this.#ends = ends;
    this.#log = log;
    this.#wallMs = wallMs;
  }

  look(): void {
    const nowMs = this.#wallMs();
    for (const end of this.#ends()) {
      const age = ageOf(end, nowMs);
      const told = this.#told.get(end.name) ?? { age: 'good', atMs: 0 };
      const due = age !== 'good' && nowMs - told.atMs >= dayMs;
      if (age === told.age && !due) continue;
      this.#told.set(end.name, { age, atMs: nowMs });
      this.#say(end, age, nowMs);
    }
  }

  #say(end: CertificateEnd, age: string, nowMs: number): void {
    const fields = { certificate: end.name, ends: new Date(end.notAfterMs).toISOString() };
    const text = endText(end, nowMs);
    if (age === 'good') this.#log.info(fields, text);
    else if (age === 'ageing') this.#log.warn(fields, text);
    else this.#log.error(fields, text);
  }
}
