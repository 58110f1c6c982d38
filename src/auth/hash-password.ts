// Hashes passwords for the command-line tools. bcryptjs blocks for a third of a second, so the
// server uses it only in the hasher thread.
import { genSaltSync, hashSync } from 'bcryptjs';
import { CodedError } from '#errors.ts';
import {
  bcryptCostDefault,
  normalPassword,
  passwordBytesMax,
  passwordFault,
} from './credentials.ts';

/**
 * A hash for the auth file. Blocks for as long as a login costs.
 *
 * @throws CodedError `usage` when the text cannot be a password
 */
export const hashPassword = (password: string, cost: number = bcryptCostDefault): string => {
  const fault = passwordFault(password);
  if (fault !== undefined) {
    throw new CodedError('usage', `This cannot be a password: ${fault}`, {
      hint: `Choose one of 1 to ${passwordBytesMax} bytes.`,
    });
  }
  return hashSync(normalPassword(password), genSaltSync(cost));
};
