// Draws many writes, runs them, and prints those that did more than their bound says.
//
//   node test/db/cost/cost-main.ts [--cases N] [--seed S] [--setup]
//
// Each case has a seed of its own, from S on. `--setup` prints the database of a finding too.
import { parseArgs } from 'node:util';
import { caseFrom } from './cases.ts';
import { measure } from './measure.ts';

const { values } = parseArgs({
  options: {
    cases: { type: 'string', default: '10000' },
    seed: { type: 'string', default: '1' },
    setup: { type: 'boolean', default: false },
  },
});
const [cases, first] = [Number(values.cases), Number(values.seed)];
const print = (text: string): void => {
  process.stdout.write(`${text}\n`);
};

const counts = { held: 0, exceeded: 0, unbounded: 0, invalid: 0 };
for (let seed = first; seed < first + cases; seed += 1) {
  const drawn = caseFrom(seed);
  const found = measure(drawn);
  counts[found.kind] += 1;
  if (found.kind === 'exceeded') {
    if (values.setup) print(`${drawn.setup.join(';\n')};`);
    print(`seed ${seed}: ${found.why}: ${drawn.write}`);
  }
  const done = seed - first + 1;
  if (done % 1000 === 0 || done === cases) print(`${done} cases: ${JSON.stringify(counts)}`);
}
process.exitCode = counts.exceeded === 0 ? 0 : 1;
