// With a node of the previous release, the Python client's outcomes are the same.
// In a cluster of both releases, `executemany` leaves the same rows on all replicas.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runNodes } from '#test/clients/javascript/nodes.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, keysOff, steadyElectionMs } from '#test/harness/cluster.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { installPython, needsPython, python, run, variablesOf } from './python.ts';

const needsRelease = needsPython.skip ? needsPython : requiresCommit(previousRelease);

test(
  'the previous release passes the tests of outcomes, of executemany, and of contention',
  needsRelease,
  async (t) => {
    await installPython();
    const cluster = await Cluster.startFromNothing(1, [], programOfCommit(previousRelease));
    t.after(() => cluster.remove());
    const files = ['failures', 'outcomes', 'executemany'].map((name) => `tests/test_${name}.py`);
    files.push('tests/test_concurrently.py::test_contention_loses_no_update_and_gives_no_error');
    const variables = { ...variablesOf(cluster), ['EXAMPLES']: '20' };
    t.diagnostic(await run([python, '-m', 'pytest', '-q', ...files], variables));
  },
);

test('executemany equals sqlite3 on all replicas, with either leader', needsRelease, async (t) => {
  await installPython();
  // An election would end a transaction.
  const cluster = await Cluster.withoutNodes(
    3,
    `${keysOff}raft: { electionMs: ${steadyElectionMs} }\n`,
  );
  t.after(() => cluster.remove());
  const old = programOfCommit(previousRelease);
  await Promise.all([runNodes(cluster, [0, 1]), runNodes(cluster, [2], old)]);
  const property = 'tests/test_executemany.py::test_the_same_rows_have_the_same_effects';
  const variables = { ...variablesOf(cluster), ['EXAMPLES']: isFullSize ? '1000' : '40' };
  for (const leader of [0, 2]) {
    const leadership = await cluster.transferTo(leader);
    t.diagnostic(await run([python, '-m', 'pytest', '-q', property], variables));
    assert.deepEqual(await cluster.leadership(leader), leadership);
  }
  await assertReplicasMatch(cluster);
});
