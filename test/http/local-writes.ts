// The real write path and transactions over a writer in this process. The log commits whatever is
// proposed in the next turn of the event loop, and the writer cannot be killed.

import assert from 'node:assert/strict';
import { cryptoRandom } from '#base/io/random.ts';
import type { WriterSupervisorEvents } from '#db/workers/writer/writer-supervisor.ts';
import type {
  AppliedBatch,
  HeldBegin,
  HeldFinish,
  HeldStep,
  WriteBatch,
  Writer,
} from '#db/writer/writer.ts';
import { logIndex, term } from '#raft/types.ts';
import { WritePath, type WritePathOptions } from '#replication/write-path.ts';
import { createDriver } from '#test/replication/events.ts';

/** `onApplied` is called before a batch's responses are sent. */
export const openLocalWrites = (writer: Writer, onApplied: (batch: AppliedBatch) => void) => {
  let lastIndex = logIndex(writer.state.appliedIndex);
  let lastEntry: Uint8Array = new Uint8Array();
  let closed = false;
  const later = (step: () => void): void => {
    setImmediate(() => closed || step());
  };
  const call = <Result>(step: () => Result) =>
    new Promise<Result>((resolve) => later(() => resolve(step())));
  const current = {
    started: writer.state,
    calls: {
      execute: (batch: WriteBatch) =>
        call(() => writer.execute(batch).map((one) => ({ ...one, wallMs: 0 }))),
      commit: () => call(() => writer.commit()),
      stepHeld: (step: HeldStep) => call(() => writer.stepHeld(step)),
      finishHeld: (finish: HeldFinish) => call(() => writer.finishHeld(finish)),
    },
    notify: {
      beginHeld: (begin: HeldBegin) => later(() => writer.beginHeld(begin)),
      rollback: () => later(() => writer.rollback()),
    },
    abandon: () => assert.fail('a writer in this process cannot be killed'),
  };
  const driver = createDriver();
  // Time is frozen, so that a slow machine causes neither debts nor evictions.
  const clock = { wallMs: () => Date.now(), monotonicMs: () => 0 };
  const options = {
    raft: {
      softState: { role: 'leader', term: term(1), leader: undefined },
      get lastIndex() {
        return lastIndex;
      },
      get commitIndex() {
        return writer.state.appliedIndex;
      },
      proposeAll: (commands: readonly Uint8Array[]) => {
        const index = logIndex(lastIndex + 1);
        lastEntry = commands.at(-1) ?? lastEntry;
        lastIndex = logIndex(lastIndex + commands.length);
        later(() => driver.emit('commit', lastIndex));
        return { kind: 'accepted', index, term: term(1) };
      },
      applied: () => undefined,
      proposeBarrier: () => ({ kind: 'refused', refusal: { kind: 'too-much-uncommitted' } }),
    },
    driver,
    supervisor: {
      current,
      usage: () => ({ ticket: 0, cpuMs: 0, residentBytes: 0 }),
      prepareSpare: () => undefined,
      loaded: () => undefined,
      attach: ({ onReady }: WriterSupervisorEvents) => onReady(current as never),
    },
    settings: {
      writeTimeoutMs: 5000,
      schemaTimeoutMs: 60_000,
      writeMemoryBytes: 2 ** 30,
      transactionIdleMs: 30_000,
      transactionTotalMs: 120_000,
      transactionBlockMs: 5000,
    },
    clock,
    hasMixedEngines: () => false,
    random: cryptoRandom,
    log: { info: () => undefined, warn: () => undefined },
  };
  const writes = new WritePath(options as unknown as WritePathOptions);
  writes.feed.on('applied', onApplied).start();
  const close = (): void => {
    closed = true;
    writes.stop();
  };
  const startClock = (): void => {
    const startMs = performance.now();
    clock.monotonicMs = () => performance.now() - startMs;
  };
  return { writes, close, startClock, lastEntry: () => lastEntry };
};
