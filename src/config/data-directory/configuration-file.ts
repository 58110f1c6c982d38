// Reads and writes `raft/configuration.json`, which keeps the members, users and deny list of log
// entries that were compacted. See docs/internals/formats.md#raft-log.

import { hash } from 'node:crypto';
import { join } from 'node:path';
import * as Type from 'typebox';
import { CodedError } from '#base/errors.ts';
import { type FileSystem, isDiskFull } from '#base/io/file-system.ts';
import { readPrivateFile } from '#base/io/private-path.ts';
import { type FileEffects, replaceFiles } from '#base/io/write-file-atomically.ts';
import { parseJsonFile } from '#base/json/schema.ts';
import { count } from '#base/json/shapes.ts';
import { rejoinAdvice } from '#db/sqlite/damage.ts';
import type { DirectoryIdentity } from './identity-file.ts';
import { writeIdentity } from './node-files.ts';

/** In the directory of the log. */
const configurationFileName = 'configuration.json';

/** Far above two configurations of the largest size. */
const fileBytesMax = 16 * 1024 * 1024;

/** The configuration that is in effect at a committed entry. */
export interface CommittedConfiguration {
  readonly index: number;
  readonly term: number;
  /** An encoded Configuration, including its cluster record. */
  readonly data: Uint8Array;
}

/** Durable storage for configurations. */
export interface ConfigurationStorage {
  /** What it held when it was opened, oldest first. Undefined in format 2, which has no file. */
  readonly stored: readonly CommittedConfiguration[] | undefined;
  /**
   * Replaces the content durably, and switches the data directory to format 3. Returns false if
   * the disk is full.
   */
  write(configurations: readonly CommittedConfiguration[]): boolean;
}

const fileSchema = Type.Object({
  configurations: Type.Array(Type.Object({ index: count(), term: count(), data: Type.String() })),
  checksum: Type.String(),
});

type Items = Type.Static<typeof fileSchema>['configurations'];

const checksumOf = (items: Items): string =>
  hash('sha256', items.map(({ index, term, data }) => `${index} ${term} ${data}\n`).join(''));

const pathOf = (dataDirectory: string): string =>
  join(dataDirectory, 'raft', configurationFileName);

/**
 * Reads `ConfigurationStorage.stored`. A node that joined in format 3 starts without the file.
 *
 * @throws CodedError `log_damaged`, `file_permissions`
 */
export const readConfigurations = (
  dataDirectory: string,
  identity: DirectoryIdentity,
  files: FileSystem,
): ConfigurationStorage['stored'] => {
  if (identity.isSwitched !== true) return undefined;
  const path = pathOf(dataDirectory);
  if (files.status(path) === undefined) return [];
  const damaged = (reason: string): CodedError =>
    new CodedError('log_damaged', `${path} is damaged: ${reason}`, { hint: rejoinAdvice });
  const text = readPrivateFile(path, fileBytesMax, files).toString();
  const { configurations, checksum } = parseJsonFile(fileSchema, text, damaged).value;
  if (checksum !== checksumOf(configurations)) throw damaged('its checksum does not match');
  return configurations.map(({ index, term, data }) => ({
    index,
    term,
    data: Buffer.from(data, 'base64'),
  }));
};

/** Copies the file, if there is one, from the directory of a log to that of its replacement. */
export const copyConfigurationFile = (from: string, to: string, files: FileSystem): void => {
  const source = join(from, configurationFileName);
  if (files.status(source) === undefined) return;
  const content = readPrivateFile(source, fileBytesMax, files);
  replaceFiles([{ path: join(to, configurationFileName), content }], files);
};

/** Opens the storage of a data directory that has a log. @throws as {@link readConfigurations} */
export const openConfigurationFile = (
  dataDirectory: string,
  identity: DirectoryIdentity,
  effects: FileEffects,
): ConfigurationStorage => {
  let isSwitched = identity.isSwitched === true;
  return {
    stored: readConfigurations(dataDirectory, identity, effects.files),
    write: (list) => {
      const configurations = list.map(({ index, term, data }) => ({
        index,
        term,
        data: Buffer.from(data).toString('base64'),
      }));
      const content = JSON.stringify({ configurations, checksum: checksumOf(configurations) });
      try {
        replaceFiles([{ path: pathOf(dataDirectory), content }], effects.files);
        // The commit point of the switch. Until here, every release ignores the file.
        if (!isSwitched) {
          writeIdentity(dataDirectory, { ...identity, hasLog: true, isSwitched: true }, effects);
        }
      } catch (error) {
        if (isDiskFull(error)) return false;
        throw error;
      }
      isSwitched = true;
      return true;
    },
  };
};
