// Published clients are installed from their own lock files on first use.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';

export const clients = join(import.meta.dirname, 'clients');

/** Test files that run together take turns. */
const runInTurn = async (cwd: string, script: string, env = process.env): Promise<void> => {
  await promisify(execFile)('flock', ['.', 'sh', '-c', script], { cwd, env, timeout: 600_000 });
};

export const install = (cwd: string): Promise<void> =>
  runInTurn(cwd, '[ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --no-audit');

/** Installs the clients, and generates Prisma's from schema.prisma. */
export const installWithPrisma = async (): Promise<void> => {
  await install(clients);
  const generate = '"$NODE" node_modules/prisma/build/index.js generate';
  const stamp = 'node_modules/.prisma-generated';
  await runInTurn(clients, `[ ${stamp} -nt schema.prisma ] || { ${generate} && touch ${stamp}; }`, {
    ...process.env,
    NODE: process.execPath,
    // It would otherwise check for updates, and download an engine that it does not use.
    CHECKPOINT_DISABLE: '1',
    PRISMA_SCHEMA_ENGINE_BINARY: process.execPath,
  });
};
