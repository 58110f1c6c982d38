// Shared test CAs, temporary directories, and openssl as an independent verifier.

import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { clusterIdFrom, nodeNameFrom, userNameFrom } from '#base/identity/names.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { createAuthority } from '#test/security/tls/test-pki.ts';

export const cluster = clusterIdFrom('0123456789abcdef0123456789abcdef');
export const otherCluster = clusterIdFrom('fedcba9876543210fedcba9876543210');
export const n1 = nodeNameFrom('n1');
export const ada = userNameFrom('ada');

export const now = new Date('2026-06-01T12:00:00.789Z');

export const peerCa = createAuthority({ kind: 'peer', cluster, now });
export const clientCa = createAuthority({ kind: 'client', cluster, now });

/** Creates a private directory that is removed after the test. */
export const temporaryDirectory = (context: TestContext): string => {
  const path = mkdtempSync(join(tmpdir(), 'stockade-certs-'));
  context.after(() => rmSync(path, { recursive: true, force: true }));
  return path;
};

const command = 'openssl';

export interface ProcessResult {
  readonly status: number | null;
  readonly text: string;
}

/** Runs openssl and returns stdout and stderr combined. */
export const openssl = (...args: readonly string[]): ProcessResult => {
  const { status, stdout, stderr } = spawnSync(command, args, { encoding: 'utf8' });
  return { status, text: `${stdout}${stderr}` };
};

/** The options of tests that require openssl. */
export const needsOpenssl = requires(command);
