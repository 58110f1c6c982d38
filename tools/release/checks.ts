// The checks of a release, in the order in which they run: the quick ones first.
import { previousRelease } from '#test/e2e/support/old-release.ts';

export interface Check {
  readonly name: string;
  /** For `sh`, in the root of the project. `$SEED` is the seed of the run. */
  readonly command: string;
}

/** The commit of 1.0.0, whose data format the nodes switch from. */
const firstRelease = '477ab7747673256d626af54620dfda4f97da2ff2';

/** A benchmark fails if a workload has less than this share of the previous release's rate. */
const comparison = `--commit ${previousRelease} --ratio-min 0.75`;

const simulations = ['', '--sequencer', '--upgrade', '--slow', '--cluster'].map((mode) =>
  `npm run sim -- --from $SEED --seeds 1000 ${mode}`.trim(),
);

export const checks: readonly Check[] = [
  { name: 'runtime', command: 'npm run check:runtime' },
  { name: 'sqlite', command: 'npm run check:sqlite' },
  { name: 'audit', command: 'npm audit --omit=dev' },
  // This one installs the programs that the later checks need, except wrk and QEMU.
  { name: 'ci', command: '.ci/run --all' },
  { name: 'sim', command: simulations.join(' && ') },
  { name: 'clients', command: 'node tools/clients/run.mjs' },
  {
    name: 'fuzz',
    command:
      'npm run fuzz -- --seed $SEED --minutes 15 && npm run fuzz:scripts -- --seed $SEED --cases 500',
  },
  { name: 'life', command: 'npm run test:life -- --seed $SEED' },
  {
    name: 'format-switch',
    command: `STOCKADE_UPGRADE_FROM=${firstRelease} npm test -- test/e2e/membership/format-switch.test.ts`,
  },
  // This includes the rolling upgrade from the previous release, behind a load balancer.
  { name: 'full-size', command: 'npm run test:full-size' },
  { name: 'mutants', command: 'npm run test:mutants' },
  { name: 'soak', command: 'npm run soak -- --seed $SEED' },
  // A machine's speed drifts, so the median of a few long slices can miss the limit by chance.
  {
    name: 'throughput',
    command: `npm run bench -- throughput --seconds 2 --rounds 9 ${comparison}`,
  },
  { name: 'transactions', command: `npm run bench -- application ${comparison}` },
  { name: 'package', command: 'npm run package' },
  { name: 'machine', command: 'npm run test:machine' },
  // It needs a cluster and an image of this commit, which only the caller can name.
  { name: 'kubernetes', command: 'npm run test:kubernetes -- $KUBERNETES_OPTIONS' },
];
