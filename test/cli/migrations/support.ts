// Directories of migrations.
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type CleanupScope, temporaryDirectory } from '#test/db/support.ts';

/** A new directory with these files, by their relative paths. */
export const directoryWith = (
  scope: CleanupScope,
  files: Readonly<Record<string, string | Buffer>>,
): string => {
  const directory = temporaryDirectory(scope);
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), content);
  }
  return directory;
};
