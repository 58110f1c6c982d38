// Runs the simulator with one mutation of the sequencer, and prints the first failure.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { sequencerMutations } from './mutations.ts';

const seedsMax = 3000;
const [find, replacement] =
  sequencerMutations[process.argv[2] ?? ''] ?? assert.fail('unknown name');
const sequencer = import.meta.resolve('#replication/sequencer.ts');
const parts = readFileSync(new URL(sequencer), 'utf8').split(find);
assert.equal(parts.length, 2, `"${find}" must occur once in the sequencer`);

registerHooks({
  load: (url, context, next) =>
    url === sequencer
      ? { ...next(url, context), source: parts.join(replacement) }
      : next(url, context),
});
const { runSeed } = await import('#test/sim/simulation.ts');

for (let seed = 1; seed <= seedsMax; seed += 1) {
  const { failure } = runSeed({ seed, workload: 'sequencer', steps: 3000, trace: false });
  if (failure === undefined) continue;
  process.stdout.write(`seed ${seed}: ${failure}`);
  break;
}
