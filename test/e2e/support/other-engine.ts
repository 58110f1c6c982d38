// Copies of the program that run on another SQLite: a real one, or this one with renamed functions.
import assert from 'node:assert/strict';
import { cpSync, existsSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { stockadeProgram } from '#test/support/programs.ts';

const modules = join(import.meta.dirname, '..', '..', '..', 'node_modules');
const programs = join(stockadeProgram, '..', '..', '..');

const library = join('prebuilds', `${process.platform}-${process.arch}.node`);

/** Copies the program to `copy`, with the package `binding` in the place of better-sqlite3. */
const copyProgram = (copy: string, binding: string): string => {
  for (const name of ['src', 'certs-tool', 'package.json']) {
    if (existsSync(join(programs, name)))
      cpSync(join(programs, name), join(copy, name), { recursive: true });
  }
  // Node.js finds the changed package first, and the others one directory further up.
  symlinkSync(modules, join(copy, '..', 'node_modules'));
  for (const name of ['package.json', 'lib', library]) {
    const target = join(copy, 'node_modules', 'better-sqlite3', name);
    cpSync(join(modules, binding, name), target, { recursive: true });
  }
  return join(copy, relative(programs, stockadeProgram));
};

/**
 * Creates a copy with better-sqlite3 13.0.3 in the new directory `target`, and returns its main
 * program. That SQLite lacks the date modifier 'end of month', and returns NULL for it.
 */
export const programWithOlderSqlite = (target: string): string =>
  copyProgram(join(target, 'program'), 'better-sqlite3-other');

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
  const program = copyProgram(copy, 'better-sqlite3');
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
