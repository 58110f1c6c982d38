// Compiled code of this program, kept between starts: without it every process of a node strips the
// types of its sources and compiles them again, which was 0.6 s of a start of 1.4 s.
//
// It lies beside the program, never in the data directory or where the environment says: whoever
// writes it runs code in the next process, so only who can write the program itself may. Where the
// program's directory cannot be written (a package that root installed) there is none, which is no
// error.
import { enableCompileCache, flushCompileCache } from 'node:module';
import { fileURLToPath } from 'node:url';

const path = fileURLToPath(new URL('../../build/code-cache', import.meta.url));

/** The variable that gives the cache to a child before it loads anything. */
export const codeCacheEnvironment = { NODE_COMPILE_CACHE: path } as const;

/** For what this process loads from now on. */
export const useCodeCache = (): void => {
  enableCompileCache(path);
};

/** How long after a start everything that a start needs has been compiled. */
const compiledMs = 3000;

/** Under this name tools/load-program.cjs waits to be told that; sources run without it. */
const keepBundled = Symbol.for('stockade.keepCode');

/** Writes it down now: a process that ends by SIGKILL would not. */
const writeCodeCache = (): void => {
  flushCompileCache();
  const keep: unknown = Reflect.get(globalThis, keepBundled);
  if (typeof keep === 'function') keep();
};

/** Writes it down once, when this start is over. */
export const keepCodeCache = (): void => {
  setTimeout(writeCodeCache, compiledMs).unref();
};
