// The directory of a cluster, and files that its nodes may change at any moment.
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** An unused path for a cluster. Its parent has room for the other files of a test. */
export const newDirectory = (parent = mkdtempSync(join(tmpdir(), 'stockade-e2e-'))): string =>
  join(parent, 'cluster');

/** Removes a directory, with retries because an exiting process may still create files in it. */
export const removeDirectory = (path: string): void =>
  rmSync(path, { recursive: true, force: true, maxRetries: 50, retryDelay: 20 });

/** Reads a file of a running node. Empty if it has disappeared. */
export const readFileIfExists = (path: string): string => {
  try {
    return readFileSync(path, 'latin1');
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return '';
    throw error;
  }
};
