// When a job replaces a certificate or a token.
import { backdateMs } from '#security/tls/certificate.ts';

/**
 * True after a third of the lifetime, which leaves time for failed jobs and for applications that
 * read their token only as they start. Also true once the operator has shortened the lifetime, by
 * more than clocks may differ.
 */
export const isRenewalDue = (leftMs: number, lifetimeMs: number): boolean =>
  leftMs < (lifetimeMs * 2) / 3 || leftMs > lifetimeMs + backdateMs;
