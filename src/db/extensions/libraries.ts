// Loads the native extensions once per SQLite, and finds out what each adds to SQLite.
import type Database from 'better-sqlite3';
import { getLoadablePath } from 'sqlite-vec';
import { messageOf } from '#base/errors.ts';
import {
  type Extension,
  extensionError,
  operatorExtensions,
  verifyExtension,
} from '#base/io/extension-list.ts';
import { keepLoaded } from '#base/io/library-copy.ts';
import { functionRuleOf } from '#db/sql/functions.ts';
import { moduleRuleOf } from '#db/sql/statement-rules.ts';
import { openDatabase } from './binding.ts';

/** A row of `PRAGMA function_list`. */
export interface Signature {
  readonly name: string;
  /** The number of arguments; negative for any number. */
  readonly narg: number;
  /** Scalar, aggregate or window. */
  readonly type: 's' | 'a' | 'w';
}

/** One of the operator's extensions, and all that it registers, whether it is listed or not. */
export interface Library {
  readonly extension: Extension;
  readonly functions: readonly Signature[];
  readonly modules: readonly string[];
}

interface Libraries {
  /** The file of sqlite-vec. */
  readonly vectorPath: string;
  /** A connection with sqlite-vec alone. */
  readonly plain: Database.Database;
  readonly operator: readonly Library[];
  /** They stay open, so that the libraries stay loaded; see `copyLibrary`. */
  readonly holders: readonly Database.Database[];
}

let libraries: Libraries | undefined;

/** @throws CodedError `config_invalid` for an extension that cannot be used */
export const loadedLibraries = (): Libraries => {
  if (libraries !== undefined) return libraries;
  const vectorPath = getLoadablePath();
  const plain = openDatabase(':memory:').loadExtension(vectorPath);
  const holders: Database.Database[] = [];
  const operator = operatorExtensions().map((extension) => {
    const holder = openDatabase(':memory:');
    holders.push(holder);
    return validate(inspect(extension, holder));
  });
  libraries = { vectorPath, plain, operator, holders };
  return libraries;
};

/** Closes the connections of `loadedLibraries`, whose next call then opens new ones. */
export const releaseLibraries = (): void => {
  if (libraries === undefined) return;
  const { vectorPath, plain, operator, holders } = libraries;
  for (const path of [vectorPath, ...operator.map(({ extension }) => extension.path)])
    keepLoaded(path);
  for (const database of [plain, ...holders]) database.close();
  libraries = undefined;
};

/** For a connection of better-sqlite3 or node:sqlite. Their types lack the second argument. */
export const loadExtension = (
  database: { loadExtension(path: string, entryPoint?: string): unknown },
  { path, entryPoint }: Pick<Extension, 'path' | 'entryPoint'>,
): void => {
  if (entryPoint === undefined) database.loadExtension(path);
  else database.loadExtension(path, entryPoint);
};

/** SQLite's core functions are `builtin`, so an extension's replacement of one shows up here. */
const functionsSql = 'SELECT name, narg, type FROM temp.pragma_function_list WHERE NOT builtin';

const inspect = (extension: Extension, database: Database.Database): Library => {
  const listFunctions = () => database.prepare<[], Signature>(functionsSql).all();
  const keyOf = ({ name, narg }: Signature): string => `${name}/${narg}`;
  const before = new Set(listFunctions().map(keyOf));
  // Again, because the file may have changed since the node started.
  verifyExtension(extension);
  try {
    loadExtension(database, extension);
  } catch (error) {
    const hint =
      'It must be a SQLite extension for this platform. If it was renamed, set entryPoint.';
    throw extensionError(extension.path, `cannot be loaded: ${messageOf(error)}`, hint);
  }
  const modules = database.prepare<[], string>('SELECT lower(name) FROM temp.pragma_module_list');
  return {
    extension,
    functions: listFunctions().filter((signature) => !before.has(keyOf(signature))),
    modules: modules
      .pluck()
      .all()
      .filter((name) => moduleRuleOf(name) === undefined && !name.startsWith('pragma_')),
  };
};

/** Whether Stockade has a function of this name without the operator's extensions. */
export const isBuiltIn = (name: string): boolean => functionRuleOf(name) !== undefined;

const validate = (library: Library): Library => {
  const { path, functions, modules } = library.extension;
  const added = new Set(
    library.functions.map(({ name }) => name).filter((name) => !isBuiltIn(name)),
  );
  const unknown =
    functions.find((name) => !added.has(name)) ??
    modules.find((name) => !library.modules.includes(name));
  if (unknown !== undefined) {
    const hint = 'Remove the name from db.extensions. Built-in functions cannot be replaced.';
    throw extensionError(path, `does not add ${unknown}`, hint);
  }
  const aggregate = library.functions.find(({ name, type }) => type !== 's' && isBuiltIn(name));
  if (aggregate === undefined) return library;
  const hint = 'Nodes with and without it would store different values. Build it without that one.';
  throw extensionError(path, `replaces the built-in function ${aggregate.name}`, hint);
};
