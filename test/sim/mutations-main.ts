// Applies each mutation to a copy of the sources, and runs the tests of its directory and then the
// simulator until one of them fails. Exits with 1 if a mutation survives or no longer applies.
//
//   npm run test:mutants -- [--only REGEX] [--seeds N]
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Mutation } from '#test/sim/mutations/mutation.ts';
import { mutations } from './mutations.ts';

const { values } = parseArgs({
  options: { only: { type: 'string', default: '' }, seeds: { type: 'string', default: '400' } },
});

/** A program that may notice a mutation. */
interface Check {
  /** The arguments of Node.js. */
  readonly parameters: readonly string[];
  /** Matches the whole report of a failure. The first group names the test or the seed. */
  readonly failure: RegExp;
}

/** `broken` means that the code did not run, which says nothing about the tests. */
interface Outcome {
  readonly kind: 'caught' | 'survived' | 'broken';
  readonly detail: string;
}

/** Some mutations make a test wait forever. The slowest sound test takes a few seconds. */
const testTimeoutMs = 60_000;
const checkTimeoutMs = 900_000;

const testsIn = (...files: readonly string[]): Check => ({
  parameters: [
    `--import=${import.meta.resolve('./mutations/report-promptly.ts')}`,
    '--test',
    '--test-isolation=none',
    '--test-reporter=tap',
    `--test-timeout=${testTimeoutMs}`,
    ...files.map((file) => `test/${file}.test.ts`),
  ],
  failure: /^ *not ok \d+ - (.*)\n[\s\S]*?^ +\.\.\.\n/m,
});

const simulatorWith = (...options: readonly string[]): Check => ({
  parameters: ['test/sim/sim-main.ts', ...options],
  failure: /^(seed \d+ failed: .*)\n/m,
});

const raftTests = testsIn('raft/*', 'conformance/raft/*');
const logTests = testsIn('replication/raft-log/*');
/** Those about the delivery and order of messages. The simulator does not run the transport. */
const transportTests = testsIn(
  'replication/transport/{calls,frame-link,hostile-peers,snapshots,links}',
);

const isAroundRaft = ({ file }: Mutation): boolean => /^(cluster|server)\//.test(file);

/** Undefined for a bug that the simulator must find by itself. */
const testsOf = (mutation: Mutation): Check | undefined => {
  const { file } = mutation;
  if (file.startsWith('raft/')) return raftTests;
  if (isAroundRaft(mutation) || file === 'replication/read-lease.ts') return undefined;
  return file.startsWith('replication/raft-log/') ? logTests : transportTests;
};

/** For the bugs that the simulator must find by itself. A time limit would fail a slow machine. */
const unaidedSeeds = '2000';

/** Ends the program at its first failure. */
const run = async (copy: string, { parameters, failure }: Check): Promise<Outcome> => {
  const child = spawn(process.execPath, ['--disable-warning=ExperimentalWarning', ...parameters], {
    cwd: copy,
    // A killed test cannot remove its temporary files, so they must go away with the copy.
    env: { PATH: process.env['PATH'], TMPDIR: copy, NODE_COMPILE_CACHE: join(copy, 'code-cache') },
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: checkTimeoutMs,
    // The test runner's SIGTERM handler would never run during an infinite loop.
    killSignal: 'SIGKILL',
  });
  let output = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    output += text;
    if (failure.test(output)) child.kill('SIGKILL');
  });
  await once(child, 'close');
  if (child.exitCode === 0) return { kind: 'survived', detail: 'nothing fails' };
  const [report, name = ''] = failure.exec(output) ?? [];
  if (report === undefined) {
    return { kind: 'broken', detail: `the run ended with ${child.signalCode ?? child.exitCode}` };
  }
  // A file does not load, or the replacement uses a name that the source no longer has.
  if (name.endsWith('.test.ts') || /SyntaxError|is not defined|is not a function/.test(report)) {
    return { kind: 'broken', detail: report };
  }
  const detail = report.includes('testTimeoutFailure') ? `${name} (timed out)` : name;
  return { kind: 'caught', detail };
};

/** If the unchanged sources failed too, every mutation would appear to be caught. */
const requirePass = async (copy: string, check: Check): Promise<void> => {
  const { kind, detail } = await run(copy, check);
  if (kind !== 'survived') throw new Error(`without a mutation: ${detail}`);
};

const tryMutation = async (copy: string, mutation: Mutation): Promise<Outcome> => {
  const path = join(copy, 'src', mutation.file);
  const source = readFileSync(path, 'utf8');
  const parts = source.split(mutation.find);
  if (parts.length !== 2) {
    return { kind: 'broken', detail: `its text must occur exactly once in ${mutation.file}` };
  }
  writeFileSync(path, parts.join(mutation.replace));
  const tests = testsOf(mutation);
  const mode = isAroundRaft(mutation) ? ['--cluster'] : [];
  const seeds = tests === undefined ? unaidedSeeds : values.seeds;
  let outcome = tests && (await run(copy, tests));
  if (outcome === undefined || (outcome.kind === 'survived' && tests !== transportTests)) {
    outcome = await run(copy, simulatorWith(...mode, '--seeds', seeds));
  }
  writeFileSync(path, source);
  // Only the seed that failed needs to pass without the mutation.
  const seed = /^seed (\d+)/.exec(outcome.detail)?.[1];
  if (seed !== undefined)
    await requirePass(copy, simulatorWith(...mode, '--from', seed, '--seeds', '1'));
  return outcome;
};

const selected = mutations.filter(({ name }) => new RegExp(values.only).test(name));
if (selected.length === 0) throw new Error(`no mutation matches ${values.only}`);

const root = join(import.meta.dirname, '..', '..');
const copy = mkdtempSync(join(tmpdir(), 'mutation-'));
try {
  const filter = (path: string): boolean => !path.endsWith('node_modules');
  for (const path of ['package.json', 'src', 'certs-tool', 'test']) {
    cpSync(join(root, path), join(copy, path), { recursive: true, filter });
  }
  symlinkSync(join(root, 'node_modules'), join(copy, 'node_modules'));

  process.stdout.write('running the tests without a mutation ...\n');
  for (const tests of new Set(selected.flatMap((one) => testsOf(one) ?? [])))
    await requirePass(copy, tests);

  const missed: string[] = [];
  for (const [at, mutation] of selected.entries()) {
    const { kind, detail } = await tryMutation(copy, mutation);
    process.stdout.write(`${at + 1}/${selected.length} ${kind}: ${mutation.name}\n  ${detail}\n`);
    if (kind !== 'caught') missed.push(`${kind}: ${mutation.name}\n`);
  }
  const caught = selected.length - missed.length;
  process.stdout.write(`\n${caught} of ${selected.length} are caught\n${missed.join('')}`);
  process.exitCode = missed.length === 0 ? 0 : 1;
} finally {
  rmSync(copy, { recursive: true, force: true });
}
