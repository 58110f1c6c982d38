// Backpressure on the entries sent to the writer.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { writerBytesInFlightMax, writerFramesInFlightMax } from '#limits.ts';
import type { DurableLog } from '#log/durable-log.ts';
import type { Raft } from '#raft/raft.ts';
import { type Entry, logIndex, term } from '#raft/types.ts';
import { ApplyFeed } from '#replication/apply-feed.ts';
import type { ApplyingWriter } from '#workers/writer/writer-process.ts';

const mib = 1024 * 1024;

/** A node with entries of a fixed size, whose writer replies only when the test allows it. */
const nodeOf = (bytes: number) => {
  const data = Buffer.alloc(bytes);
  const entryAt = (index: number): Entry => ({
    index: logIndex(index),
    term: term(1),
    kind: 'command',
    data,
  });
  const raft = { commitIndex: 0, cachedEntries: (from: number) => [entryAt(from)] };
  const feed = new ApplyFeed(raft as unknown as Raft, {} as DurableLog, logIndex(0), () => 0, {
    renderOf: () => 0,
    onApplied: () => undefined,
    pausesAfter: () => false,
    onPaused: () => undefined,
    onFailed: assert.ifError,
  });
  const sent: Parameters<ApplyingWriter['apply']>[] = [];
  feed.attach({ apply: (...frame) => sent.push(frame), commit: () => assert.fail() }, logIndex(0));
  const applyOne = (): void => {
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
    });
  };
  return { feed, sent, applyOne };
};

for (const [what, bytes, inFlight] of [
  ['number', 10, writerFramesInFlightMax],
  ['bytes', mib, writerBytesInFlightMax / mib],
] as const) {
  test(`entries in flight to an unresponsive writer are limited by ${what}`, () => {
    const { feed, sent, applyOne } = nodeOf(bytes);
    feed.committed(logIndex(1000));
    assert.equal(sent.length, inFlight);
    applyOne();
    assert.deepEqual([feed.appliedIndex, sent.length], [1, inFlight]);
  });
}
