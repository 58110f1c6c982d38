// Starts worker threads. They do not inherit the compile cache, so a JavaScript prelude enables it.
import { Worker, type WorkerOptions } from 'node:worker_threads';
import { codeCacheEnvironment } from './code-cache.ts';

/**
 * @param program the file of the thread's program
 * @returns a thread with an empty environment, which keeps the process alive until it ends
 */
export const startThread = (
  program: URL,
  options: Pick<WorkerOptions, 'name' | 'workerData' | 'transferList'>,
): Worker => {
  // A bundle has its own code cache.
  if (program.pathname.endsWith('.js')) return new Worker(program, { ...options, env: {} });
  const cache = JSON.stringify(codeCacheEnvironment.NODE_COMPILE_CACHE);
  const text = `const { enableCompileCache, flushCompileCache } = require('node:module');
enableCompileCache(${cache});
import(${JSON.stringify(program.href)}).then(() => flushCompileCache());`;
  return new Worker(text, { ...options, eval: true, env: {} });
};
