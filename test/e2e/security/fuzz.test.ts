// A short run of the fuzzer (tools/fuzz) with a fixed seed. `npm run fuzz` searches for longer.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Action, certificateRounds } from '../../../tools/fuzz/actions.ts';
import { fuzz } from '../../../tools/fuzz/fuzz.ts';

const bytes = 8_000_000;

/** Each of these once stalled an API server for hundreds of milliseconds, or for seconds. */
const findings: readonly Action[] = [
  { kind: 'sql', shape: 'tiny statements', way: 'stored text', bytes },
  { kind: 'sql', shape: 'short statements', way: 'sequence', bytes },
  { kind: 'sql', shape: 'one number', way: 'sequence', bytes },
  { kind: 'request', shape: 'empty objects', way: 'pipeline', bytes },
  { kind: 'body', shape: 'empty objects', way: 'query', bytes },
];

test('DOS-12 extreme requests harm neither the node nor another user', async () => {
  const finding = await fuzz({
    seed: 6,
    examples: findings.map((action) => [action]),
    runs: findings.length + 4,
    seconds: Infinity,
    nodes: 1,
    budgetMiB: 1024,
    // On an overloaded machine the same work takes several times the CPU time.
    stallMsMax: 600,
  });
  assert.equal(finding, undefined);
});

test('DOS-21 mutated certificates end no process, at any port or as a server that is dialed', async () => {
  const rounds = certificateRounds(1, 2000);
  let completed = 0;
  const finding = await fuzz({
    seed: 1,
    examples: rounds.map((round) => [round]),
    runs: rounds.length,
    seconds: Infinity,
    nodes: 1,
    budgetMiB: 1024,
    stallMsMax: 600,
    onProgress: (_sequence, { chains }) => {
      completed = chains.completed;
    },
  });
  assert.equal(finding, undefined);
  // At most 772 of them are x509-limbo's.
  assert.ok(completed > 900, `only ${completed} chains got past OpenSSL`);
});
