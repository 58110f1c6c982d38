// Options that several commands share.
import { readFileSync } from 'node:fs';
import { Command, Option } from '@commander-js/extra-typings';
import { integerIn } from '#base/command-line/parsers.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { textOf } from '#base/text/decode.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { readPrivateText } from '#config/data-directory/node-files.ts';
import { authorityKinds } from '#security/tls/certificate.ts';

export const jsonOption = new Option('--json', 'print results and errors as JSON');

export const authorityOption = new Option('--authority <DIR>', 'authority directory').default(
  'authority',
);

export const kindOption = new Option('--kind <KIND>', 'only this CA').choices(authorityKinds);

/** Arguments and environment variables can leak to other processes, so only a file is accepted. */
export const passphraseOption = new Option(
  '--passphrase-file <FILE>',
  'file with the passphrase of the CA keys (mode 0600), - for standard input',
);

/** A command that signs. `lifetime` describes the default of `--days`. */
export const signingCommand = (name: string, lifetime: string) =>
  new Command(name)
    .option('--days <DAYS>', `lifetime (default: ${lifetime})`, integerIn(1, 99_999))
    .addOption(authorityOption)
    .addOption(passphraseOption)
    .addOption(jsonOption);

export type SigningOptions = ReturnType<ReturnType<typeof signingCommand>['opts']>;

/** Reads the value of `--passphrase-file`, if given, and strips one trailing newline. */
export const readPassphrase = (path: string | undefined): string | undefined => {
  if (path === undefined) return undefined;
  const text =
    path === '-' ? textOf(readFileSync(0), 'standard input') : readPrivateText(path, systemFiles);
  return text.replace(/\r?\n$/, '');
};

export const openAuthority = (options: SigningOptions): AuthorityDirectory =>
  AuthorityDirectory.open(options.authority, readPassphrase(options.passphraseFile));
