// POSIX keeps a new or renamed entry across a power cut only once its directory is synced.
import assert from 'node:assert/strict';
import { statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { clusterIdFrom, nodeNameFrom } from '#base/identity/names.ts';
import { systemEffects } from '#base/io/effects.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { openJoiningDirectory } from '#cli/admission/joining-node.ts';
import { nodeAddresses } from '#cli/admission/node-location.ts';
import { prepareFirstNode } from '#cli/admission/prepare-first-node.ts';
import { createDirectoryAtomically } from '#cli/atomic-directory.ts';
import { prepareDirectory } from '#cli/up/prepare.ts';
import { prepareDatabaseFiles } from '#db/storage/database-files.ts';
import {
  buildGeneration,
  keepDiverged,
  makeCurrent,
  planToKeepDiverged,
} from '#db/storage/generations.ts';
import { AuditWriter } from '#security/audit/audit-writer.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { temporaryDirectory } from '#test/db/support.ts';

/** Returns a function that lists the changes which a power cut could still lose. */
const watchEntries = (t: TestContext): (() => readonly string[]) => {
  const real = { ...systemFiles };
  // By inode, because a directory may be renamed before it is synced.
  const unsynced = new Map<number, string>();
  const note = (path: string): void => void unsynced.set(statSync(dirname(path)).ino, path);
  t.mock.method(systemFiles, 'createDirectory', (path: string, mode?: number) => {
    real.createDirectory(path, mode);
    note(path);
  });
  t.mock.method(systemFiles, 'rename', (from: string, to: string) => {
    const { ino } = statSync(from);
    assert.equal(unsynced.get(ino), undefined, `${from} is synced before it is renamed`);
    real.rename(from, to);
    note(from);
    note(to);
  });
  t.mock.method(systemFiles, 'syncDirectory', (path: string) => {
    real.syncDirectory(path);
    unsynced.delete(statSync(path).ino);
  });
  return () => [...unsynced.values()];
};

const name = nodeNameFrom('n1');

const operations: Readonly<Record<string, (parent: string, t: TestContext) => unknown>> = {
  init: (parent) => {
    const addresses = nodeAddresses('n1.lan', 4001, 4002);
    const node = { name, addresses, foreignKeys: false, passphrase: undefined };
    prepareFirstNode(join(parent, 'a', 'b', 'n1'), node, systemEffects);
  },
  join: (parent) => {
    const cluster = clusterIdFrom('0123456789abcdef0123456789abcdef');
    openJoiningDirectory(join(parent, 'a', 'n1'), { name, cluster }, systemEffects);
  },
  up: (parent) => {
    const options = { count: 2, portBase: 4001, hashCost: bcryptCostMin, progress: () => {} };
    prepareDirectory({ root: join(parent, 'up'), ...options, archives: true, ...systemEffects });
  },
  'a command that creates only directories': (parent) =>
    createDirectoryAtomically(join(parent, 'n1'), systemEffects, (root) => {
      for (const path of ['a', 'a/b', 'a/b/c']) systemFiles.createDirectory(join(root, path));
    }),
  'the audit log': (parent) => {
    const path = join(parent, 'audit', 'audit.log');
    const limits = { fileBytes: 1_000_000, filesMax: 3 };
    const writer = new AuditWriter({ path, node: name, ...limits, ...systemEffects });
    writer.append([{ event: 'start' }]);
    writer.close();
  },
  'keeping a diverged database': (data, t) => {
    t.mock.method(systemFiles, 'space', () => ({ freeBytes: 1, totalBytes: 1 }));
    prepareDatabaseFiles(data, systemEffects);
    planToKeepDiverged(data, systemEffects);
    buildGeneration(data, 'i1t1', systemFiles, (path) => systemFiles.create(path).close());
    makeCurrent(data, 'i1t1', systemEffects);
    keepDiverged(data, systemFiles);
    assert.equal(systemFiles.status(join(data, 'diverged'))?.kind, 'directory');
  },
};

for (const [what, operation] of Object.entries(operations)) {
  test(`${what} leaves no directory that a power cut could lose`, (t) => {
    const parent = temporaryDirectory(t);
    const unsynced = watchEntries(t);
    operation(parent, t);
    assert.deepEqual(unsynced(), []);
  });
}
