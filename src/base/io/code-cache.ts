// The compile cache of programs that run from their sources, as in tests. It saves stripping their
// types at every start. Bundles have none: write access to a cache allows code execution.
import { flushCompileCache } from 'node:module';
import { fileURLToPath } from 'node:url';

const path = fileURLToPath(new URL('../../../build/code-cache', import.meta.url));

/** The variables that enable the cache in a process or thread, given its main file. */
export const codeCacheEnvironment = (program: string): Readonly<Record<string, string>> =>
  program.endsWith('.js') ? {} : { NODE_COMPILE_CACHE: path };

/** Saves the cache, if it is enabled. A process or thread that is killed would not. */
export const writeCodeCache = (): void => flushCompileCache();
