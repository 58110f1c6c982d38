// Acknowledged appends survive a power failure at any write or sync.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { unreachable } from '#base/invariant.ts';
import { type Entry, type HardState, logIndex, term } from '#raft/types.ts';
import type { LogAppend, RecoveredLog } from '#replication/raft-log/durable-log.ts';
import { seededRandom } from '#test/base/io/seeded-random.ts';
import { fc } from '#test/support/seeded-fast-check.ts';
import { appendOf, entryAt, hardStateOf, plainEntries } from './log-fixtures.ts';
import { PowerCut, SimulatedDisk } from './simulated-disk.ts';
import { openSimulatedLog, readAllEntries, type SimulatedLog } from './simulated-log.ts';

/** A model of the log as a plain list. */
interface Model {
  readonly hardState: HardState;
  /** The last entry of the latest snapshot. */
  readonly base: { readonly index: number; readonly term: number };
  readonly entries: readonly Entry[];
  /** Entries up to here may be compacted. */
  readonly compactable: number;
}

const emptyModel: Model = {
  hardState: hardStateOf(0),
  base: { index: 0, term: 0 },
  entries: [],
  compactable: 0,
};

const lastIndexOf = (model: Model): number => model.entries.at(-1)?.index ?? model.base.index;

const applyAppend = (model: Model, append: LogAppend): Model => {
  let { base, entries } = model;
  if (append.snapshot !== undefined) {
    base = append.snapshot;
    entries = [];
  }
  const { truncateFrom } = append;
  if (truncateFrom !== undefined) {
    entries = entries.filter((entry) => entry.index < truncateFrom);
  }
  return {
    ...model,
    base,
    entries: [...entries, ...append.entries],
    hardState: append.hardState ?? model.hardState,
  };
};

/** Whether a recovered log matches the model. */
const matches = (
  model: Model,
  { state, log }: SimulatedLog,
  content: readonly Entry[],
): boolean => {
  const { recovered } = log;
  const { compactedIndex, compactedTerm } = recovered;
  if (
    compactedIndex < model.base.index ||
    compactedIndex > Math.max(model.compactable, model.base.index)
  )
    return false;
  const termAtBeginning =
    model.entries.find((entry) => entry.index === compactedIndex)?.term ?? model.base.term;
  const expected = model.entries.filter((entry) => entry.index > compactedIndex);
  const configurations = expected.filter((entry) => entry.kind === 'configuration');
  return (
    compactedTerm === termAtBeginning &&
    recovered.lastIndex === lastIndexOf(model) &&
    jsonEquals(recovered.hardState, model.hardState) &&
    jsonEquals(plainEntries(content), plainEntries(expected)) &&
    jsonEquals(plainEntries(recovered.recentEntries), plainEntries(expected)) &&
    jsonEquals(plainEntries(recovered.configurationEntries), plainEntries(configurations)) &&
    termsMatch(recovered, expected) &&
    state.terms.lastIndex === lastIndexOf(model)
  );
};

const jsonEquals = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);

const termsMatch = (recovered: RecoveredLog, entries: readonly Entry[]): boolean => {
  const starts = entries.filter((entry, at) => entry.term !== entries[at - 1]?.term);
  return jsonEquals(
    recovered.terms,
    starts.map((entry) => ({ from: entry.index, term: entry.term })),
  );
};

type Step =
  | {
      readonly kind: 'append';
      readonly count: number;
      readonly bytes: number;
      readonly newTerm: boolean;
    }
  | { readonly kind: 'truncate'; readonly back: number; readonly count: number }
  | { readonly kind: 'commit'; readonly back: number }
  | { readonly kind: 'vote'; readonly name: string }
  | { readonly kind: 'snapshot'; readonly ahead: number }
  | { readonly kind: 'compact'; readonly back: number }
  | { readonly kind: 'prepare' }
  | { readonly kind: 'seal' }
  | { readonly kind: 'reopen' }
  | { readonly kind: 'crash' }
  | { readonly kind: 'cut'; readonly after: number; readonly seed: number };

const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({
      kind: fc.constant('append' as const),
      count: fc.integer({ min: 1, max: 5 }),
      bytes: fc.oneof(fc.integer({ min: 0, max: 300 }), fc.integer({ min: 0, max: 4000 })),
      newTerm: fc.boolean(),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: fc.constant('truncate' as const),
      back: fc.integer({ min: 0, max: 8 }),
      count: fc.integer({ min: 0, max: 3 }),
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({ kind: fc.constant('commit' as const), back: fc.nat(6) }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      kind: fc.constant('vote' as const),
      name: fc.constantFrom('n1', 'n2', 'n3'),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant('snapshot' as const), ahead: fc.nat(20) }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('compact' as const), back: fc.nat(6) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('prepare' as const) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('seal' as const) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('reopen' as const) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('crash' as const) }) },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant('cut' as const),
      after: fc.nat(6),
      seed: fc.nat(1_000_000),
    }),
  },
);

