// What a command advises after an error.
import type { CodedError } from '#base/errors.ts';

export const noLeaderHint =
  'There is no leader. Start a majority of the voters, or if they are lost for good, see docs/guides/recovery.md.';

/** The error's own hint. Many places report a missing leader, and the remedy is always the same. */
export const hintOf = ({ code, details }: CodedError): string | undefined =>
  details.hint ?? (code === 'no_leader' ? noLeaderHint : undefined);
