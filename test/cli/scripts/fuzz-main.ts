// Compares the known cases and random scripts with plain SQLite, prints the faults, and counts the
// outcomes. `--commit` tests an earlier commit, and `--only` selects ways by name.
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { buildOfCommit } from '#test/e2e/support/old-release.ts';
import { type Comparison, compareCase } from './compare.ts';
import { caseOf } from './generate.ts';
import { knownCases } from './known-cases.ts';
import { openTarget } from './target.ts';

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: '1' },
    cases: { type: 'string', default: '2000' },
    only: { type: 'string' },
    commit: { type: 'string' },
  },
});
const print = (text: string): void => void process.stdout.write(`${text}\n`);

const cleanups: (() => unknown)[] = [];
const context = { after: (cleanup: () => unknown) => void cleanups.push(cleanup) };
const root = values.commit === undefined ? undefined : join(buildOfCommit(values.commit), '..');
const targets = {
  withKeys: await openTarget(context, true, { root }),
  withoutKeys: await openTarget(context, false, { root }),
};
const only = values.only === undefined ? undefined : new RegExp(values.only);
const counts = new Map<string, number>();
const report = (name: string, comparisons: readonly Comparison[]): void => {
  for (const { way, outcome, fault } of comparisons) {
    const kind = fault === undefined ? outcome : `FAULT in ${way}: ${outcome}`;
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
    if (fault === undefined) continue;
    print(`${kind}, ${name}${counts.get(kind) === 1 ? `\n${fault}\n` : ''}`);
    process.exitCode = 1;
  }
};
try {
  for (const known of knownCases)
    report(known.name, await compareCase(targets, known, 1, known.only));
  for (let at = 0; at < Number(values.cases); at++) {
    const seed = Number(values.seed) + at;
    report(`seed ${seed}`, await compareCase(targets, caseOf(seed), seed, only));
  }
} finally {
  for (const cleanup of cleanups) await cleanup();
}
for (const kind of [...counts.keys()].toSorted()) print(`${counts.get(kind)}\t${kind}`);
