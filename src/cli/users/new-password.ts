// Obtains a new password and rejects weak ones. The minimum length follows OWASP ASVS 5, 6.2.1: 15
// characters, or 8 with --allow-short.
import { passwordProblem } from '#auth/credentials.ts';
import type { CommandInput, CommandOption } from '#cli/command.ts';
import { CodedError } from '#errors.ts';
import { systemEffects } from '#io/effects.ts';
import { canPrompt, secretFromFile, secretsFromTerminal } from './secret-input.ts';

const charactersMin = 15;
const charactersMinAllowed = 8;
/** 144 bits. */
const generatedBytes = 18;

/** Common passwords that would pass the length check. */
const known: ReadonlySet<string> = new Set([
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

export const passwordOptions: readonly CommandOption[] = [
  {
    name: 'password-file',
    kind: 'text',
    value: 'FILE',
    defaultValue: '',
    description: 'read the password from a file, or from standard input with -',
  },
  {
    name: 'generate',
    kind: 'switch',
    value: '',
    defaultValue: 'false',
    description: 'generate a random password and print it',
  },
  {
    name: 'allow-short',
    kind: 'switch',
    value: '',
    defaultValue: 'false',
    description: `lower the minimum length from ${charactersMin} to ${charactersMinAllowed} characters`,
  },
];

/** The reason to reject the password, if any. */
const weaknessOf = (password: string, user: string, allowShort: boolean): string | undefined => {
  const fault = passwordProblem(password);
  if (fault !== undefined) return fault;
  const least = allowShort ? charactersMinAllowed : charactersMin;
  if (Array.from(password).length < least) return `it has less than ${least} characters`;
  const lower = password.toLowerCase();
  if (known.has(lower) || new Set(lower).size < 4) return 'it is too easy to guess';
  if (lower.includes(user.toLowerCase())) return 'it contains the name of the user';
  return undefined;
};

/** @throws CodedError `usage` if the password is missing or too weak */
export const newPassword = async (input: CommandInput, user: string): Promise<string> => {
  if (input.flag('generate')) {
    const password = Buffer.from(systemEffects.random.bytes(generatedBytes)).toString('base64url');
    process.stdout.write(`${password}\n`);
    return password;
  }
  const password = input.given('password-file')
    ? await secretFromFile(input.text('password-file'))
    : await promptForPassword(user);
  const weakness = weaknessOf(password, user, input.flag('allow-short'));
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
  const questions = [`New password of ${user}: `, 'Once more: '];
  const [password = '', again] = await secretsFromTerminal(questions);
  if (again === password) return password;
  throw new CodedError('usage', 'the passwords do not match; nothing was changed');
};
