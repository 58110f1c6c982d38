// Hashes passwords for the command-line tools. bcryptjs blocks for a third of a second, so the
// server uses it only in the hasher thread.
import { genSaltSync, hashSync } from 'bcryptjs';
import { CodedError } from '#base/errors.ts';
import {
  bcryptCostDefault,
  normalizePassword,
  passwordBytesMax,
  passwordProblem,
} from './credentials.ts';

/**
 * Hashes a password for the auth file. Blocks the calling thread.
 *
 * @throws CodedError `usage` if the password is invalid
 */
export const hashPassword = (password: string, cost: number = bcryptCostDefault): string => {
  const fault = passwordProblem(password);
  if (fault !== undefined) {
    throw new CodedError('usage', `Invalid password: ${fault}`, {
      hint: `Choose one of 1 to ${passwordBytesMax} bytes.`,
    });
  }
  return hashSync(normalizePassword(password), genSaltSync(cost));
};
