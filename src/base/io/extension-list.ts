// The operator's SQLite extensions in this process. Child processes inherit the list, so that every
// connection of a node has the same functions, whichever program opens it.
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { CodedError, messageOf } from '#base/errors.ts';

/** An element of the setting `db.extensions`. Names are in lower case. */
export interface Extension {
  /** An absolute path. */
  readonly path: string;
  /** Of the file, in hexadecimal. */
  readonly sha256: string;
  /** The function that initializes it. By default SQLite derives the name from the file's. */
  readonly entryPoint?: string | undefined;
  readonly functions: readonly string[];
  readonly modules: readonly string[];
  /** The functions and modules that writes may use too. */
  readonly deterministic: readonly string[];
}

const variable = 'STOCKADE_INHERITED_EXTENSIONS';

let extensions: readonly Extension[] = JSON.parse(process.env[variable] ?? '[]');

/**
 * Sets the extensions of this process and its future children. Call it before the first connection.
 *
 * @throws CodedError `config_invalid`, as `verifyExtension`
 */
export const useExtensions = (list: readonly Extension[]): void => {
  for (const extension of list) verifyExtension(extension);
  extensions = list;
};

export const operatorExtensions = (): readonly Extension[] => extensions;

/** Passes the list on to a child process. */
export const extensionsEnvironment = (): Readonly<Record<string, string>> =>
  extensions.length === 0 ? {} : { [variable]: JSON.stringify(extensions) };

/** The error for an extension that cannot be used. `problem` follows the name of its file. */
export const extensionError = (path: string, problem: string, hint: string): CodedError =>
  new CodedError('config_invalid', `the extension ${path} ${problem}`, { hint });

/** @throws CodedError `config_invalid` if the file is missing or altered */
export const verifyExtension = ({ path, sha256 }: Extension): void => {
  let digest: string;
  try {
    digest = hash('sha256', readFileSync(path));
  } catch (error) {
    const hint = 'Install it, or remove it from db.extensions.';
    throw extensionError(path, `cannot be read: ${messageOf(error)}`, hint);
  }
  if (digest === sha256) return;
  const hint = 'Restore the file. If you replaced it on purpose, update db.extensions.';
  throw extensionError(path, `has the SHA-256 ${digest}, not ${sha256}`, hint);
};
