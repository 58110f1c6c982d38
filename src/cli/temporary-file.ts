// A place for one file that nobody else may read, gone when the work ends, fails or is interrupted.
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CodedError } from '#errors.ts';
import { systemErrorCode, systemFiles } from '#io/file-system.ts';
import { cryptoRandom } from '#io/random.ts';
import { removeAll } from '#io/remove-all.ts';

const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

const create = (directory: string): void => {
  try {
    systemFiles.createDirectory(directory);
  } catch (cause) {
    throw new CodedError(
      'storage_failed',
      `${directory} cannot be made: ${systemErrorCode(cause)}`,
      {
        hint: 'Name a directory with room for the database in TMPDIR.',
        cause,
      },
    );
  }
};

/**
 * Works with a path where nothing is yet, in a new directory of mode 0700. A signal removes the
 * directory and then acts as it would have.
 *
 * @throws CodedError `storage_failed`, and what `work` throws
 */
export const withTemporaryFile = async <Value>(
  work: (path: string) => Promise<Value>,
): Promise<Value> => {
  const name = `stockade-restore-${Buffer.from(cryptoRandom.bytes(8)).toString('hex')}`;
  const directory = join(tmpdir(), name);
  const clear = (): void => {
    try {
      removeAll(directory, systemFiles);
    } finally {
      for (const signal of signals) process.removeListener(signal, interrupted);
    }
  };
  const interrupted = (signal: NodeJS.Signals): void => {
    clear();
    if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
  };
  for (const signal of signals) process.on(signal, interrupted);
  try {
    create(directory);
    return await work(join(directory, 'backup.sqlite'));
  } finally {
    clear();
  }
};
