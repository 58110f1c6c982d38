// Lets each commit explore runs of its own.
import { execFileSync } from 'node:child_process';

/** The first seed, derived from the commit hash. Fixed outside a checkout. */
export const commitSeed = (): number => {
  try {
    const hash = execFileSync('git', ['rev-parse', 'HEAD'], {
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    return 1_000_000 + Number.parseInt(hash.slice(0, 8), 16);
  } catch {
    return 1_000_000;
  }
};
