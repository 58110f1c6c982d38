// SQLAlchemy's compliance suite for dialects, on a node and on its built-in dialect for SQLite.
import { test } from 'node:test';
import { Cluster } from '#test/harness/cluster.ts';
import { installPython, needsPython, python, run, variablesOf } from './python.ts';

test('only documented differences fail or skip a test of the suite', needsPython, async (t) => {
  await installPython();
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  t.diagnostic(await run([python, 'compliance/compare.py'], variablesOf(cluster)));
});
