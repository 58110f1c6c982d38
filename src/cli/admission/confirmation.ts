// Lets the operator verify a joining node's key by comparing fingerprints on two screens.

import { CodedError } from '#base/errors.ts';
import { confirm } from '#cli/confirm.ts';

/** @throws CodedError `permission_denied` unless the operator enters "yes" */
export const confirmFingerprint = async ({
  name,
  keyPin,
}: {
  readonly name: string;
  /** SHA-256 of the key, hexadecimal. */
  readonly keyPin: string;
}): Promise<void> => {
  const question = `Does the screen of ${name} show this fingerprint?\n  ${fingerprintOf(keyPin)}`;
  if (await confirm(question)) return;
  throw new CodedError('permission_denied', `the fingerprint of ${name} was not confirmed`, {
    hint: 'The token may have leaked. Create a new one.',
  });
};

// A fingerprint is six pronounceable words of 16 bits each (Wilkerson, "Proquints", 2009), so that
// it can be compared over the phone.
const consonants = 'bdfghjklmnprstvz';
const vowels = 'aiou';
const wordCount = 6;

const encodeProquint = (bits: number): string =>
  [
    consonants.charAt((bits >> 12) & 15),
    vowels.charAt((bits >> 10) & 3),
    consonants.charAt((bits >> 6) & 15),
    vowels.charAt((bits >> 4) & 3),
    consonants.charAt(bits & 15),
  ].join('');

/** The fingerprint of a key pin (hexadecimal, at least 24 digits). */
export const fingerprintOf = (pin: string): string =>
  Array.from({ length: wordCount }, (_, index) =>
    encodeProquint(Number.parseInt(pin.slice(index * 4, index * 4 + 4), 16)),
  ).join(' ');
