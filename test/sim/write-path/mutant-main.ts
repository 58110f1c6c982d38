// Runs the simulator with one of the mutations in mutations.ts, and prints the first failure.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { mutations } from './mutations.ts';

const seedsMax = 3000;
const { module, find, replacement, firstSeed, hasSlowFaults } =
  mutations.find(({ name }) => name === process.argv[2]) ?? assert.fail('unknown name');
const mutated = import.meta.resolve(module);
const parts = readFileSync(new URL(mutated), 'utf8').split(find);
assert.equal(parts.length, 2, `"${find}" must occur once in ${mutated}`);

registerHooks({
  load: (url, context, next) =>
    url === mutated
      ? { ...next(url, context), source: parts.join(replacement) }
      : next(url, context),
});
const { runSeed } = await import('#test/sim/simulation.ts');

for (let seed = firstSeed; seed < firstSeed + seedsMax; seed += 1) {
  const { failure } = runSeed({
    seed,
    workload: 'sequencer',
    steps: 3000,
    trace: false,
    hasSlowFaults,
  });
  if (failure === undefined) continue;
  process.stdout.write(`seed ${seed}: ${failure}`);
  break;
}
