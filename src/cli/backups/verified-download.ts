// Downloads, decompresses and verifies backups in a private temporary directory.

import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fetchChunks } from '#backup/fetch-backup.ts';
import { confinedSqlite } from '#backup/sqlite/sqlite-job.ts';
import { exitUnlessHandled } from '#base/command-line/default-signals.ts';
import { CodedError } from '#base/errors.ts';
import { openStream } from '#base/io/file-streams.ts';
import { readStart, removeAll, systemErrorCode, systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import type { FileContent } from '#db/backup/backup-state.ts';
import { isGzip } from '#db/backup/compression.ts';

/** False for a missing file, which the subsequent read reports. */
const isGzipFile = (path: string): boolean => {
  if (path === '-' || systemFiles.status(resolve(path))?.kind !== 'file') return false;
  return isGzip(readStart(resolve(path), 2, systemFiles));
};

/**
 * Runs `work` on a decompressed, verified copy, which is decrypted if there are `identities`.
 *
 * @throws CodedError `backup_invalid`
 */
export const withUncompressed = <Value>(
  file: string,
  identities: readonly string[],
  work: (path: string, content: FileContent) => Promise<Value>,
): Promise<Value> =>
  withTemporaryFile(async (path) => {
    await using job = confinedSqlite()({ directory: `${path}.verify` });
    const { stream } = await openStream(resolve(file));
    const content = await fetchChunks(stream, undefined, job, systemFiles, identities);
    await job.moveResult(path);
    return await work(path, content);
  });

/**
 * The row count and content hash of a backup file, gzipped or not.
 *
 * @throws CodedError `backup_invalid`
 */
export const verifyBackupFile = (file: string): Promise<FileContent> =>
  isGzipFile(file)
    ? withUncompressed(file, [], (_path, content) => Promise.resolve(content))
    : verifyInPlace(resolve(file));

const verifyInPlace = (path: string): Promise<FileContent> =>
  withTemporaryFile(async (directory) => {
    await using job = confinedSqlite()({ directory, reads: path });
    return await job.calls.verify({ path, isPrivateCopy: false });
  });

const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

const createDirectory = (directory: string): void => {
  try {
    systemFiles.createDirectory(directory);
  } catch (cause) {
    throw new CodedError(
      'storage_failed',
      `${directory} cannot be created: ${systemErrorCode(cause)}`,
      {
        hint: 'Set TMPDIR to a directory with enough space for the database.',
        cause,
      },
    );
  }
};

/**
 * Runs `work` with an unused path in a new directory of mode 0700. The directory is removed
 * afterwards, even if a signal terminates the process.
 *
 * @throws CodedError `storage_failed`, or the error of `work`
 */
export const withTemporaryFile = async <Value>(
  work: (path: string) => Promise<Value>,
): Promise<Value> => {
  const name = `stockade-restore-${Buffer.from(cryptoRandom.bytes(8)).toString('hex')}`;
  const directory = join(tmpdir(), name);
  const cleanUp = (): void => {
    try {
      removeAll(directory, systemFiles);
    } finally {
      for (const signal of signals) process.removeListener(signal, onSignal);
    }
  };
  const onSignal = (signal: NodeJS.Signals): void => {
    cleanUp();
    exitUnlessHandled(signal);
  };
  for (const signal of signals) process.on(signal, onSignal);
  try {
    createDirectory(directory);
    return await work(join(directory, 'backup.sqlite'));
  } finally {
    cleanUp();
  }
};
