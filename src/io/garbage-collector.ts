// Controls V8's garbage collector. Flags are set at run time, because command-line V8 flags force
// Node to recompile its built-in modules.
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

type Collect = (options?: { readonly type: 'minor' }) => void;

let collect: Collect | undefined;

const collector = (): Collect => {
  if (collect === undefined) {
    setFlagsFromString('--expose-gc');
    collect = runInNewContext('gc') as Collect;
  }
  return collect;
};

/** Collects all garbage now. */
export const collectGarbage = (): void => collector()();

/** Collects the young generation, in time proportional to its live objects. */
export const collectYoung = (): void => collector()({ type: 'minor' });

/** Delays the flag change until startup has loaded its modules. */
const startedMs = 4000;

/**
 * Lets the heap grow to four times its live size, V8's own maximum. Buffers count as growth, so a
 * small heap under heavy I/O otherwise had four 10 ms full collections per second.
 */
export const collectLessOften = (): void => {
  setTimeout(() => setFlagsFromString('--heap-growing-percent=300'), startedMs).unref();
};
