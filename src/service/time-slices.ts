// Shares the event loop between long pieces of work and everything else. In each turn of the loop,
// all such work together gets one slice, and users take turns at it. The state is global, because a
// process has one event loop.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { RoundRobin } from '#base/io/round-robin.ts';
import type { Sliced } from '#base/sliced.ts';

/** A small request needs a few turns, and waits for one slice in each. */
export const sliceMs = 4;

const waiting = new RoundRobin<() => void>();
/** The end of this turn's slice, once that has begun. */
let sliceEndMs: number | undefined;
/** The latest work of each user who has some. */
const latestWork = new Map<string, Promise<unknown>>();

const endTurn = (): void => {
  sliceEndMs = undefined;
};

/** Scheduled once for each waiter. Node.js runs what it resumes before the next call. */
const resumeOne = (): void => {
  if (sliceEndMs === undefined) {
    sliceEndMs = performance.now() + sliceMs;
    setImmediate(endTurn);
  } else if (performance.now() >= sliceEndMs) {
    setImmediate(resumeOne);
    return;
  }
  waiting.shift()?.();
};

/** Resolves when `user` may work for `sliceMs`. */
export const nextSlice = (user: string): Promise<void> =>
  new Promise((resolve) => {
    waiting.add(user, resolve);
    setImmediate(resumeOne);
  });

/**
 * Runs work for a user. Work that never yields is done at once. The long works of one user run one
 * after another, so that only one of them has unfinished results in memory.
 */
export const inSlices = <Result>(user: string, work: Sliced<Result>): Result | Promise<Result> => {
  const first = work.next();
  if (first.done === true) return first.value;
  const result = finishAfter(latestWork.get(user), user, work);
  const forget = (): void => {
    if (latestWork.get(user) === ended) latestWork.delete(user);
  };
  const ended = result.then(forget, forget);
  latestWork.set(user, ended);
  return result;
};

const finishAfter = async <Result>(
  previous: Promise<unknown> | undefined,
  user: string,
  work: Sliced<Result>,
): Promise<Result> => {
  await previous;
  // The first step may have been long, and may have run before the end of its turn.
  await nextTurn();
  await nextTurn();
  for (;;) {
    await nextSlice(user);
    const endMs = performance.now() + sliceMs;
    let step = work.next();
    while (step.done !== true && performance.now() < endMs) step = work.next();
    // Requests that arrived during a long step are handled at the end of the next turn.
    if (performance.now() > endMs + sliceMs) await nextTurn();
    // What the caller does with the result may take a slice too.
    if (step.done === true) return nextSlice(user).then(() => step.value);
  }
};
