// Certificate lifetimes.
import { CodedError } from '#errors.ts';

export const dayMs = 24 * 60 * 60 * 1000;

/** Validity starts slightly in the past, to tolerate clock skew. */
export const backdateMs = 5 * 60 * 1000;

export type RandomBytes = (size: number) => Uint8Array;

/** The default and maximum lifetime of a type of certificate. */
export interface Lifetime {
  readonly days: number;
  readonly daysMax: number;
  /** Random variation as a fraction of the lifetime, so certificates do not expire together. */
  readonly jitter: number;
}

export const authorityLifetime: Lifetime = { days: 5 * 365, daysMax: 10 * 365, jitter: 0 };
export const nodeLifetime: Lifetime = { days: 365, daysMax: 825, jitter: 0.1 };
export const httpsLifetime: Lifetime = { days: 365, daysMax: 825, jitter: 0.1 };
/** A short lifetime limits the damage of a leaked key that is never revoked. */
export const userLifetime: Lifetime = { days: 30, daysMax: 90, jitter: 0 };

/**
 * Returns a lifetime in milliseconds, with jitter applied.
 *
 * @param days the requested lifetime, possibly fractional; undefined selects the default
 * @throws CodedError `config_invalid` if it is out of range
 */
export const lifetimeMs = (
  lifetime: Lifetime,
  days: number | undefined,
  randomBytes: RandomBytes,
): number => {
  const validDays = days ?? lifetime.days;
  if (!(validDays > 0 && validDays <= lifetime.daysMax)) {
    throw new CodedError('config_invalid', `a lifetime of ${validDays} days is out of range`, {
      hint: `use more than 0 and at most ${lifetime.daysMax} days`,
    });
  }
  const fraction = Buffer.from(randomBytes(4)).readUInt32BE(0) / 0xffff_ffff;
  return validDays * dayMs * (1 + lifetime.jitter * (2 * fraction - 1));
};