/** Converts a step to an append. Returns undefined if it is invalid in the model's state. */
const appendFrom = (item: Step, model: Model): LogAppend | undefined => {
  const { hardState } = model;
  const last = lastIndexOf(model);
  switch (item.kind) {
    case 'append': {
      const entryTerm = hardState.term + (item.newTerm ? 1 : 0);
      const entries = Array.from({ length: item.count }, (_, at) =>
        entryAt(
          last + 1 + at,
          entryTerm,
          Buffer.alloc(item.bytes, `${last}${entryTerm}`),
          item.bytes % 7 === 0 ? 'configuration' : 'command',
        ),
      );
      return appendOf({
        entries,
        hardState: item.newTerm ? hardStateOf(entryTerm, hardState.commitIndex) : undefined,
      });
    }
    case 'truncate': {
      const from = last - item.back;
      const floor = Math.max(hardState.commitIndex, model.base.index, model.compactable);
      if (from <= floor || from > last) return undefined;
      const entryTerm = hardState.term + 1;
      const entries = Array.from({ length: item.count }, (_, at) => entryAt(from + at, entryTerm));
      return appendOf({
        truncateFrom: logIndex(from),
        entries,
        hardState: hardStateOf(entryTerm, hardState.commitIndex),
      });
    }
    case 'commit': {
      const commit = Math.max(last - item.back, hardState.commitIndex);
      return appendOf({ hardState: hardStateOf(hardState.term, commit, hardState.votedFor) });
    }
    case 'vote':
      return appendOf({
        hardState: hardStateOf(hardState.term + 1, hardState.commitIndex, item.name),
      });
    case 'snapshot': {
      const index = Math.max(last - 3 + item.ahead, hardState.commitIndex, model.compactable);
      const snapshotTerm = hardState.term + 1;
      return appendOf({
        snapshot: { index: logIndex(index), term: term(snapshotTerm) },
        hardState: hardStateOf(snapshotTerm, index),
      });
    }
    case 'compact':
    case 'prepare':
    case 'seal':
    case 'reopen':
    case 'crash':
    case 'cut':
      return undefined;
    default:
      return unreachable(item);
  }
};

/** Runs the steps and checks each recovery. Returns the operation count of an uninterrupted run. */
const run = (steps: readonly Step[]): number => {
  let disk = new SimulatedDisk();
  let opened = openSimulatedLog(disk);
  let model = emptyModel;
  /** An unacknowledged append may also have survived. */
  let attempted: Model | undefined;

  const reopen = (next: SimulatedDisk): void => {
    disk = next;
    opened = openSimulatedLog(disk);
    const content = readAllEntries(opened);
    if (attempted !== undefined && matches(attempted, opened, content)) model = attempted;
    else
      assert.ok(
        matches(model, opened, content),
        'the log contains the acknowledged appends, plus at most one more',
      );
    attempted = undefined;
  };

  const perform = (item: Step): void => {
    if (item.kind === 'compact') {
      const compactIndex = Math.max(model.hardState.commitIndex - item.back, 0);
      model = { ...model, compactable: Math.max(model.compactable, compactIndex) };
      opened.log.compact(logIndex(compactIndex));
      return;
    }
    if (item.kind === 'prepare' || item.kind === 'seal') {
      opened.log[item.kind]();
      return;
    }
    const append = appendFrom(item, model);
    if (append === undefined) return;
    attempted = applyAppend(model, append);
    opened.append(append);
    model = attempted;
    attempted = undefined;
  };

  const runOne = (item: Step): void => {
    if (item.kind === 'reopen') {
      opened.log.close();
      reopen(disk);
    } else if (item.kind === 'crash') {
      const { operationsLeft } = disk;
      const next = disk.crash();
      next.operationsLeft = operationsLeft;
      reopen(next);
    } else {
      perform(item);
    }
  };

  let cutSeed = 1;
  for (const item of steps) {
    if (item.kind === 'cut') {
      // The power fails during a later operation, which may be a recovery.
      disk.operationsLeft ??= item.after;
      cutSeed = item.seed;
      continue;
    }
    try {
      runOne(item);
    } catch (error) {
      if (!(error instanceof PowerCut)) throw error;
      reopen(disk.cutPower(seededRandom(cutSeed)));
    }
  }
  const { operations } = disk;
  disk.operationsLeft = undefined;
  reopen(disk.cutPower(seededRandom(cutSeed)));
  return operations;
};

test('a power failure loses no acknowledged append and invents none', async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 1, maxLength: 60 }), (steps) => {
      run(steps);
    }),
    { numRuns: 400 },
  );
});

test('a power failure at any step of rotation, compaction, reuse or a snapshot loses nothing', () => {
  const fill: Step[] = Array.from({ length: 9 }, () => ({
    kind: 'append',
    count: 2,
    bytes: 300,
    newTerm: false,
  }));
  const script: Step[] = [
    ...fill,
    { kind: 'commit', back: 0 },
    { kind: 'compact', back: 0 },
    ...fill,
    { kind: 'prepare' },
    { kind: 'truncate', back: 3, count: 2 },
    { kind: 'append', count: 1, bytes: 5000, newTerm: true },
    { kind: 'seal' },
    { kind: 'snapshot', ahead: 10 },
    ...fill,
    { kind: 'reopen' },
  ];
  const operations = run(script);
  assert.ok(operations > 100, `the script has ${operations} operations`);
  for (let after = 0; after < operations; after++) {
    for (let round = 0; round < 5; round++) {
      run([{ kind: 'cut', after, seed: after * 5 + round }, ...script]);
    }
  }
});
