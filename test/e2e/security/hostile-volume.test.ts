// Inputs of the fuzzer that once ended an API server, or took a node far beyond its memory budget.
// Meanwhile a second user writes and reads, and retries nothing.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { forwardKinds } from '#protocol/forward.ts';
import { isFullSize } from '#test/support/full-size.ts';
import type { Action } from '../../../tools/fuzz/actions.ts';
import { budgetTolerance } from '../../../tools/fuzz/fuzz.ts';
import { Target } from '../../../tools/fuzz/target.ts';

const budgetMiB = 512;
let target: Target;
before(async () => {
  target = await Target.start(1, budgetMiB);
});
after(() => target.stop());

const flood = {
  kind: 'flood',
  edge: 0,
  by: 'anonymous',
  manner: 'reading',
  count: isFullSize ? 2000 : 400,
} as const;
const queries = { kind: 'forward', edge: 0, requests: ['query'] } as const;

const attacks: Readonly<Record<string, Action>> = {
  'pipelined chunks on 2,000 connections': { ...flood, shape: 'pipelined chunks', count: 2000 },
  'pipelined chunks of a user': { ...flood, shape: 'pipelined chunks', by: 'restricted' },
  'pipelined headers': { ...flood, shape: 'pipelined headers' },
  'fragments of one byte': { ...flood, shape: 'fragments of one byte' },
  'parallel steps after a long pragma': {
    kind: 'steps',
    first: 'a pragma',
    bytes: 4 * 2 ** 20,
    step: 'reads',
    count: 150,
  },
  'forwarded requests with too long a user name': {
    kind: 'forward',
    shape: 'a long user name',
    edge: 1,
    requests: forwardKinds,
    count: 5,
  },
  'sixty forwarded queries of 8 MiB': { ...queries, shape: 'long SQL', count: 60 },
  'forwarded queries of many statements': { ...queries, shape: 'many statements', count: 400 },
  'millions of forwarded blobs': { ...queries, shape: 'empty blobs', count: 1 },
};

for (const [name, action] of Object.entries(attacks)) {
  test(`DOS-22 IPC-11 ${name} harm neither the node nor another user`, async (t) => {
    const { faults, memoryMiB, stallMs } = await target.observe([action]);
    t.diagnostic(`${Math.round(memoryMiB)} MiB, longest stall ${Math.round(stallMs)} ms`);
    assert.deepEqual(faults, []);
    // SQL also takes memory in readers, which the node measures only at intervals.
    const tolerance = action.kind === 'flood' ? 1 : budgetTolerance;
    assert.ok(memoryMiB <= budgetMiB * tolerance, `${memoryMiB} MiB`);
  });
}
