// Backpressure on the entries sent to the writer.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { writerBytesInFlightMax, writerFramesInFlightMax } from '#base/limits.ts';
import type { AppliedBatch, CommittedEntry } from '#db/writer/writer.ts';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { encodeProposal } from '#protocol/proposal.ts';
import { type Entry, logIndex, term } from '#raft/types.ts';
import { ApplyFeed, type ApplyFeedOptions } from '#replication/apply-feed.ts';
import { createDriver } from '#test/replication/events.ts';

const mib = 1024 * 1024;

/** A node with entries of a fixed size, whose writer replies only when the test allows it. */
const createNode = (data: Uint8Array, nowMs = () => 0) => {
  const entryAt = (index: number): Entry => ({
    index: logIndex(index),
    term: term(1),
    kind: 'command',
    data,
  });
  const sent: [readonly CommittedEntry[], (batch: AppliedBatch) => void][] = [];
  const apply = (entries: readonly CommittedEntry[]) =>
    new Promise<AppliedBatch>((done) => sent.push([entries, done]));
  const writer = { calls: { apply }, started: { appliedIndex: 0 } };
  const ignore = (): void => undefined;
  const options = {
    raft: { commitIndex: 0, cachedEntries: (from: number) => [entryAt(from)], applied: ignore },
    driver: createDriver(),
    supervisor: { attach: ({ onReady }: { onReady: (ready: object) => void }) => onReady(writer) },
    sequencer: { renderOf: () => 0, applied: ignore, writerReady: ignore },
    databaseBytes: () => 1000 * mib,
    clock: { monotonicMs: nowMs },
  };
  const feed = new ApplyFeed(options as unknown as ApplyFeedOptions);
  feed.start();
  const applyOne = async (): Promise<void> => {
    const [entries, done] = sent.shift() ?? assert.fail();
    done({
      appliedIndex: entries.at(-1)?.index ?? 0,
      appliedTerm: 1,
      schemaIndex: 0,
      outcomeChain: Buffer.alloc(32),
      marks: [],
      outcomes: [],
      mismatches: [],
      replaced: false,
      otherEngines: [],
    });
    await Promise.resolve();
  };
  return { feed, sent, applyOne };
};

for (const [limit, bytes, inFlight] of [
  ['number', 10, writerFramesInFlightMax],
  ['bytes', mib, writerBytesInFlightMax / mib],
] as const) {
  test(`entries in flight to an unresponsive writer are limited by ${limit}`, async () => {
    const { feed, sent, applyOne } = createNode(Buffer.alloc(bytes));
    feed.committed(logIndex(1000));
    assert.equal(sent.length, inFlight);
    await applyOne();
    assert.deepEqual([feed.appliedIndex, sent.length], [1, inFlight]);
  });
}

test('the VACUUM of a large database is not mistaken for a stall', () => {
  let nowMs = 0;
  const proposal = {
    timeMs: 1,
    clusterTimeMs: 0,
    seed: Buffer.alloc(16),
    command: encodeMaintenance('vacuum'),
  };
  const { feed } = createNode(encodeProposal(proposal), () => nowMs);
  feed.committed(logIndex(1));
  nowMs = 60_000;
  assert.equal(feed.overdueMs, 0);
  nowMs = 3_600_000;
  assert.ok(feed.overdueMs > 0);
});
