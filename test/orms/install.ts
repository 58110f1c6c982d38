// Published clients are installed from their own lock files on first use.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';

export const clients = join(import.meta.dirname, 'clients');

/** Test files that run together take turns. */
export const install = async (cwd: string): Promise<void> => {
  const script = '[ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --no-audit';
  await promisify(execFile)('flock', ['.', 'sh', '-c', script], { cwd, timeout: 600_000 });
};
