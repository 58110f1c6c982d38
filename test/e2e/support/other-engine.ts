// Copies of the program that run on another SQLite, made by renaming functions in the library.
import assert from 'node:assert/strict';
import { cpSync, existsSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { stockadeProgram } from '#test/programs.ts';

const modules = join(import.meta.dirname, '..', '..', '..', 'node_modules');
const programs = join(stockadeProgram, '..', '..', '..');

/**
 * Creates the copy in the new directory `target`, and returns its main program.
 *
 * @param renames new names of built-in SQL functions, each as long as the old one
 */
export const programWithEngine = (
  target: string,
  renames: Readonly<Record<string, string>>,
): string => {
  const copy = join(target, 'program');
  for (const name of ['src', 'certs-tool', 'package.json']) {
    if (existsSync(join(programs, name)))
      cpSync(join(programs, name), join(copy, name), { recursive: true });
  }
  // Node.js finds the changed package first, and the others one directory further up.
  symlinkSync(modules, join(target, 'node_modules'));
  const library = join('prebuilds', `${process.platform}-${process.arch}.node`);
  const binding = join(copy, 'node_modules', 'better-sqlite3');
  for (const name of ['package.json', 'lib', library]) {
    cpSync(join(modules, 'better-sqlite3', name), join(binding, name), { recursive: true });
  }
  const original = readFileSync(join(binding, library));
  const changed = Buffer.from(original);
  for (const [name, newName] of Object.entries(renames)) {
    // The first occurrence may be the name of an imported C function.
    const at = original.indexOf(`\0${name}\0`, original.indexOf('\0sqlite_version\0') - 100_000);
    assert.ok(at > 0 && name.length === newName.length, name);
    changed.write(newName, at + 1);
  }
  writeFileSync(join(binding, library), changed);
  return join(copy, relative(programs, stockadeProgram));
};
