// Obtains a new password and rejects weak ones. The minimum length follows OWASP ASVS 5, 6.2.1: 15
// characters, or 8 with --allow-short.

import { CodedError } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import { passwordProblem } from '#security/auth/credentials.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import { userCommand } from './auth-file-edit.ts';
import { canPrompt, promptForSecrets, readSecretFile } from './secret-input.ts';

const charactersMin = 15;
const shortCharactersMin = 8;
/** 144 bits. */
const generatedBytes = 18;

/** Common passwords that would pass the length check. */
const commonPasswords: ReadonlySet<string> = new Set([
  'password',
  'password1',
  'password123',
  'passw0rd',
  '12345678',
  '123456789',
  '1234567890',
  'qwertyuiop',
  'qwerty123',
  'iloveyou',
  'administrator',
  'letmein123',
  'welcome1',
  'changeme',
  '123456789012345',
  'passwordpassword',
  'qwertyuiopasdfgh',
  'correct horse battery staple',
]);

/** A command with the options that supply a new password. */
export const passwordCommand = (name: string) =>
  userCommand(name)
    .option(
      '--password-file <FILE>',
      'read the password from a file, or from standard input with -',
    )
    .option('--generate', 'generate a random password and print it')
    .option(
      '--allow-short',
      `lower the minimum length from ${charactersMin} to ${shortCharactersMin} characters`,
    )
    .option('--no-password', 'authenticate with a certificate or a token only');

type PasswordOptions = ReturnType<ReturnType<typeof passwordCommand>['opts']>;

/** The hash of the new password, or null for none. @throws CodedError `usage` */
export const obtainPasswordHash = async (
  options: PasswordOptions,
  user: string,
): Promise<string | null> =>
  options.password ? hashPassword(await obtainNewPassword(options, user)) : null;

/** The reason to reject the password, if any. */
const findWeakness = (password: string, user: string, allowShort: boolean): string | undefined => {
  const problem = passwordProblem(password);
  if (problem !== undefined) return problem;
  const minLength = allowShort ? shortCharactersMin : charactersMin;
  if (Array.from(password).length < minLength) return `it has less than ${minLength} characters`;
  const lower = password.toLowerCase();
  if (commonPasswords.has(lower) || new Set(lower).size < 4) return 'it is too easy to guess';
  if (lower.includes(user.toLowerCase())) return 'it contains the name of the user';
  return undefined;
};

/** @throws CodedError `usage` if the password is missing or too weak */
const obtainNewPassword = async (options: PasswordOptions, user: string): Promise<string> => {
  if (options.generate) {
    const password = Buffer.from(systemEffects.random.bytes(generatedBytes)).toString('base64url');
    process.stdout.write(`${password}\n`);
    return password;
  }
  const password =
    options.passwordFile !== undefined
      ? await readSecretFile(options.passwordFile)
      : await promptForPassword(user);
  const weakness = findWeakness(password, user, options.allowShort === true);
  if (weakness === undefined) return password;
  throw new CodedError('usage', `the password was rejected: ${weakness}`, {
    hint: `Choose one of ${charactersMin} to 72 bytes, or use --generate.`,
  });
};

const promptForPassword = async (user: string): Promise<string> => {
  if (!canPrompt()) {
    throw new CodedError('usage', 'there is no terminal to ask for the password', {
      hint: 'Use --password-file FILE, --password-file - for standard input, or --generate.',
    });
  }
  const questions = [`New password of ${user}: `, 'Repeat the password: '];
  const [password = '', confirmation] = await promptForSecrets(questions);
  if (confirmation === password) return password;
  throw new CodedError('usage', 'the passwords do not match; nothing was changed');
};
