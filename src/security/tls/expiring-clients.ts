// Remembers the client certificates that were in use near their end, for the alarm that tokens get.

import { LRUCache } from 'lru-cache';
import { dayMs, warningPeriodMs } from './certificate-expiry.ts';
import type { IssuedCertificate } from './deny-list.ts';

/** A certificate that the client CA has vouched for. */
interface UsedCertificate extends IssuedCertificate {
  /** The user that it names, if any. */
  readonly name?: string;
  readonly notAfterMs: number;
}

/** Far more than an alarm names. */
const certificatesMax = 100;

const warningMsOf = ({ notAfterMs, issuedMs }: UsedCertificate): number =>
  warningPeriodMs(notAfterMs - issuedMs);

/** Times are milliseconds since 1970. */
export class ExpiringClients {
  readonly #uses = new LRUCache<string, { certificate: UsedCertificate; usedMs: number }>({
    max: certificatesMax,
  });

  /** An earlier use does not count, so a certificate that is renewed in time raises no alarm. */
  noteUse(certificate: UsedCertificate, nowMs: number): void {
    if (certificate.notAfterMs - nowMs < warningMsOf(certificate))
      this.#uses.set(certificate.serial, { certificate, usedMs: nowMs });
  }

  /** Anyone can present an expired certificate, so this only prolongs the alarm of a known one. */
  noteRefusal(serial: string, nowMs: number): void {
    const use = this.#uses.get(serial);
    if (use !== undefined) use.usedMs = nowMs;
  }

  /** A message for each certificate that was used recently, and is not denied. */
  describe(nowMs: number, isDenied: (certificate: IssuedCertificate, user?: string) => boolean) {
    return [...this.#uses.values()].flatMap(({ certificate, usedMs }) => {
      const { serial, name, notAfterMs } = certificate;
      // Two days, so that a nightly job keeps the alarm active.
      const isInUse = nowMs - usedMs < Math.min(warningMsOf(certificate), 2 * dayMs);
      if (!isInUse || isDenied(certificate, name)) return [];
      const end = `${nowMs >= notAfterMs ? 'expired' : 'expires'} on ${new Date(notAfterMs).toISOString()}`;
      return `client certificate ${serial}${name === undefined ? '' : ` of ${name}`} is in use and ${end}: renew it with "stockade-certs renew", or at your PKI`;
    });
  }
}
