// With a node of the previous release, the Python client's outcomes are less definite, but true.
import { test } from 'node:test';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { installPython, needsPython, python, run, variablesOf } from './python.ts';

const needsRelease = needsPython.skip ? needsPython : requiresCommit(previousRelease);

test('the tests of outcomes and of executemany pass with 1.6', needsRelease, async (t) => {
  await installPython();
  const cluster = await Cluster.startFromNothing(1, [], programOfCommit(previousRelease));
  t.after(() => cluster.remove());
  const files = ['failures', 'outcomes', 'executemany'].map((name) => `tests/test_${name}.py`);
  const variables = { ...variablesOf(cluster), ['SERVER_RELEASE']: '1.6', ['EXAMPLES']: '20' };
  t.diagnostic(await run([python, '-m', 'pytest', '-q', ...files], variables));
});
