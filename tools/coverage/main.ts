// Reports the branches of src/raft and src/replication/raft-log that neither tests nor simulator
// seeds reach. Exits with 1 unless they match the justified exceptions in exceptions.md exactly.
//
//   npm run coverage [-- --seeds N] [--no-tests]
//
// It uses V8's block coverage, which cannot detect that an `if` without `else` was always true.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { CoveredText, type ScriptCoverage } from './covered-text.ts';

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: '600' },
    'no-tests': { type: 'boolean', default: false },
  },
});

const root = join(import.meta.dirname, '../..');
const directories = ['src/raft/', 'src/replication/raft-log/'];
const tests = ['test/raft', 'test/replication/raft-log', 'test/conformance/raft'];

/** Runs a program with V8 coverage enabled. */
const runWithCoverage = (directory: string, parameters: readonly string[]): void => {
  const result = spawnSync(process.execPath, parameters, {
    cwd: root,
    env: { ...process.env, NODE_V8_COVERAGE: directory, STOCKADE_TEST_SOURCES: '1' },
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  if (result.status !== 0)
    throw new Error(`${parameters.join(' ')} failed: no coverage was collected`);
};

/** V8's coverage of the selected files, by path. */
const readCoverage = (directory: string): ReadonlyMap<string, CoveredText> => {
  const texts = new Map<string, CoveredText>();
  for (const name of readdirSync(directory)) {
    const { result } = JSON.parse(readFileSync(join(directory, name), 'utf8')) as {
      readonly result: readonly ScriptCoverage[];
    };
    for (const script of result) {
      const path = directories.flatMap((prefix) => script.url.split(`/${prefix}`)[1] ?? []).at(0);
      const sourceDirectory = directories.find((prefix) => script.url.includes(`/${prefix}`));
      if (path === undefined || sourceDirectory === undefined) continue;
      const file = `${sourceDirectory}${path}`;
      const text = texts.get(file) ?? new CoveredText(readFileSync(join(root, file), 'utf8'));
      texts.set(file, text);
      text.add(script);
    }
  }
  return texts;
};

/** The documented exceptions: file, first line of the range, and reason. */
const readExceptions = (): ReadonlySet<string> => {
  const page = readFileSync(join(root, 'tools/coverage/exceptions.md'), 'utf8');
  const rows = page.matchAll(/^\| (src\/\S+\.ts) \| `+(.+?)`+ \| [^|]+ \|$/gm);
  return new Set(
    [...rows].map(([, file, line]) => `${file}: ${(line ?? '').replaceAll('\\|', '|')}`),
  );
};

const directory = mkdtempSync(join(tmpdir(), 'stockade-coverage-'));
try {
  if (!values['no-tests']) runWithCoverage(directory, ['tools/test-runner/main.mjs', ...tests]);
  runWithCoverage(directory, ['test/sim/sim-main.ts', '--seeds', values.seeds]);
  const texts = readCoverage(directory);
  const exceptions = readExceptions();
  const used = new Set<string>();
  let mismatches = 0;
  for (const [file, text] of [...texts].sort(([a], [b]) => (a < b ? -1 : 1))) {
    for (const { line, code, firstLine } of text.uncoveredRanges()) {
      const key = `${file}: ${firstLine}`;
      if (exceptions.has(key)) used.add(key);
      else {
        mismatches += 1;
        process.stdout.write(`${file}:${line} is never run: ${code}\n`);
      }
    }
  }
  for (const key of exceptions) {
    if (used.has(key)) continue;
    mismatches += 1;
    process.stdout.write(`obsolete exception: ${key}\n`);
  }
  process.stdout.write(
    `${texts.size} files, ${used.size} exceptions, ${mismatches} ranges without a reason\n`,
  );
  process.exitCode = mismatches === 0 ? 0 : 1;
} finally {
  rmSync(directory, { recursive: true, force: true });
}
