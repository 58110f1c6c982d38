// The definition of a command, and the options that several commands share. A command returns a
// report; program.ts parses the command line and prints.

import { type AuthorityDirectory, openAuthorityDirectory } from '#certs-tool/ca/directory.ts';
import type { AuthorityKind } from '#certs-tool/pki/authority.ts';
import type { Machine } from '#certs-tool/system.ts';
import { CodedError } from '#errors.ts';
import { type ClusterId, clusterIdFrom } from '#identity/names.ts';

export interface Option {
  readonly multiple?: boolean;
  /** The placeholder in the help text, such as DIR. Omitted for a boolean flag. */
  readonly value?: string;
  readonly help: string;
}

export type OptionTable = Readonly<Record<string, Option>>;

export interface CommandInput {
  /** The command name, for usage errors. */
  readonly command: string;
  readonly args: readonly string[];
  readonly text: (option: string) => string | undefined;
  readonly texts: (option: string) => readonly string[];
  readonly flag: (option: string) => boolean;
}

/** `lines` go to stdout and `advice` to stderr. With --json, only `data` is printed. */
export interface Report {
  readonly data: unknown;
  readonly lines: readonly string[];
  readonly advice?: readonly string[];
  /** The exit code; 0 by default. */
  readonly exit?: 0 | 1;
}

export interface Command {
  readonly name: string;
  /** The arguments and required options, for the usage line. */
  readonly parameters: string;
  readonly summary: string;
  /** An example command line, without the program name. */
  readonly example: string;
  /** The first line of an error message. */
  readonly failure: string;
  /** The positional argument in commander's notation, such as `<FILE>` or `[PATH...]`. */
  readonly argument?: string;
  readonly options: OptionTable;
  readonly run: (input: CommandInput, machine: Machine) => Report;
}

/** A usage error that points to the command's help. */
export const usageError = (message: string, command: string): CodedError =>
  new CodedError('usage', message, { hint: `See: stockade-certs ${command} --help` });

const authorityDefault = 'authority';

export const authorityOption: Option = {
  value: 'DIR',
  help: `authority directory (default: ${authorityDefault})`,
};

export const kindOption: Option = {
  value: 'peer|client',
  help: 'the CA to use',
};

export const hostOption: Option = {
  multiple: true,
  value: 'HOST',
  help: 'DNS name or IP address (repeatable)',
};

export const outOption: Option = {
  value: 'DIR',
  help: 'output directory (default: certs/NAME)',
};

/** Arguments and environment variables can leak to other processes, so only a file is accepted. */
export const passphraseOption: Option = {
  value: 'FILE',
  help: "file containing the CA key's passphrase, or - for standard input",
};

export const clusterOption: Option = {
  value: 'ID',
  help: 'cluster ID (32 hexadecimal digits)',
};

export const daysOption = (help: string): Option => ({ value: 'DAYS', help });

export const authorityPath = (input: CommandInput): string =>
  input.text('authority') ?? authorityDefault;

export const openSelectedAuthority = (input: CommandInput, machine: Machine): AuthorityDirectory =>
  openAuthorityDirectory(authorityPath(input), machine);

export const parseDaysOption = (input: CommandInput): number | undefined => {
  const text = input.text('days');
  if (text === undefined || /^[1-9][0-9]{0,4}$/.test(text)) {
    return text === undefined ? undefined : Number(text);
  }
  throw usageError(`--days must be a positive integer, not ${JSON.stringify(text)}`, input.command);
};

export const parseClusterOption = (input: CommandInput): ClusterId | undefined => {
  const text = input.text('cluster');
  if (text === undefined) return undefined;
  try {
    return clusterIdFrom(text);
  } catch (cause) {
    throw new CodedError('config_invalid', `invalid cluster ID ${JSON.stringify(text)}`, {
      cause,
      hint: 'use the 32 hexadecimal digits printed by `stockade-certs ca new` or `stockade status`',
    });
  }
};

export const parseKindOption = (input: CommandInput): AuthorityKind | undefined => {
  const kind = input.text('kind');
  if (kind === undefined || kind === 'peer' || kind === 'client') return kind;
  throw usageError(`--kind must be peer or client, not ${JSON.stringify(kind)}`, input.command);
};

/** Reads --passphrase-file, if given, and strips one trailing newline. */
export const readPassphraseFile = (input: CommandInput, machine: Machine): string | undefined => {
  const path = input.text('passphrase-file');
  if (path === undefined) return undefined;
  const text = path === '-' ? machine.standardInput() : machine.files.readSecret(path);
  return text.replace(/\r?\n$/, '');
};

/**
 * Returns a function that reads the passphrase on first use and caches it. Create only one per
 * command, because standard input can be read only once.
 */
export const createPassphraseReader = (input: CommandInput, machine: Machine): (() => string) => {
  let cached: string | undefined;
  return () => {
    cached ??= readPassphraseFile(input, machine);
    if (cached !== undefined) return cached;
    throw new CodedError('config_invalid', 'the CA key requires a passphrase', {
      hint: 'add --passphrase-file FILE, or --passphrase-file - to read standard input',
    });
  };
};
