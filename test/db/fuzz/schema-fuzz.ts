// Sends random schema changes to two replicas, and shrinks a failing sequence.
import { drawFrom } from '../invariance/draw.ts';
import { hostileSchema } from './hostile-schema.ts';
import { Replicas } from './replicas.ts';

interface Request {
  readonly texts: readonly string[];
  readonly transaction: boolean;
  readonly restarts: boolean;
}

const requestsPerSeed = 80;

const findProblem = async (requests: readonly Request[], foreignKeys: boolean) => {
  const cleanups: (() => void)[] = [];
  try {
    const replicas = new Replicas({ after: (cleanup) => cleanups.push(cleanup) }, foreignKeys);
    for (const { texts, transaction, restarts } of requests) {
      replicas.send(texts, transaction);
      if (restarts) replicas.restart();
    }
    await replicas.check();
    return undefined;
  } catch (error) {
    return String(error).split('\n')[0];
  } finally {
    for (const cleanup of cleanups.toReversed()) cleanup();
  }
};

const shrink = async (
  all: readonly Request[],
  fails: (subset: readonly Request[]) => Promise<boolean>,
) => {
  let requests = all;
  for (const size of [27, 9, 3, 1]) {
    for (let at = requests.length - size; at >= 0; at -= size) {
      const fewer = requests.toSpliced(at, size);
      if (await fails(fewer)) requests = fewer;
    }
  }
  return requests;
};

/** Returns a description of the failure, if any. Even seeds enforce foreign keys. */
export const fuzzSchema = async (seed: number): Promise<string | undefined> => {
  const draw = drawFrom(seed);
  const text = hostileSchema(draw);
  const requests = Array.from({ length: requestsPerSeed }, () => ({
    texts: Array.from({ length: 1 + draw.below(3) }, text),
    transaction: draw.chance(20),
    restarts: draw.chance(2),
  }));
  const run = (subset: readonly Request[]) => findProblem(subset, seed % 2 === 0);
  const problem = await run(requests);
  if (problem === undefined) return undefined;
  const minimal = await shrink(requests, async (subset) => (await run(subset)) === problem);
  const lines = minimal.map(({ texts, transaction, restarts }) =>
    [transaction ? 'BEGIN' : '', ...texts, restarts ? 'restart' : ''].filter(Boolean).join(' | '),
  );
  return [`seed ${seed}: ${problem}`, ...lines].join('\n  ');
};
