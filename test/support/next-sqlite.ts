// The binding that stands for the default of a later release.
import { join } from 'node:path';
import { fetchPackage } from '../../tools/launcher/fetch-package.mjs';

export const nextSqlite = '3.55.0';

const locked = {
  name: 'better-sqlite3',
  version: '13.3.0',
  integrity:
    'sha512-74U2fwt8EbYpPXUCT3t3CyriLbUTgmrq9PTy1hAREYErxLl70E20cC1vu/p7xCFLgEta6QjDJX8KadwH8aiIcA==',
};

/** Returns the directory of its package. The first call downloads it. */
export const nextBinding = (): string => {
  const directory = join(
    import.meta.dirname,
    '../../build/downloads',
    `${locked.name}-${locked.version}`,
  );
  fetchPackage(locked, directory);
  return directory;
};

/** Replaces the table of base/sqlite-versions.ts in its source, or in a bundle that has it. */
export const withSqliteVersions = (source: string, versions: readonly string[]): string =>
  source.replace(/(?<=\bsqliteVersions\b[^=\n]*= )\[["'\d., ]+\]/, JSON.stringify(versions));
