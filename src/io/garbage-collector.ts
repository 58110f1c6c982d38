// V8's collector. It is asked for when it is needed, not on the command line: with other
// options than Node.js was built with, a process compiles all of Node's own modules again.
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

/** Collects the young generation now; that takes as long as much of it is alive. */
export const collectYoung = (): void => collector()({ type: 'minor' });

/** Behind all that a start loads, for the reason at the head of this file. */
const startedMs = 4000;

/**
 * Lets the heap grow to four times what is alive, which is the most that V8 chooses by itself.
 * Buffers count as growth: a small heap through which megabytes pass was collected whole four
 * times a second, 10 ms each.
 */
export const collectLessOften = (): void => {
  setTimeout(() => setFlagsFromString('--heap-growing-percent=300'), startedMs).unref();
};
