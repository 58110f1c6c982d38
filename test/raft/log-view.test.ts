// Compares the log view with a plain list of entries.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { InvariantError } from '#base/invariant.ts';
import { cachedEntriesMax } from '#raft/limits.ts';
import { createLogView, entryBytes, type LogView } from '#raft/log-view.ts';
import { type Entry, logIndex, term } from '#raft/types.ts';
import { entriesOf } from './lone-node.ts';
import { createRandom } from './random.ts';

interface Model {
  compactedIndex: number;
  compactedTerm: number;
  entries: Entry[];
}

const createEmptyView = (cachedBytesMax: number): LogView =>
  createLogView({
    compactedIndex: logIndex(0),
    compactedTerm: term(0),
    terms: [],
    lastIndex: logIndex(0),
    recentEntries: [],
    cachedBytesMax,
  });

const lastIndexOf = ({ compactedIndex, entries }: Model): number => compactedIndex + entries.length;

const termIn = (model: Model, index: number): number | undefined =>
  index === model.compactedIndex
    ? model.compactedTerm
    : model.entries[index - model.compactedIndex - 1]?.term;

const assertMatchesModel = (view: LogView, model: Model): void => {
  const last = lastIndexOf(model);
  assert.equal(view.lastIndex, last);
  assert.equal(view.lastTerm, termIn(model, last));
  for (let index = Math.max(0, model.compactedIndex - 2); index <= last + 2; index += 1) {
    assert.equal(view.termAt(logIndex(index)), termIn(model, index), `term at ${index}`);
    for (const limit of [0, 1, 3, 9]) {
      let expected: number | undefined = Math.min(index, last);
      while (expected >= model.compactedIndex && (termIn(model, expected) ?? 0) > limit)
        expected -= 1;
      if (expected < model.compactedIndex) expected = undefined;
      assert.equal(view.lastAtMost(logIndex(index), term(limit)), expected, `${index} at ${limit}`);
    }
    const slice = view.slice(logIndex(index), logIndex(last), 300);
    if (slice !== undefined) {
      const from = index - model.compactedIndex - 1;
      assert.deepEqual(slice, model.entries.slice(from, from + slice.length));
      assert.ok(slice.length > 0);
    }
  }
};

test('terms and cached entries match the model after any sequence of operations', () => {
  for (let seed = 1; seed <= 150; seed += 1) {
    const random = createRandom(seed);
    const view = createEmptyView(random.pick([0, 200, 1000]));
    const model: Model = { compactedIndex: 0, compactedTerm: 0, entries: [] };
    let inTerm = 1;
    for (let count = 0; count < 40; count += 1) {
      const last = lastIndexOf(model);
      const action = random.below(10);
      if (action < 6) {
        inTerm += random.chance(0.3) ? 1 : 0;
        const entries = entriesOf(last + 1, ...new Array<number>(1 + random.below(4)).fill(inTerm));
        view.append(entries);
        model.entries.push(...entries);
      } else if (action === 6 && model.entries.length > 0) {
        const retainedCount = random.below(model.entries.length);
        view.truncateFrom(logIndex(model.compactedIndex + retainedCount + 1));
        model.entries.length = retainedCount;
      } else if (action === 7) {
        const index = model.compactedIndex + random.below(model.entries.length + 1);
        const compactedTerm = termIn(model, index) ?? 0;
        view.compactThrough(logIndex(index));
        model.entries.splice(0, index - model.compactedIndex);
        Object.assign(model, { compactedIndex: index, compactedTerm });
      } else if (action === 8) {
        view.evict(logIndex(last));
      } else if (random.chance(0.2)) {
        view.resetToSnapshot(logIndex(last + 5), term(inTerm));
        Object.assign(model, { compactedIndex: last + 5, compactedTerm: inTerm, entries: [] });
      }
      assertMatchesModel(view, model);
    }
  }
});

test('eviction respects the size limit and keeps the newest and the protected entries', () => {
  const view = createEmptyView(200);
  const entries = entriesOf(1, ...new Array<number>(10).fill(1));
  view.append(entries);
  view.evict(logIndex(4));
  assert.equal(view.slice(logIndex(4), logIndex(10), 1), undefined);
  assert.equal(view.slice(logIndex(5), logIndex(10), 10_000)?.length, 6);
  view.evict(logIndex(10));
  const retainedCount = Math.floor(200 / entryBytes(entries[0] ?? assert.fail()));
  assert.equal(
    view.slice(logIndex(11 - retainedCount), logIndex(10), 10_000)?.length,
    retainedCount,
  );
  assert.equal(view.slice(logIndex(10 - retainedCount), logIndex(10), 10_000), undefined);
});

test('small entries are evicted by count', () => {
  const view = createEmptyView(2 ** 30);
  const last = logIndex(cachedEntriesMax + 5);
  view.append(entriesOf(1, ...new Array<number>(last).fill(1)));
  view.evict(last);
  assert.equal(view.slice(logIndex(5), last, 1), undefined);
  assert.equal(view.slice(logIndex(6), last, 2 ** 30)?.length, cachedEntriesMax);
});

test('a long log is held as a few ranges and a bounded window', () => {
  const view = createEmptyView(2000);
  for (let index = 1; index <= 20_000; index += 1) {
    view.append(entriesOf(index, 1 + Math.floor(index / 5000)));
    view.evict(logIndex(index));
  }
  assert.equal(view.termAt(logIndex(4999)), 1);
  assert.equal(view.termAt(logIndex(5000)), 2);
  assert.equal(view.slice(logIndex(19_960), logIndex(20_000), 1), undefined);
  assert.equal(view.slice(logIndex(19_990), logIndex(20_000), 10_000)?.length, 11);
});

test('gaps, decreasing terms and out-of-range truncations break an invariant', () => {
  for (const action of [
    (view: LogView) => view.append(entriesOf(3, 2)),
    (view: LogView) => view.append(entriesOf(2, 1)),
    (view: LogView) => view.truncateFrom(logIndex(2)),
    (view: LogView) => view.truncateFrom(logIndex(0)),
    (view: LogView) => view.compactThrough(logIndex(2)),
  ]) {
    const view = createEmptyView(1000);
    view.append(entriesOf(1, 2));
    assert.throws(() => action(view), InvariantError);
  }
});
