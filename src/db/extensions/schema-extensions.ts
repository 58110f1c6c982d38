// The extensions of the schema-only database, which only prepares statements. Functions are stubs.
//
// Virtual tables need their real module. But an extension keeps a global pointer to the SQLite that
// loaded it last, and node:sqlite is another SQLite than better-sqlite3's. So it gets a separate
// instance of the library, when a text first mentions one of its modules.
import { basename } from 'node:path';
import type { DatabaseSync } from 'node:sqlite';
import type { Extension } from '#base/io/extension-list.ts';
import { copyLibrary } from '#base/io/library-copy.ts';
import { addedFunctions } from '#db/sql/functions.ts';
import { loadExtension, loadedLibraries, type Signature } from './libraries.ts';

/** By the path of the original. */
const copies = new Map<string, string>();

/**
 * Defines the functions in a database that was opened with `allowExtension`. Returns a function to
 * call with each text before it is prepared, which throws as `copyLibrary` does.
 */
export const extendSchemaDatabase = (database: DatabaseSync): ((text: string) => void) => {
  const { operator, vectorPath } = loadedLibraries();
  database.enableLoadExtension(false);
  for (const name of addedFunctions) defineStub(database, { name, narg: -1, type: 's' });
  for (const { extension, functions } of operator) {
    const listed = functions.filter(({ name }) => extension.functions.includes(name));
    for (const signature of listed) defineStub(database, signature);
  }
  const pending = new Set([
    { path: vectorPath, modules: ['vec0', 'vec_each'] },
    ...operator.map(({ extension }) => extension),
  ]);
  return (text) => {
    const lowerCase = text.toLowerCase();
    for (const library of pending) {
      if (!library.modules.some((name) => lowerCase.includes(name))) continue;
      const copy = copies.get(library.path) ?? copyLibrary(library.path);
      copies.set(library.path, copy);
      database.enableLoadExtension(true);
      loadCopy(database, library, copy);
      database.enableLoadExtension(false);
      pending.delete(library);
    }
  };
};

/** The copy may have another name than the original, from which SQLite derives the entry point. */
const loadCopy = (
  database: DatabaseSync,
  { path, entryPoint }: Pick<Extension, 'path' | 'entryPoint'>,
  copy: string,
): void => {
  const name = basename(path)
    .toLowerCase()
    .replace(/^lib|\..*/g, '');
  const derived = [/[^a-z]/g, /[^a-z0-9]/g].map((rest) => `sqlite3_${name.replace(rest, '')}_init`);
  let failure: unknown;
  for (const candidate of entryPoint === undefined ? [undefined, ...derived] : [entryPoint]) {
    try {
      loadExtension(database, { path: copy, entryPoint: candidate });
      return;
    } catch (error) {
      failure = error;
    }
  }
  throw failure;
};

const defineStub = (database: DatabaseSync, { name, narg, type }: Signature): void => {
  const options = { varargs: narg < 0, deterministic: true };
  // node:sqlite takes the number of arguments from the function's length.
  const stub = (length: number) => Object.defineProperty(() => null, 'length', { value: length });
  const count = Math.max(narg, 0);
  if (type === 's') {
    database.function(name, options, stub(count));
    return;
  }
  const step = stub(count + 1);
  database.aggregate(name, {
    ...options,
    start: null,
    step,
    ...(type === 'w' && { inverse: step }),
  });
};
