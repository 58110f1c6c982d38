// The real write path and transactions over a writer in this process. The log commits whatever is
// proposed in the next turn of the event loop, and the writer cannot be killed.

import assert from 'node:assert/strict';
import type { AppliedBatch, Writer } from '#db/writer/writer.ts';
import { cryptoRandom } from '#io/random.ts';
import { logIndex, term } from '#raft/types.ts';
import { WritePath } from '#replication/write-path.ts';
import type { ExecutingWriter } from '#replication/writer-client.ts';

/** `onApplied` is called before a batch's responses are sent. */
export const openLocalWrites = (writer: Writer, onApplied: (batch: AppliedBatch) => void) => {
  let lastIndex = logIndex(writer.state.appliedIndex);
  let closed = false;
  const later = (step: () => void): void => {
    setImmediate(() => closed || step());
  };
  const call = <Result>(step: () => Result) =>
    new Promise<Result>((resolve) => later(() => resolve(step())));
  const current: ExecutingWriter = {
    calls: {
      execute: (batch) => call(() => writer.execute(batch).map((one) => ({ ...one, wallMs: 0 }))),
      stepHeld: (step) => call(() => writer.stepHeld(step)),
      finishHeld: (finish) => call(() => writer.finishHeld(finish)),
    },
    notify: {
      beginHeld: (begin) => later(() => writer.beginHeld(begin)),
      rollback: () => later(() => writer.rollback()),
    },
    abandon: () => assert.fail('a writer in this process cannot be killed'),
  };
  const writes: WritePath = new WritePath({
    raft: {
      softState: { role: 'leader', term: term(1), leader: undefined },
      get lastIndex() {
        return lastIndex;
      },
      get commitIndex() {
        return writer.state.appliedIndex;
      },
      proposeAll: (commands) => {
        const index = logIndex(lastIndex + 1);
        lastIndex = logIndex(lastIndex + commands.length);
        later(() => writes.sequencer.committed(lastIndex));
        return { kind: 'accepted', index, term: term(1) };
      },
      proposeBarrier: () => ({ kind: 'refused', refusal: { kind: 'too-much-uncommitted' } }),
    },
    driver: { drain: () => undefined },
    feed: {
      committed: () => undefined,
      commitExecuted: (entries) =>
        later(() => {
          const batch = writer.commit();
          onApplied(batch);
          writes.sequencer.applied(entries, batch.outcomes);
        }),
    },
    supervisor: {
      current,
      usage: () => ({ ticket: 0, cpuMs: 0, residentBytes: 0 }),
      prepareSpare: () => undefined,
    },
    settings: {
      writeTimeoutMs: 5000,
      schemaTimeoutMs: 60_000,
      writeMemoryBytes: 2 ** 30,
      transactionIdleMs: 30_000,
      transactionTotalMs: 120_000,
      transactionBlockMs: 5000,
    },
    // Time is frozen, so that a slow machine causes neither debts nor evictions.
    clock: { wallMs: () => Date.now(), monotonicMs: () => 0 },
    random: cryptoRandom,
    log: { warn: () => undefined },
  });
  writes.sequencer.writerReady({ index: lastIndex, term: 1 });
  const close = (): void => {
    closed = true;
    writes.stop();
  };
  return { writes, close };
};
