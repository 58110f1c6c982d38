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
import { keepTimes, readTimes } from '../../tools/test-runner/kept-times.ts';
import {
  describeRun,
  type Run,
  type RunOptions,
  runFiles,
  slowestSecondsOf,
} from '../../tools/test-runner/run-files.ts';
import {
  inOrderOf,
  isRequired,
  isTimeSensitive,
  listedPrefixes,
  suiteOf,
  tierOf,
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
    times: {},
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
    'throws.cjs': "throw new Error('the cause')",
    'exits.cjs': 'process.exit(0)',
    'killed.cjs': "process.kill(process.pid, 'SIGKILL')",
  };
  const summary = describeRun(await run(t, tests));
  const failed = /^Failed:\n((?: {2}.*\n)+)/m.exec(summary)?.[1]?.trim().split(/\s+/);
  assert.deepEqual(failed?.toSorted(), ['exits.cjs', 'killed.cjs', 'throws.cjs']);
  assert.match(summary, /^test at throws\.cjs.*\n✖ it .*\n {2}Error: the cause$/m);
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

test("no client's table of cases, and no test of its failover, is ever left out", () => {
  const files = allFiles.filter((file) => /\/(?:cases|failover)\.long\./.test(file));
  assert.ok(files.length >= 6, files.join());
  assert.deepEqual(files.filter(isRequired), files);
});

test('a seed repeats an order, and shuffles only the files that may be left out', () => {
  const times = readTimes();
  const order = inOrderOf('one', allFiles, times);
  assert.deepEqual(order.toSorted(), allFiles.toSorted());
  const tiers = order.map((file) => tierOf(file, times));
  assert.deepEqual(
    tiers,
    tiers.toSorted((a, b) => a - b),
  );
  const groups = order.map((file, at) => `${tiers[at]} ${isTimeSensitive(file)}`);
  const starts = groups.filter((group, at) => group !== groups[at - 1]);
  assert.deepEqual(starts, [...new Set(starts)], 'each group stays together');
  assert.deepEqual(inOrderOf('one', allFiles.toReversed(), times), order);
  const other = inOrderOf('another', allFiles, times);
  assert.deepEqual(other.filter(isRequired), order.filter(isRequired));
  assert.notDeepEqual(other, order);
});

test('cheap files precede the others, any of which may be next', () => {
  const [cheap, costly, unknown] = ['test/e2e/a', 'test/e2e/faults/b', 'test/e2e/c'];
  const times = { [cheap]: 5, [costly]: 100 };
  const orders = Array.from({ length: 20 }, (_, seed) =>
    inOrderOf(String(seed), [unknown, costly, cheap], times).join(),
  );
  assert.deepEqual(
    new Set(orders),
    new Set([`${cheap},${costly},${unknown}`, `${cheap},${unknown},${costly}`]),
  );
});

test('the time that is left must suffice for the costliest file, at the speed of this machine', () => {
  const run = { files: ['a', 'b', 'new'], times: { a: 10, b: 100, 'of another suite': 999 } };
  const done = (file: string, seconds: number) => {
    return { file, seconds, cpuSeconds: 1, passed: 1, failed: 0, skipped: 0 };
  };
  assert.equal(slowestSecondsOf([], run), 100);
  assert.equal(slowestSecondsOf([done('a', 30), done('new', 1)], run), 300);
  assert.equal(slowestSecondsOf([done('a', 30), done('new', 500)], run), 500);
});

test('a time is kept until its file passes again, or is deleted', (t) => {
  const path = join(temporaryDirectory(t), 'times.json');
  const [first = '', second = '', third = ''] = allFiles;
  writeFileSync(path, JSON.stringify({ [first]: 1, [second]: 2, [third]: 3, 'test/gone': 4 }));
  const result = { passed: 1, failed: 0, skipped: 0, seconds: 99, cpuSeconds: 7.5 };
  const results = [
    { ...result, file: first },
    { ...result, file: second, failed: 1 },
  ];
  keepTimes(results, path);
  assert.deepEqual(readTimes(path), { [first]: 8, [second]: 2, [third]: 3 });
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
