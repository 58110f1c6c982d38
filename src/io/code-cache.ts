// The compile cache, which saves about 0.6 s of a 1.4 s startup. Write access to it allows code
// execution, so it is stored next to the program, never in the data directory or a path from the
// environment. If the program's directory is read-only, there is no cache.
import { enableCompileCache, flushCompileCache } from 'node:module';
import { fileURLToPath } from 'node:url';

const path = fileURLToPath(new URL('../../build/code-cache', import.meta.url));

/** Enables the cache in a child process before it loads any module. */
export const codeCacheEnvironment = { NODE_COMPILE_CACHE: path } as const;

/** Enables the cache for modules loaded from now on. */
export const enableCodeCache = (): void => {
  enableCompileCache(path);
};

/** Time by which the startup code has been compiled. */
const startupMs = 3000;

/** The hook that tools/load-program.cjs installs for bundles. */
const writeBundleCacheKey = Symbol.for('stockade.writeCodeCache');

/** Flushes explicitly, because a process ended by SIGKILL would not. */
export const writeCodeCache = (): void => {
  flushCompileCache();
  const writeBundleCache: unknown = Reflect.get(globalThis, writeBundleCacheKey);
  if (typeof writeBundleCache === 'function') writeBundleCache();
};

/** Saves the cache once startup is over. */
export const scheduleCodeCacheWrite = (): void => {
  setTimeout(writeCodeCache, startupMs).unref();
};
