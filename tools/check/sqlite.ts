// Fails if the newest better-sqlite3 can become the default: it has a newer SQLite, which gets no
// known case wrong that the default gets right.
//
//   npm run check:sqlite
import { execFileSync } from 'node:child_process';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import Database from 'better-sqlite3';
import { findWrongResults } from '#test/db/sqlite/wrong-results.ts';

const directory = join(import.meta.dirname, '../../build/newest-sqlite');
const install = ['install', '--no-save', '--no-audit', '--ignore-scripts', '--prefix', directory];
execFileSync('npm', [...install, 'better-sqlite3@latest'], { stdio: 'inherit' });

const current = findWrongResults(Database);
const newest = findWrongResults(createRequire(join(directory, 'index.js'))('better-sqlite3'));
const regressions = newest.wrong.filter((name) => !current.wrong.includes(name));
if (newest.version === current.version) {
  process.stdout.write(`SQLite ${current.version} is the newest\n`);
} else if (regressions.length > 0) {
  process.stdout.write(
    `SQLite ${current.version} stays, because ${newest.version} gets these wrong: ${regressions.join('; ')}\n`,
  );
} else {
  process.stdout.write(`SQLite ${newest.version} can be taken: see docs/internals/releasing.md\n`);
  process.exitCode = 1;
}
