// The runner of the test suites, on tiny test files.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryDirectory } from '#test/db/support.ts';
import { describeRun, type Run, runFiles } from '../../tools/test-runner/run-files.ts';
import { inOrderOf, isRequired } from '../../tools/test-runner/suites.ts';

/** Runs files with these tests. Only `required.cjs` is never left out. */
const run = (t: TestContext, tests: Record<string, string>, limitSeconds: number): Promise<Run> => {
  const directory = temporaryDirectory(t);
  for (const [file, body] of Object.entries(tests))
    writeFileSync(join(directory, file), `require('node:test').test('it', () => { ${body} });`);
  return runFiles({
    files: Object.keys(tests),
    directory,
    nodeOptions: [],
    environment: {},
    limitSeconds,
    isRequired: (file) => file === 'required.cjs',
    print: () => undefined,
  });
};

test('a file fails if a test fails, or if its process ends early, whatever its exit code', async (t) => {
  const tests = {
    'passes.cjs': '',
    'throws.cjs': 'throw new Error()',
    'exits.cjs': 'process.exit(0)',
    'killed.cjs': "process.kill(process.pid, 'SIGKILL')",
  };
  const summary = describeRun(await run(t, tests, Infinity));
  const failed = /^Failed:\n((?: {2}.*\n)+)/m.exec(summary)?.[1]?.trim().split(/\s+/);
  assert.deepEqual(failed?.toSorted(), ['exits.cjs', 'killed.cjs', 'throws.cjs']);
  assert.match(summary, /^1 passed, 3 failed, 0 skipped$/m);
});

test('without time, a required file still runs, and the others are named', async (t) => {
  const summary = describeRun(await run(t, { 'optional.cjs': '', 'required.cjs': '' }, 0));
  assert.match(summary, /^Left out for lack of time:\n {2}optional\.cjs\n\n1 files/m);
  assert.match(summary, /^1 passed, 0 failed/m);
});

test('the fast suite and the simulator are required, and the order of the rest changes', () => {
  const required = ['test/raft/flow.test.ts', 'test/sim/simulation.test.ts'];
  const files = [...Array.from({ length: 20 }, (_, at) => `test/e2e/${at}.test.ts`), ...required];
  assert.deepEqual(files.filter(isRequired), required);
  const order = inOrderOf('one commit', files);
  assert.deepEqual(order.slice(0, 2).toSorted(), required);
  assert.deepEqual(order.toSorted(), files.toSorted());
  assert.notDeepEqual(order.slice(2), inOrderOf('another', files).slice(2));
});
