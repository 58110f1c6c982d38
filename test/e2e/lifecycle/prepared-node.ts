// The directory of a single node that has never run, for tests that start the node themselves.
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after } from 'node:test';
import { systemEffects } from '#base/io/effects.ts';
import { upLayout } from '#cli/up/layout.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { removeDirectory } from '#test/harness/files.ts';
import { freePortBase } from '#test/harness/ports.ts';

const parent = mkdtempSync(join(tmpdir(), 'stockade-lifecycle-'));
after(() => removeDirectory(parent));

/** Returns the node's paths and ports, and what a client needs to log in as `admin`. */
export const prepareNode = async () => {
  const portBase = await freePortBase(1);
  const root = join(parent, String(portBase));
  const progress = (): void => undefined;
  prepareDirectory({
    root,
    count: 1,
    portBase,
    hashCost: bcryptCostMin,
    progress,
    ...systemEffects,
  });
  const { nodes, auth, httpsCa, adminPassword } = upLayout(root, 1, portBase);
  const password = readFileSync(adminPassword, 'utf8').trim();
  return { ...(nodes[0] ?? assert.fail()), auth, ca: readFileSync(httpsCa), password };
};
