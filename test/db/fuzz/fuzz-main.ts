// Fuzzes the authorizer and prints every sandbox escape.
//
//   node test/db/fuzz/fuzz-main.ts [--cases N] [--seed S] [--last FILE] [--writer | --schemas]
//
// `--writer`: apply the texts, 1,000 per database, and check that the writer never stops.
// `--schemas`: each case is a database with hostile names, checked by replicas.ts.
// `--last`: write the current text to FILE, to diagnose a hang or a crash.

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { drawFrom } from '../invariance/draw.ts';
import { fuzz } from './fuzz.ts';
import { Oracle } from './oracle.ts';
import { fuzzSchema } from './schema-fuzz.ts';
import { applyTexts } from './writer-fuzz.ts';

const { values } = parseArgs({
  options: {
    cases: { type: 'string', default: '20000' },
    seed: { type: 'string', default: '1' },
    last: { type: 'string', default: '' },
    schemas: { type: 'boolean', default: false },
    writer: { type: 'boolean', default: false },
  },
});
const [cases, seed] = [Number(values.cases), Number(values.seed)];
/** After more texts than this, few random statements still match the schema. */
const textsPerDatabase = 1000;
const print = (text: string): void => {
  process.stdout.write(`${text}\n`);
};

if (values.schemas) {
  let failed = 0;
  for (let at = 1; at <= cases; at += 1) {
    const problem = await fuzzSchema(seed + at - 1);
    if (problem !== undefined) {
      failed += 1;
      print(problem);
    }
    if (at % 100 === 0 || at === cases) print(`${at} databases, ${failed} failed`);
  }
  process.exit(failed === 0 ? 0 : 1);
}

if (values.writer) {
  let applied = 0;
  for (let at = 0; at * textsPerDatabase < cases; at += 1) {
    const run = applyTexts(seed + at, textsPerDatabase);
    applied += run.applied;
    if (run.problem !== undefined) print(`seed ${seed + at}: ${run.problem}`);
  }
  print(`${applied} applied`);
  process.exit();
}

/** Texts between progress reports. */
const reportInterval = 10_000;

const directory = mkdtempSync(join(tmpdir(), 'stockade-fuzz-'));
const oracle = new Oracle(directory);
const startedMs = performance.now();
let escapes = 0;
const draw = drawFrom(seed);
const counts = { allowed: 0, refused: 0, errors: 0, notRun: 0 };
for (let done = 0; done < cases; done += reportInterval) {
  const chunkCounts = fuzz(oracle, draw, Math.min(reportInterval, cases - done), {
    onEscape: (text, reason) => {
      escapes += 1;
      print(`${reason}\n  ${JSON.stringify(text)}`);
    },
    onCase: (text) => {
      if (values.last !== '') writeFileSync(values.last, text);
    },
  });
  for (const name of ['allowed', 'refused', 'errors', 'notRun'] as const)
    counts[name] += chunkCounts[name];
  print(`${done + reportInterval} texts, ${counts.allowed} allowed, ${escapes} escapes`);
}
oracle.close();
rmSync(directory, { recursive: true });
const seconds = (performance.now() - startedMs) / 1000;
print(
  `${cases} texts in ${seconds.toFixed(0)} s: ${counts.allowed} allowed (${counts.notRun} of them not run because they may be slow), ${counts.refused} refused, ${counts.errors} errors of SQLite`,
);
print(`${escapes} escapes`);
process.exitCode = escapes === 0 ? 0 : 1;
