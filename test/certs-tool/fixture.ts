// A cluster's two CAs and names to issue for, made once for a test file.

import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { createAuthority } from '#certs-tool/pki/authority.ts';
import { clusterIdFrom } from '#identity/cluster-id.ts';
import { nodeNameFrom } from '#identity/node-name.ts';
import { userNameFrom } from '#identity/user-name.ts';

export const cluster = clusterIdFrom('0123456789abcdef0123456789abcdef');
export const otherCluster = clusterIdFrom('fedcba9876543210fedcba9876543210');
export const n1 = nodeNameFrom('n1');
export const ada = userNameFrom('ada');

/** A moment well inside the life of what the machine's clock would make, too. */
export const now = new Date('2026-06-01T12:00:00.789Z');

/** The same bytes on every run: 0x80 everywhere is just above the middle of a spread. */
export const evenBytes = (size: number): Uint8Array => new Uint8Array(size).fill(0x80);

export const peerCa = createAuthority({ kind: 'peer', cluster, now });
export const clientCa = createAuthority({ kind: 'client', cluster, now });

// A folder of a test's own, removed when the test ends.

/** Path of a new empty folder, 0700. */
export const temporaryFolder = (context: TestContext): string => {
  const path = mkdtempSync(join(tmpdir(), 'stockade-certs-'));
  context.after(() => rmSync(path, { recursive: true, force: true }));
  return path;
};

// The openssl command line, a second opinion that shares no code with this project. Tests that need
// it are skipped, and say so, on a machine without it.

const command = 'openssl';

/** What a run of openssl said. */
export interface Answer {
  readonly status: number | null;
  readonly text: string;
}

/** Runs openssl; standard output and standard error come back as one text. */
export const openssl = (...words: readonly string[]): Answer => {
  const { status, stdout, stderr } = spawnSync(command, words, { encoding: 'utf8' });
  return { status, text: `${stdout}${stderr}` };
};

/** For a test's `skip`: false when openssl is there, else the reason. */
export const withoutOpenssl =
  openssl('version').status === 0 ? false : 'no openssl command on this machine';
