// Gives a connection all that Stockade adds to SQLite: the operator's extensions, sqlite-vec,
// libSQL's vector functions and REGEXP. `openEngine` calls it for every connection.
//
// What the operator has not listed stays defined, and the authorizer refuses it. Replacing such a
// function would run its destructor, with which SpatiaLite frees the state of all the others.
import type Database from 'better-sqlite3';
import { isBuiltIn, loadExtension, loadedLibraries } from './libraries.ts';
import { regexp } from './regexp.ts';
import type { ScalarFunction, Value } from './scalar-function.ts';
import { vectorFunctions } from './vector-functions.ts';

/** @throws CodedError `config_invalid` for an extension that cannot be used */
export const extendConnection = (database: Database.Database): void => {
  const { operator, vectorPath } = loadedLibraries();
  for (const { extension } of operator) loadExtension(database, extension);
  // Ours come last, so that they replace any of the same name.
  database.loadExtension(vectorPath);
  // Otherwise a node without the extension would store other values, with no error.
  for (const { name, narg } of operator.flatMap(({ functions }) => functions)) {
    if (isBuiltIn(name)) define(database, name, narg, plainFunction(name));
  }
  for (const [name, call] of Object.entries({ regexp, ...vectorFunctions(plainFunction) })) {
    define(database, name, call.length || -1, call);
  }
};

const define = (
  database: Database.Database,
  name: string,
  count: number,
  call: ScalarFunction,
): void => {
  // better-sqlite3 takes the number of arguments from the function's length.
  const sized = Object.defineProperty((...values: Value[]) => call(...values), 'length', {
    value: Math.max(count, 0),
  });
  database.function(name, { deterministic: true, safeIntegers: true, varargs: count < 0 }, sized);
};

/** Calls a function on a connection without the operator's extensions. */
const plainFunction = (name: string): ScalarFunction => {
  const statements: Database.Statement<Value[], Value>[] = [];
  return (...values) => {
    statements[values.length] ??= loadedLibraries()
      .plain.prepare<Value[], Value>(`SELECT "${name}"(${values.map(() => '?').join()})`)
      .pluck()
      .safeIntegers();
    return statements[values.length]?.get(...values) ?? null;
  };
};
