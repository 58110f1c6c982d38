// Renews the token of a user without a moment in which its Secret holds one that a node refuses.
// A successor first enters the auth file, and a later job hands it to the application.
import { hash } from 'node:crypto';
import { cryptoRandom } from '#base/io/random.ts';
import type { TokenEntry } from '#security/auth/auth-file-schema.ts';
import { newToken } from '#security/auth/credentials.ts';
import type { SecretTexts } from './kubernetes-api.ts';
import { isRenewalDue } from './renewal-time.ts';

const chartNote = 'issued by the Helm chart';

/** Twice the time that a kubelet needs to update a mounted Secret. */
const distributionMs = 180_000;

export const isChartToken = ({ note }: TokenEntry): boolean => note === chartNote;

export interface UserTokens {
  /** For the auth file. */
  readonly entries: readonly TokenEntry[];
  /** For the user's Secret: `token`, and `next-token`, which is mostly empty. */
  readonly texts: SecretTexts;
}

/** The tokens after one run of a job. Those that the operator has added are left alone. */
export const renewTokens = (old: UserTokens, lifetimeMs: number, nowMs: number): UserTokens => {
  const entries = old.entries.filter(
    (entry) => !isChartToken(entry) || Date.parse(entry.expires) > nowMs,
  );
  const find = (key: string) => {
    const token = old.texts[key] ?? '';
    const entry = entries.find(({ sha256 }) => sha256 === hash('sha256', token));
    return entry && { token, entry };
  };
  const current = find('token');
  const next = find('next-token');

  if (next !== undefined) {
    const isDistributed = nowMs - Date.parse(next.entry.created ?? '') >= distributionMs;
    if (current !== undefined && !isDistributed) return { entries, texts: old.texts };
    return { entries, texts: { token: next.token, 'next-token': '' } };
  }
  if (
    current !== undefined &&
    !isRenewalDue(Date.parse(current.entry.expires) - nowMs, lifetimeMs)
  ) {
    return { entries, texts: old.texts };
  }
  const { token, entry } = createToken(lifetimeMs, nowMs);
  if (current !== undefined) {
    return { entries: [...entries, entry], texts: { token: current.token, 'next-token': token } };
  }
  // Deleting the Secret is how the operator revokes its tokens.
  const kept = entries.filter((one) => !isChartToken(one));
  return { entries: [...kept, entry], texts: { token, 'next-token': '' } };
};

const createToken = (lifetimeMs: number, nowMs: number) => {
  const { id, token, digest } = newToken(cryptoRandom);
  const entry: TokenEntry = {
    id,
    sha256: digest,
    created: new Date(nowMs).toISOString(),
    expires: new Date(nowMs + lifetimeMs).toISOString(),
    note: chartNote,
  };
  return { token, entry };
};
