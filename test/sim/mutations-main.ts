// Applies each mutation to a copy of the sources, runs the unit tests and the simulator, and writes
// MUTATIONS.md. Exits with 1 if a mutation survives.
//
//  node test/sim/mutations-main.ts [--only TEXT] [--seeds N]
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Mutation } from '#test/sim/mutations/mutation.ts';
import { mutations } from './mutations.ts';

const { values } = parseArgs({
  options: { only: { type: 'string', default: '' }, seeds: { type: 'string', default: '400' } },
});

const root = join(import.meta.dirname, '..', '..');
const copiedPaths = ['package.json', 'src', 'certs-tool', 'test'];

/** A longer run counts as a hang, and so as catching the mutation. */
const runMsMax = 180_000;

/** Runs a program in the copy. A failure to start it is fatal and does not count as a catch. */
const run = (directory: string, parameters: readonly string[]) => {
  const result = spawnSync(
    process.execPath,
    ['--disable-warning=ExperimentalWarning', ...parameters],
    {
      cwd: directory,
      encoding: 'utf8',
      timeout: runMsMax,
      // The test runner's SIGTERM handler would never run during an infinite loop.
      killSignal: 'SIGKILL',
      env: { ...process.env, NODE_OPTIONS: '' },
    },
  );
  const timedOut =
    result.error !== undefined && 'code' in result.error
      ? result.error.code === 'ETIMEDOUT'
      : false;
  if (result.status === null && !timedOut) {
    throw new Error(`${parameters.join(' ')} was not run: ${result.error ?? result.signal}`);
  }
  return { isPassed: result.status === 0, timedOut, output: result.stdout };
};

/** The transport tests that cover message delivery and order. */
const orderTests = ['calls', 'frame-link', 'hostile-peers', 'snapshots', 'links'].map(
  (name) => `test/transport/${name}.test.ts`,
);

const isTransport = (file: string): boolean =>
  file.startsWith('transport/') || file === 'protocol/frames.ts';

/** The tests for the mutated directory. */
const testsOf = (file: string): readonly string[] => {
  const [directory = ''] = file.split('/');
  // Authentication is not mutated.
  if (isTransport(file)) return orderTests;
  const golden = directory === 'raft' ? ['test/conformance/raft/*.test.ts'] : [];
  return [`test/${directory}/*.test.ts`, ...golden];
};

/** Whether the simulator runs the file. */
const isSimulated = (file: string): boolean => !isTransport(file);

/** The first failing one of these tests, or undefined. */
const caughtByTests = (directory: string, files: readonly string[]): string | undefined => {
  const options = ['--test', '--test-isolation=none', '--test-reporter=tap'];
  const { isPassed, timedOut, output } = run(directory, [...options, ...files]);
  if (isPassed) return undefined;
  const failed = /^not ok \d+ - (.*)$/m.exec(output)?.[1];
  if (failed === undefined && !timedOut) throw new Error(`no test failed by name:\n${output}`);
  return failed ?? 'the tests time out';
};

/** The first failing seed and its property, or undefined. */
const caughtBySimulator = (directory: string): string | undefined => {
  const { isPassed, timedOut, output } = run(directory, [
    'test/sim/sim-main.ts',
    '--seeds',
    values.seeds,
  ]);
  if (isPassed) return undefined;
  const failed = /^seed (\d+) failed: (.*)$/m.exec(output);
  if (failed === null) return timedOut ? 'the run times out' : 'the run crashes';
  return `seed ${failed[1]}: ${(failed[2] ?? '').slice(0, 90)}`;
};

const mutate = (directory: string, mutation: Mutation): void => {
  const path = join(directory, 'src', mutation.file);
  const source = readFileSync(path, 'utf8');
  if (source.split(mutation.find).length !== 2) {
    throw new Error(`"${mutation.name}": its text must occur exactly once in ${mutation.file}`);
  }
  writeFileSync(
    path,
    source.replace(mutation.find, () => mutation.replace),
  );
};

const cell = (text: string | undefined): string => (text ?? '-').replaceAll('|', '\\|');

/** Runs a callback on a temporary copy of the sources. */
const withCopy = <T>(action: (directory: string) => T): T => {
  const directory = mkdtempSync(join(tmpdir(), 'mutation-'));
  try {
    for (const path of copiedPaths)
      cpSync(join(root, path), join(directory, path), { recursive: true });
    symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
    return action(directory);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
};

// The unmodified sources must pass, or every mutation would appear to be caught.
withCopy((directory) => {
  const files = ['raft/', 'log/', 'transport/'].flatMap(testsOf);
  const failure = caughtByTests(directory, files) ?? caughtBySimulator(directory);
  if (failure !== undefined) throw new Error(`without a mutation: ${failure}`);
});

/** The table's rows by mutation name. */
const table = join(import.meta.dirname, 'MUTATIONS.md');
const rows = new Map<string, string>();
for (const row of readFileSync(table, 'utf8').match(/^\| .* \| .*\.ts \| .*$/gm) ?? []) {
  rows.set(row.split(' | ')[0]?.slice(2) ?? '', row);
}

for (const mutation of mutations.filter(({ name }) => name.includes(values.only))) {
  withCopy((directory) => {
    mutate(directory, mutation);
    const byTests = caughtByTests(directory, testsOf(mutation.file));
    const bySimulator = isSimulated(mutation.file) ? caughtBySimulator(directory) : undefined;
    const row = `| ${mutation.name} | ${mutation.file} | ${cell(byTests)} | ${cell(bySimulator)} |`;
    rows.set(mutation.name, row);
    process.stdout.write(`${row}\n`);
  });
}

const currentRows = mutations.flatMap(({ name }) => rows.get(name) ?? []);
const caught = currentRows.filter((row) => !row.endsWith('| - | - |'));
const text = `# Mutation testing results

Generated by \`node test/sim/mutations-main.ts\` from the list in \`mutations.ts\`: each fault alone, first
against the tests of its directory (the first that fails is named), then against up to ${values.seeds} seeds of the
simulator, which does not include the transport. ${caught.length} of ${mutations.length} are caught.

| fault | file | test | simulator |
|---|---|---|---|
${currentRows.join('\n')}
`;
writeFileSync(table, text);
process.exitCode = caught.length === mutations.length ? 0 : 1;
