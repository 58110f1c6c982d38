// Random histories of one or two clusters that archive into one store under the same ID.
import assert from 'node:assert/strict';
import { json } from 'node:stream/consumers';
import { test } from 'node:test';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { readPlannedEntries } from '#backup/restore/planned-entries.ts';
import { planRestore, type RestoreTarget } from '#backup/restore/target.ts';
import type { BackupStore } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { CodedError } from '#base/errors.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { fc } from '#test/support/seeded-fast-check.ts';
import { createMemoryStore, SimulatedWriter, writesIn } from './simulated-writer.ts';

const numRuns = isFullSize ? 10_000 : 400;
const identity = await generateIdentity();
const recipient = await identityToRecipient(identity);

const actions = {
  write: (writer) => writer.append('command'),
  strongRead: (writer) => writer.append('barrier'),
  changeUsers: (writer) => writer.append('configuration'),
  restart: (writer) => writer.elect('restart'),
  transfer: (writer) => writer.elect('transfer'),
  work: (writer) => writer.work(),
  backUp: (writer) => writer.backUp(),
  compact: (writer) => writer.compact(),
  delayUpload: (writer) => writer.delayUpload(),
  deliver: (writer) => writer.deliver(),
} satisfies Record<string, (writer: SimulatedWriter) => unknown>;

type Action = keyof typeof actions;

const action = fc.constantFrom<Action>(
  ...(Object.keys(actions) as Action[]),
  'write',
  'work',
  'work',
);
const steps = <Step>(step: fc.Arbitrary<Step>, maxLength: number) =>
  fc.array(step, { maxLength, size: 'max' });
/** Encryption makes a history ten times slower. */
const isEncrypted = fc.noBias(fc.integer({ min: 1, max: 16 })).map((draw) => draw === 16);
/** Writers that do the same keep equal indexes and terms, which is the difficult case. */
const actors = fc.constantFrom('both', 'both', 'original', 'copy');

const perform = async (writer: SimulatedWriter, list: readonly Action[]): Promise<void> => {
  for (const name of list) await actions[name](writer);
};

const start = async (encrypts: boolean) => {
  const store = createMemoryStore();
  const original = new SimulatedWriter('original', store, encrypts ? [recipient] : undefined);
  await original.elect('restart');
  return { store, original };
};

/** The writes that a restore returns, and its last entry. Undefined if it refuses. */
const restore = async (store: BackupStore, target: RestoreTarget) => {
  const source = { store, identities: [identity] };
  try {
    const plan = await planRestore(source, await readCatalog(store), target);
    const inBackup = (await json(store.get(plan.backup.name))) as string[];
    const replayed = (await Array.fromAsync(readPlannedEntries(source, plan))).flat();
    return { writes: [...inBackup, ...writesIn(replayed)].join(), index: plan.lastIndex };
  } catch (error) {
    const isRefusal =
      error instanceof CodedError && (error.code === 'not_found' || /mixes/.test(error.message));
    if (isRefusal) return undefined;
    throw error;
  }
};

const assertRealStates = async (store: BackupStore, writers: readonly SimulatedWriter[]) => {
  const { runs } = await readCatalog(store);
  const targets = runs.flatMap(({ timeline, lastIndex, backups }) => [
    { timeline },
    { timeline, before: lastIndex },
    ...backups.slice(0, 1).map(({ name }) => ({ name, before: lastIndex + 1 })),
  ]);
  for (const target of [{}, ...targets]) {
    const restored = await restore(store, target);
    if (restored === undefined) continue;
    const states = writers.map(({ log }) => writesIn(log.slice(0, restored.index)).join());
    const message = `${JSON.stringify(target)} restores ${restored.writes}, which no writer had`;
    assert.ok(states.includes(restored.writes), message);
  }
};

test('BAK-08: with two writers, a restore gives a state that one of them had, or refuses', async () => {
  const history = fc.record({
    encrypts: isEncrypted,
    hasBackup: fc.boolean(),
    before: steps(action, 6),
    after: steps(fc.tuple(actors, action), 20),
  });
  const property = fc.property(history, async ({ encrypts, hasBackup, before, after }) => {
    const { store, original } = await start(encrypts);
    if (hasBackup) await perform(original, ['work', 'backUp']);
    await perform(original, before);
    const copy = original.copy();
    const writers = { both: [copy, original], original: [original], copy: [copy] };
    await copy.elect('restart');
    await original.elect(before.length % 2 === 0 ? 'restart' : 'transfer');
    for (const [actor, name] of after) {
      for (const writer of writers[actor]) await actions[name](writer);
      if (['work', 'backUp', 'deliver'].includes(name)) await assertRealStates(store, writers.both);
    }
    copy.stop();
    await copy.deliver();
    await perform(original, ['deliver', 'write', 'work', 'work', 'work']);
    await assertRealStates(store, writers.both);

    // A restore that always refused would pass the checks above.
    await original.backUp();
    const isForked = original.alarms.includes('archive_forked');
    const newest = await restore(store, isForked ? { timeline: original.timeline } : {});
    assert.equal(newest?.writes, writesIn(original.log).join());
  });
  await fc.assert(property, { numRuns });
});

