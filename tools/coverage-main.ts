// Reports the branches of src/raft and src/log that neither tests nor simulator seeds reach. Exits
// with 1 unless they match the justified exceptions in coverage-exceptions.md exactly.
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

const root = join(import.meta.dirname, '..');
const directories = ['src/raft/', 'src/log/'];
const tests = ['test/raft', 'test/log', 'test/conformance/raft'];

/** Runs a program with V8 coverage enabled. */
const runCounted = (directory: string, parameters: readonly string[]): void => {
  const result = spawnSync(process.execPath, parameters, {
    cwd: root,
    env: { ...process.env, NODE_V8_COVERAGE: directory, STOCKADE_TEST_SOURCES: '1' },
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  if (result.status !== 0) throw new Error(`${parameters.join(' ')} failed: nothing was counted`);
};

/** V8's coverage of the selected files, by path. */
const textsFrom = (directory: string): ReadonlyMap<string, CoveredText> => {
  const texts = new Map<string, CoveredText>();
  for (const name of readdirSync(directory)) {
    const { result } = JSON.parse(readFileSync(join(directory, name), 'utf8')) as {
      readonly result: readonly ScriptCoverage[];
    };
    for (const script of result) {
      const path = directories.flatMap((of) => script.url.split(`/${of}`)[1] ?? []).at(0);
      const home = directories.find((of) => script.url.includes(`/${of}`));
      if (path === undefined || home === undefined) continue;
      const file = `${home}${path}`;
      const text = texts.get(file) ?? new CoveredText(readFileSync(join(root, file), 'utf8'));
      texts.set(file, text);
      text.add(script);
    }
  }
  return texts;
};

/** The documented exceptions: file, first line of the range, and reason. */
const exceptions = (): ReadonlySet<string> => {
  const page = readFileSync(join(root, 'tools', 'coverage-exceptions.md'), 'utf8');
  const rows = page.matchAll(/^\| (src\/\S+\.ts) \| `+(.+?)`+ \| [^|]+ \|$/gm);
  return new Set(
    [...rows].map(([, file, line]) => `${file}: ${(line ?? '').replaceAll('\\|', '|')}`),
  );
};

const directory = mkdtempSync(join(tmpdir(), 'stockade-coverage-'));
try {
  if (!values['no-tests']) runCounted(directory, ['tools/test.mjs', ...tests]);
  runCounted(directory, ['test/sim/sim-main.ts', '--seeds', values.seeds]);
  const texts = textsFrom(directory);
  const known = exceptions();
  const used = new Set<string>();
  let surprises = 0;
  for (const [file, text] of [...texts].sort(([a], [b]) => (a < b ? -1 : 1))) {
    for (const { line, code, within } of text.neverRun()) {
      const key = `${file}: ${within}`;
      if (known.has(key)) used.add(key);
      else {
        surprises += 1;
        process.stdout.write(`${file}:${line} is never run: ${code}\n`);
      }
    }
  }
  for (const key of known) {
    if (used.has(key)) continue;
    surprises += 1;
    process.stdout.write(`listed, but it is run or gone: ${key}\n`);
  }
  process.stdout.write(
    `${texts.size} files, ${used.size} exceptions, ${surprises} ranges without a reason\n`,
  );
  process.exitCode = surprises === 0 ? 0 : 1;
} finally {
  rmSync(directory, { recursive: true, force: true });
}
