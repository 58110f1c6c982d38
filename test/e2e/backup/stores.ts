// Both kinds of store, and the commands that read them, for tests that run with each.
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import Database from 'better-sqlite3';
import type { ArchiveSection } from '#backup/archive/archiver.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { startEncryptedStore } from '#test/e2e/infrastructure/encrypted-store.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

const createDirectory = async (t: TestContext): Promise<string> => {
  const directory = temporaryDirectory(t);
  const [path, storeFile] = [join(directory, 'store'), join(directory, 'store.json')];
  mkdirSync(path);
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path }), { mode: 0o600 });
  return storeFile;
};

const createBucket = async (t: TestContext): Promise<string> => {
  const { storeFile, key } = await startEncryptedStore(t);
  const settings = JSON.parse(readFileSync(storeFile, 'utf8'));
  writeFileSync(storeFile, JSON.stringify({ ...settings, identityFile: key }));
  return storeFile;
};

/** `create` returns the store file. */
export const storeKinds = [
  { name: 'a directory', options: {}, create: createDirectory },
  { name: 'S3', options: requires('age', 'weed'), create: createBucket },
] as const;

export interface Status {
  readonly store: { readonly raft: { readonly applied_index: number } };
  readonly archive: ArchiveSection;
  readonly alarms: readonly { readonly name: string; readonly message: string }[];
}

/** Waits until all entries of a node can be restored, and returns their timeline. */
export const untilArchived = (statusOf: () => Promise<Status>): Promise<number> =>
  eventually('all entries can be restored', async () => {
    const { archive, store } = await statusOf();
    const range = archive.ranges.findLast(({ timeline }) => timeline === archive.timeline);
    return range?.last_index === store.raft.applied_index && archive.timeline;
  });

/** Runs `stockade restore`. `rows` are the values in table `t`, if it succeeds. */
export const restoreRows = async (t: TestContext, storeFile: string, ...options: string[]) => {
  const output = join(temporaryDirectory(t), 'restored.sqlite');
  const result = await stockade(['restore', '--store', storeFile, '--output', output, ...options]);
  assert.notEqual(result.code, null);
  if (result.code !== 0) return { ...result, rows: undefined };
  const database = new Database(output);
  const rows = database.prepare('SELECT a FROM t').pluck().all();
  database.close();
  return { ...result, rows };
};
