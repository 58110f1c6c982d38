// The runner of the test suites, on tiny test files.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryDirectory } from '#test/db/support.ts';
import { fillCompileCache } from '../../tools/test-runner/fill-compile-cache.ts';
import {
  describeRun,
  type Run,
  type RunOptions,
  runFiles,
} from '../../tools/test-runner/run-files.ts';
import { inOrderOf, isRequired } from '../../tools/test-runner/suites.ts';

/** Runs files with these tests. Only `required.cjs` is never left out. */
const run = (
  t: TestContext,
  tests: Record<string, string>,
  overrides: Partial<RunOptions> = {},
): Promise<Run> => {
  const directory = temporaryDirectory(t);
  for (const [file, body] of Object.entries(tests))
    writeFileSync(join(directory, file), `require('node:test').test('it', () => { ${body} });`);
  return runFiles({
    files: Object.keys(tests),
    directory,
    nodeOptions: [],
    environment: {},
    limitSeconds: Infinity,
    timeoutMsOf: () => 600_000,
    isRequired: (file) => file === 'required.cjs',
    print: () => undefined,
    signal: t.signal,
    ...overrides,
  });
};

test('a file fails if a test fails, or if its process ends early, whatever its exit code', async (t) => {
  const tests = {
    'passes.cjs': '',
    'throws.cjs': 'throw new Error()',
    'exits.cjs': 'process.exit(0)',
    'killed.cjs': "process.kill(process.pid, 'SIGKILL')",
  };
  const summary = describeRun(await run(t, tests));
  const failed = /^Failed:\n((?: {2}.*\n)+)/m.exec(summary)?.[1]?.trim().split(/\s+/);
  assert.deepEqual(failed?.toSorted(), ['exits.cjs', 'killed.cjs', 'throws.cjs']);
  assert.match(summary, /^1 passed, 3 failed, 0 skipped$/m);
});

for (const [what, body, report] of [
  ['waits', 'return new Promise(() => setInterval(() => {}, 1000))', /✖ it \(/],
  ['blocks', 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)', /the test "it"/],
] as const) {
  test(`a test that ${what} forever fails, and is named`, async (t) => {
    let output = '';
    const print = (text: string): void => {
      output += text;
    };
    // On a slow machine, a short timeout ends the process before it has reached its test.
    for (let timeoutMs = 250; !report.test(output); timeoutMs *= 2) {
      assert.ok(timeoutMs < 100_000, output);
      const { results } = await run(
        t,
        { 'hangs.cjs': body },
        { timeoutMsOf: () => timeoutMs, print },
      );
      assert.equal(results[0]?.failed, 1);
    }
  });
}

test('a file runs in a session of its own, until the run is aborted', async (t) => {
  const body = `const fields = require('node:fs').readFileSync('/proc/self/stat', 'utf8').split(') ')[1];
    console.error('leads:', Number(fields.split(' ')[3]) === process.pid);
    return new Promise(() => setInterval(() => {}, 1000));`;
  const stop = new AbortController();
  let output = '';
  const print = (text: string): void => {
    output += text;
    if (/leads: \w+\n/.test(output)) stop.abort();
  };
  const { results } = await run(t, { 'waits.cjs': body }, { print, signal: stop.signal });
  assert.match(output, /leads: true/);
  assert.equal(results[0]?.failed, 1);
});

test('without time, a required file still runs, and the others are named', async (t) => {
  const summary = describeRun(
    await run(t, { 'optional.cjs': '', 'required.cjs': '' }, { limitSeconds: 0 }),
  );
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

test('filling the compile cache runs no file, and spares it the type stripper', (t) => {
  const directory = temporaryDirectory(t);
  const source = `process.getBuiltinModule('fs').writeFileSync('ran', '');
    process.stdout.write(String(/amaro/.test(process.moduleLoadList.join())));`;
  for (const file of ['cached.mts', 'other.mts']) writeFileSync(join(directory, file), source);
  const environment = { NODE_COMPILE_CACHE: join(directory, 'cache') };
  fillCompileCache({ files: ['cached.mts'], directory, nodeOptions: [], environment });
  assert.equal(existsSync(join(directory, 'ran')), false);
  const startsStripper = (file: string): string =>
    execFileSync(process.execPath, [file], { cwd: directory, env: environment }).toString();
  assert.deepEqual(['cached.mts', 'other.mts'].map(startsStripper), ['false', 'true']);
});
