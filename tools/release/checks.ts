// The checks of a release, in the order in which they run: the quick ones first.
import { previousRelease } from '#test/e2e/support/old-release.ts';

export interface Check {
  readonly name: string;
  /** For `sh`, in the root of the project. `$SEED` is the seed of the run. */
  readonly command: string;
}

const simulations = ['', '--sequencer', '--upgrade', '--slow'].map((mode) =>
  `npm run sim -- --from $SEED --seeds 1000 ${mode}`.trim(),
);

export const checks: readonly Check[] = [
  { name: 'runtime', command: 'npm run check:runtime' },
  { name: 'audit', command: 'npm audit --omit=dev' },
  // This one installs the programs that the later checks need.
  { name: 'ci', command: '.ci/run --all' },
  { name: 'sim', command: simulations.join(' && ') },
  { name: 'clients', command: 'node tools/clients/run.mjs' },
  { name: 'fuzz', command: 'npm run fuzz -- --seed $SEED --minutes 15' },
  { name: 'life', command: 'npm run test:life -- --seed $SEED' },
  {
    name: 'upgrade',
    command: 'STOCKADE_TEST_FULL=1 npm test -- test/e2e/infrastructure/load-balancers.long.test.ts',
  },
  { name: 'full-size', command: 'npm run test:full-size' },
  { name: 'mutants', command: 'npm run test:mutants' },
  { name: 'soak', command: 'npm run soak -- --seed $SEED' },
  // These two fail only on errors. Compare the ratios in their logs.
  {
    name: 'throughput',
    command: `npm run bench -- throughput --seconds 6 --commit ${previousRelease}`,
  },
  { name: 'transactions', command: `npm run bench -- application --commit ${previousRelease}` },
  { name: 'package', command: 'npm run package' },
  { name: 'machine', command: 'npm run test:machine' },
  // It needs a cluster and an image of this commit, which only the caller can name.
  { name: 'kubernetes', command: 'npm run test:kubernetes -- $KUBERNETES_OPTIONS' },
];
