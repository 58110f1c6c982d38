// The runner of the test suites, on tiny test files.
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, globSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { root } from '#test/structure/source-text.ts';
import { fillCompileCache } from '../../tools/test-runner/fill-compile-cache.ts';
import {
  describeRun,
  type Run,
  type RunOptions,
  runFiles,
} from '../../tools/test-runner/run-files.ts';
import {
  inOrderOf,
  isRequired,
  isTimeSensitive,
  listedPrefixes,
  suiteOf,
} from '../../tools/test-runner/suites.ts';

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
    environmentOf: () => ({}),
    limitSeconds: Infinity,
    timeoutMsOf: () => 600_000,
    isRequired: (file) => file === 'required.cjs',
    isTimeSensitive: () => false,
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

test('a file leads a process group, until the run is aborted', async (t) => {
  const body = `console.error('leads:', process.kill(-process.pid, 0));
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

test('a time-sensitive file gets a core, however idle the machine seems', async (t) => {
  const log = join(temporaryDirectory(t), 'log');
  // The files outlast the runner's first samples, after which it would start more of them.
  const body = `const note = (text) => require('node:fs').appendFileSync(${JSON.stringify(log)}, text);
    note('(');
    return require('node:timers/promises').setTimeout(1500).then(() => note(')'));`;
  const files = Array.from({ length: 3 }, (_, at) => [`${at}.cjs`, body]);
  const machine = { cores: 1, cpuSeconds: () => 0 };
  await run(t, Object.fromEntries(files), { machine, isTimeSensitive: (file) => file === '1.cjs' });
  assert.equal(readFileSync(log, 'utf8'), '()()()');
});

const hidingProc = ['-m', 'sh', '-c', 'mount -t tmpfs none /proc && exec "$@"', 'sh'];
const mayHideProc = spawnSync('unshare', [...hidingProc, 'true']).status === 0;

test('the runner needs no /proc', requiresThat(mayHideProc, 'it needs root on Linux'), (t) => {
  const file = join(temporaryDirectory(t), 'passes.cjs');
  writeFileSync(file, "require('node:test').test('it', () => {});");
  const runner = [process.execPath, join(root, 'tools/test-runner/main.mjs'), file];
  const output = execFileSync('unshare', [...hidingProc, ...runner], { encoding: 'utf8' });
  assert.match(output, /^1 passed, 0 failed/m);
});

const allFiles = globSync('test/**/*.test.ts', { cwd: root, exclude: ['**/node_modules'] });

test('the fast suite covers every part, and the lists name no file that is gone', () => {
  const fast = allFiles.filter((file) => suiteOf(file) === 'fast');
  const parts = readdirSync(join(root, 'src')).filter((name) => !name.includes('.'));
  const lacking = (prefixes: readonly string[], files: readonly string[]) =>
    prefixes.filter((prefix) => !files.some((file) => file.startsWith(`test/${prefix}`)));
  assert.deepEqual(
    lacking(
      [...parts, 'certs-tool', 'e2e'].map((part) => `${part}/`),
      fast,
    ),
    [],
  );
  assert.deepEqual(lacking(listedPrefixes, allFiles), []);
});

test('a file that any election would fail is time-sensitive', () => {
  const needsItsLeader = (file: string): boolean =>
    /\bsteadyElectionMs\b|\.startSteady\(/.test(readFileSync(join(root, file), 'utf8'));
  assert.deepEqual(
    allFiles.filter((file) => needsItsLeader(file) && !isTimeSensitive(file)),
    [],
  );
});

test('the fast suite, the slow files and the simulator are required', () => {
  const files = [
    'raft/flow',
    'e2e/smoke',
    'http/routes/load-write',
    'sim/simulation',
    'e2e/a',
    'a.long',
  ];
  assert.deepEqual(
    files
      .map((name) => `test/${name}.test.ts`)
      .map((file) => `${suiteOf(file)} ${isRequired(file)}`),
    ['fast true', 'fast true', 'long true', 'long true', 'long false', 'long false'],
  );
});

test('a seed repeats an order, and shuffles only the files that may be left out', () => {
  const order = inOrderOf('one', allFiles);
  assert.deepEqual(order.toSorted(), allFiles.toSorted());
  const groups = order.map((file) => `${!isRequired(file)} ${!isTimeSensitive(file)}`);
  assert.deepEqual(groups, groups.toSorted());
  assert.deepEqual(inOrderOf('one', allFiles.toReversed()), order);
  const other = inOrderOf('another', allFiles);
  assert.deepEqual(other.filter(isRequired), order.filter(isRequired));
  assert.notDeepEqual(other, order);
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
