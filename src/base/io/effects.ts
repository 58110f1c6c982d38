// The injectable side effects of a node: file system, clocks and randomness.
import { type Clock, systemClock } from './clock.ts';
import { type FileSystem, systemFiles } from './file-system.ts';
import { cryptoRandom, type Random } from './random.ts';

/** The effects of one node. */
export interface NodeEffects {
  readonly files: FileSystem;
  readonly clock: Clock;
  readonly random: Random;
}

/** The effects of this machine. */
export const systemEffects: NodeEffects = {
  files: systemFiles,
  clock: systemClock,
  random: cryptoRandom,
};