test('one writer never raises archive_forked, and its newest state can be restored', async () => {
  const property = fc.property(isEncrypted, steps(action, 40), async (encrypts, history) => {
    const { store, original } = await start(encrypts);
    for (const name of [
      ...history,
      'deliver',
      'work',
      'work',
      'backUp',
      'write',
      'work',
    ] as const) {
      await actions[name](original);
      assert.ok(!original.alarms.includes('archive_forked'));
    }
    await assertRealStates(store, [original]);
    assert.equal((await restore(store, {}))?.writes, writesIn(original.log).join());
  });
  await fc.assert(property, { numRuns });
});

test('a writer that returns from a disk snapshot without an archived write raises archive_forked', async () => {
  const history = fc.tuple(steps(action, 8), steps(action, 8), fc.boolean(), fc.nat(12));
  const property = fc.property(history, async ([before, lost, recovers, unarchived]) => {
    const { store, original } = await start(false);
    await perform(original, before);
    const snapshot = original.copy();
    if (recovers) original.recover();
    await perform(original, ['restart', ...lost, 'deliver', 'write', 'work', 'work', 'backUp']);
    original.stop();
    await snapshot.elect('restart');
    for (let write = 0; write < unarchived; write++) snapshot.append('command');
    await perform(snapshot, ['work', 'work']);
    assert.ok(snapshot.alarms.includes('archive_forked'));
    assert.equal(await restore(store, {}), undefined);
    const newest = Math.max(...(await readCatalog(store)).backups.map(({ timeline }) => timeline));
    const kept = await restore(store, { timeline: newest });
    assert.equal(kept?.writes, writesIn(original.log).join());
  });
  await fc.assert(property, { numRuns: numRuns / 4 });
});

test('a restart after a gap, or after a recovery that loses writes, raises no alarm', async () => {
  const history = fc.tuple(steps(action, 8), steps(action, 8), fc.constantFrom('gap', 'recovery'));
  const property = fc.property(history, async ([before, after, event]) => {
    const { store, original } = await start(false);
    await perform(original, [...before, 'deliver']);
    const behind = original.copy();
    await perform(original, ['write', 'work', 'write']);
    original.stop();
    const survivor = event === 'gap' ? original : behind;
    if (event === 'gap') survivor.dropLog();
    else survivor.recover();
    for (const name of [
      'restart',
      ...after,
      'deliver',
      'write',
      'work',
      'work',
      'backUp',
    ] as const) {
      await actions[name](survivor);
      assert.ok(!survivor.alarms.includes('archive_forked'));
    }
    assert.equal((await restore(store, {}))?.writes, writesIn(survivor.log).join());
  });
  await fc.assert(property, { numRuns: numRuns / 4 });
});

test('one writer that keeps its log stays in its timeline', async () => {
  const ordinary = action.filter((name) => name !== 'compact' && name !== 'delayUpload');
  const property = fc.property(steps(ordinary, 20), async (history) => {
    const { original } = await start(false);
    await perform(original, [...history, 'work']);
    assert.equal(original.timeline, 1);
  });
  await fc.assert(property, { numRuns: numRuns / 4 });
});

test('a leader whose log begins after the last write continues the running archive', async () => {
  const { original } = await start(false);
  await perform(original, ['write', 'work', 'changeUsers', 'work', 'compact', 'transfer', 'work']);
  assert.equal(original.timeline, 1);
});

test('two writers that begin one timeline at adjacent entries are not joined', async () => {
  const { store, original } = await start(false);
  const copy = original.copy();
  await perform(copy, ['restart', 'write', 'write', 'delayUpload', 'work']);
  await perform(original, ['restart', 'write', 'work', 'backUp']);
  copy.stop();
  await copy.deliver();
  assert.equal(await restore(store, {}), undefined);
  assert.equal((await restore(store, { before: 4 }))?.writes, '<original 3>');
});

test('merged segments still show whose last write they have', async () => {
  const { store, original } = await start(false);
  await perform(original, ['work', 'backUp']);
  const copy = original.copy();
  for (const writer of [copy, original]) await perform(writer, ['restart', 'write']);
  for (let segment = 0; segment < 140; segment++) {
    await perform(copy, ['changeUsers', 'work']);
    await perform(original, ['changeUsers']);
  }
  assert.ok((await readCatalog(store)).segments.length < 20);
  await original.work();
  assert.equal(original.timeline, 2);
});
