// The CPU time that each system test has needed, from an earlier run. CI starts from a fresh clone,
// so the times are in the repository.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { FileResult } from './run-files.ts';

/** Whole seconds, by the path of a test file. */
export type Times = Readonly<Record<string, number>>;

const root = join(import.meta.dirname, '../..');
const keptPath = join(import.meta.dirname, 'times.json');

export const readTimes = (path = keptPath): Times => JSON.parse(readFileSync(path, 'utf8'));

/** Replaces the times of the files that have passed in full, and drops those of deleted files. */
export const keepTimes = (results: readonly FileResult[], path = keptPath): void => {
  const measured = results
    .filter(({ failed, skipped, cpuSeconds }) => failed + skipped === 0 && cpuSeconds >= 0)
    .map(({ file, cpuSeconds }) => [file, Math.ceil(cpuSeconds)] as const);
  const entries = [...new Map([...Object.entries(readTimes(path)), ...measured])]
    .filter(([file]) => existsSync(join(root, file)))
    .sort(([a], [b]) => (a < b ? -1 : 1));
  writeFileSync(path, `${JSON.stringify(Object.fromEntries(entries), null, 2)}\n`);
};
