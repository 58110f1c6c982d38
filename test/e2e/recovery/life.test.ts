// A short chain of the life test. `npm run test:life` runs long and random ones.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runLife } from '../../../tools/life/life.ts';

test('a restore has the acknowledged writes after each of a chain of procedures', async (t) => {
  const steps = ['clone', 'replace', 'renew', 'recover', 'rebuild'];
  const { finding, cleanSteps } = await runLife({
    seed: 1,
    steps,
    log: (line) => t.diagnostic(line),
  });
  assert.equal(finding, undefined);
  // The cluster grows twice before a node is replaced.
  assert.equal(cleanSteps, steps.length + 2);
});
