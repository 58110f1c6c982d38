// Sizes the pool of threads on which Node.js makes file calls and looks up names.
//
// A call that hangs keeps its thread. Name lookups get at most half of the pool, the log's sink one
// thread, and each of the six groups of configured files one. If all those hang, the data
// directory still has four, which is the default size of the whole pool.
import { processEnvironment, setVariable } from '#config/process-environment.ts';

const threadsMin = 22;

/** Call it before the first use of the pool, whose size is fixed from then on. */
export const enlargeThreadPool = (): void => {
  const requested = Number(processEnvironment()['UV_THREADPOOL_SIZE']) || 0;
  setVariable('UV_THREADPOOL_SIZE', String(Math.max(requested, threadsMin)));
};
