// What waits between log and database is bounded: on its way to the writer, and as a whole.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  unappliedBytesMax,
  unappliedEntriesMax,
  writerBytesInFlightMax,
  writerFramesInFlightMax,
} from '#limits.ts';
import type { DurableLog } from '#log/durable-log.ts';
import { ApplyFeed, type SendToWriter } from '#node/apply-feed.ts';
import { Backlog } from '#node/backlog.ts';
import type { Entry } from '#raft/entry.ts';
import { logIndex } from '#raft/log-index.ts';
import type { Raft } from '#raft/raft.ts';
import { term } from '#raft/term.ts';

const mib = 1024 * 1024;

/** A node whose entries all have so many bytes, and whose writer answers when it is told to. */
const nodeOf = (bytes: number) => {
  const data = Buffer.alloc(bytes);
  const entryAt = (index: number): Entry => ({
    ...{ index: logIndex(index), term: term(1) },
    ...{ kind: 'command', data },
  });
  const raft = { commitIndex: 0, cachedEntries: (from: number) => [entryAt(from)] };
  const feed = new ApplyFeed(raft as unknown as Raft, {} as DurableLog, logIndex(0), () => 0, {
    renderOf: () => 0,
    onApplied: () => undefined,
    pausesBehind: () => false,
    onPaused: () => undefined,
    onFailed: assert.ifError,
  });
  const sent: Parameters<SendToWriter>[] = [];
  feed.attach((...frame) => sent.push(frame), logIndex(0));
  const backlog = new Backlog(feed);
  const commit = (from: number, through: number): void => {
    backlog.appended(Array.from({ length: through - from + 1 }, (_, at) => entryAt(from + at)));
    feed.committed(logIndex(through));
  };
  const applyOne = (): void => {
    const [entries, done] = sent.shift() ?? assert.fail();
    done({
      ...{ appliedIndex: entries.at(-1)?.index ?? 0, appliedTerm: 1, schemaIndex: 0 },
      ...{ outcomeChain: Buffer.alloc(32), marks: [], outcomes: [], slow: [] },
      ...{ replaced: false, grouped: false },
    });
  };
  return { backlog, sent, commit, applyOne, entryAt };
};

for (const [what, bytes, inFlight, unapplied] of [
  ['number', 10, writerFramesInFlightMax, unappliedEntriesMax],
  ['bytes', mib, writerBytesInFlightMax / mib, unappliedBytesMax / mib],
] as const) {
  test(`a writer that does not answer is sent no more, then proposals are refused: by ${what}`, () => {
    const { backlog, sent, commit, applyOne } = nodeOf(bytes);
    const refusal = (): string | undefined => backlog.closed?.code;
    commit(1, unapplied);
    assert.deepEqual([sent.length, refusal()], [inFlight, undefined]);
    commit(unapplied + 1, unapplied + 1);
    assert.deepEqual([sent.length, refusal()], [inFlight, 'queue_full']);
    applyOne();
    assert.deepEqual([sent.length, refusal()], [inFlight, undefined]);
  });
}

test('entries that another leader has replaced weigh nothing', () => {
  const { backlog, entryAt } = nodeOf(mib);
  backlog.appended(Array.from({ length: 70 }, (_, at) => entryAt(at + 1)));
  assert.equal(backlog.closed?.applied, 'no');
  backlog.appended([entryAt(60)]);
  assert.equal(backlog.closed, undefined);
});
