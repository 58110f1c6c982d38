// Copies of the program that run on another SQLite: a real one, or this one with renamed functions.
import assert from 'node:assert/strict';
import { cpSync, existsSync, globSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { newestSqlite, sqliteVersions } from '#base/sqlite-versions.ts';
import { nextBinding, nextSqlite, withSqliteVersions } from '#test/support/next-sqlite.ts';
import { stockadeProgram } from '#test/support/programs.ts';

const modules = join(import.meta.dirname, '..', '..', '..', 'node_modules');
const ownBinding = join(modules, 'better-sqlite3');
const programs = join(stockadeProgram, '..', '..', '..');

const library = join('prebuilds', `${process.platform}-${process.arch}.node`);

const copyBinding = (source: string, copy: string, name: string): void => {
  for (const path of ['package.json', 'lib', library])
    cpSync(join(source, path), join(copy, 'node_modules', name, path), { recursive: true });
};

/** Copies the program to `copy`, with the directory `binding` in the place of better-sqlite3. */
const copyProgram = (copy: string, binding = ownBinding): string => {
  for (const name of ['src', 'certs-tool', 'package.json']) {
    if (existsSync(join(programs, name)))
      cpSync(join(programs, name), join(copy, name), { recursive: true });
  }
  // Node.js finds the changed package first, and the others one directory further up.
  symlinkSync(modules, join(copy, '..', 'node_modules'));
  copyBinding(binding, copy, 'better-sqlite3');
  return join(copy, relative(programs, stockadeProgram));
};

/**
 * Creates a copy in the new directory `target` that stands for a later release, and returns its
 * main program. It has the changes of docs/internals/releasing.md#taking-a-new-sqlite.
 */
export const programWithNextSqlite = (target: string): string => {
  const copy = join(target, 'program');
  const program = copyProgram(copy, nextBinding());
  copyBinding(ownBinding, copy, `better-sqlite3-${newestSqlite}`);
  for (const name of globSync('src/**/*.{js,ts}', { cwd: copy })) {
    const source = readFileSync(join(copy, name), 'utf8');
    writeFileSync(join(copy, name), withSqliteVersions(source, [...sqliteVersions, nextSqlite]));
  }
  return program;
};

/**
 * Creates a copy in the new directory `target`, and returns its main program.
 *
 * @param renames new names of built-in SQL functions, each as long as the old one
 */
export const programWithEngine = (
  target: string,
  renames: Readonly<Record<string, string>>,
): string => {
  const copy = join(target, 'program');
  const program = copyProgram(copy);
  const binding = join(copy, 'node_modules', 'better-sqlite3');
  const original = readFileSync(join(binding, library));
  const changed = Buffer.from(original);
  for (const [name, newName] of Object.entries(renames)) {
    // The first occurrence may be the name of an imported C function.
    const at = original.indexOf(`\0${name}\0`, original.indexOf('\0sqlite_version\0') - 100_000);
    assert.ok(at > 0 && name.length === newName.length, name);
    changed.write(newName, at + 1);
  }
  writeFileSync(join(binding, library), changed);
  return program;
};
