// When backups and drills run, and when objects expire, over weeks of simulated time.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { type DrillResult, runDrill } from '#backup/drill/run-drill.ts';
import type { BackupTask } from '#backup/scheduled/take-backup.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { manifestNameOf } from '#backup/store/object-names.ts';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { effects, temporaryDirectory } from '#test/db/support.ts';
import { ArchivedDatabase, cluster, dayMs, flipByte, oneTable, startSqlite } from './support.ts';

const minuteMs = 60_000;
const intervalMs = dayMs / 4;
const weekMs = 7 * dayMs;
const backupMs = 10 * minuteMs;

/** The guide's settings, and a database whose backup takes `backupMs`. */
class Schedule {
  readonly database: ArchivedDatabase;
  readonly counts = { backups: 0, restores: 0 };
  readonly #t: TestContext;
  readonly #task: Partial<BackupTask>;
  #lastRestore: DrillResult['restore'];

  constructor(t: TestContext, task: Partial<BackupTask> = {}) {
    this.#t = t;
    this.database = new ArchivedDatabase(t, oneTable);
    this.#task = {
      intervalMs,
      intervalMaxMs: weekMs,
      keep: { count: 1, periodMs: weekMs },
      ...task,
    };
  }

  async write(cpuMs = 1): Promise<void> {
    this.database.writeCpuMs = cpuMs;
    this.database.write(['UPDATE one SET a = random()']);
    await this.database.archive();
  }

  /** Runs the job, and lets an interval pass. Returns the kind of the result. */
  async run(overrides: Partial<BackupTask> = {}): Promise<string> {
    const { database } = this;
    const task = { ...this.#task, ...overrides };
    const { result, pruneError } = await database.take(task, undefined, ({ phase }) => {
      if (phase === 'verifying') database.advanceClock(backupMs);
    });
    assert.equal(pruneError, '');
    if (result.kind === 'stored') this.counts.backups += 1;
    database.advanceClock(intervalMs - (result.kind === 'stored' ? backupMs : 0));
    return result.kind;
  }

  async drill(round = 0): Promise<DrillResult> {
    const { store, clock } = this.database;
    const { intervalMaxMs } = this.#task;
    let hasRestored = false;
    const result = await runDrill(
      { cluster, round, corrupt: [], lastRestore: this.#lastRestore, intervalMaxMs },
      {
        store,
        identities: [],
        path: join(temporaryDirectory(this.#t), 'restored.sqlite'),
        effects: { ...effects, clock },
        startSqlite: (options) => {
          hasRestored = true;
          return startSqlite(options);
        },
        onProgress: () => undefined,
        hasSpaceFor: () => true,
        isForeign: async () => false,
      },
    );
    if (hasRestored) this.counts.restores += 1;
    this.#lastRestore = result.restore;
    return result;
  }

  /** The lowest index in a backup or at the end of a segment. */
  async oldestIndex(): Promise<number> {
    const { backups, segments } = await readCatalog(this.database.store);
    return Math.min(...backups.map((one) => one.index), ...segments.map((one) => one.lastIndex));
  }
}

for (const [name, task, cpuMs, expected] of [
  ['without intervalMax', { intervalMaxMs: undefined }, 1, { backups: 120, restores: 30 }],
  ['of few writes', {}, 1, { backups: 5, restores: 5 }],
  ['of many writes', {}, 4 * minuteMs, { backups: 40, restores: 30 }],
] as const) {
  test(`a month ${name} has ${expected.backups} backups, and its last week can always be restored`, async (t) => {
    const schedule = new Schedule(t, task);
    const { database } = schedule;
    const moments: { readonly to: number; readonly content: string }[] = [];
    for (let run = 0; run < 120; run++) {
      await schedule.write(cpuMs);
      moments.push({ to: database.clock.wallMs(), content: database.contentHash() });
      await schedule.run();
      if (run % 4 === 3) assert.equal((await schedule.drill()).fault, undefined);
      const week = moments.slice(-29);
      const { runs } = await readCatalog(database.store);
      // One range without a gap reaches back far enough, and not much further.
      const firstMs = runs[0]?.backups[0]?.createdMs ?? Infinity;
      assert.ok(runs.length === 1 && firstMs <= (week[0]?.to ?? 0), `run ${run}`);
      assert.ok(database.clock.wallMs() - firstMs <= 2 * weekMs + intervalMs, `run ${run}`);
    }
    for (const { to, content } of moments.slice(-29))
      assert.equal((await database.restore({ to })).content, content);
    assert.deepEqual(schedule.counts, expected);
  });
}

test('a backup waits only if the log and the last manifest show that little has changed', async (t) => {
  const schedule = new Schedule(t);
  const { database } = schedule;
  const runAfter = async (change: () => unknown, cpuMs = 1): Promise<string> => {
    await schedule.write(cpuMs);
    await change();
    return schedule.run();
  };
  const asIn14 = async (): Promise<void> => {
    const { name = '' } = (await readCatalog(database.store)).backups.at(-1) ?? {};
    const path = join(database.storePath, manifestNameOf(name));
    const isNew = (key: string) => ['idleMs', 'tookMs', 'isPurge', 'sincePurge'].includes(key);
    const manifest = JSON.parse(readFileSync(path, 'utf8'), (key, value: unknown) =>
      isNew(key) ? undefined : value,
    );
    writeFileSync(path, JSON.stringify(manifest));
  };
  assert.equal(await runAfter(() => undefined), 'stored');
  assert.equal(await schedule.run(), 'unchanged');
  assert.equal(await runAfter(() => undefined), 'deferred');
  assert.equal(await runAfter(() => undefined, backupMs), 'stored');
  assert.equal(await runAfter(() => database.log.splice(0)), 'stored');
  assert.equal(await runAfter(asIn14), 'stored');
  assert.equal(await runAfter(() => undefined), 'deferred');
  assert.equal(await runAfter(() => database.jumpClock(-400 * dayMs)), 'stored');
});

// Without `requiredIndex`, another node has become the leader before the purge's backup.
for (const [count, requiresBackup] of [
  [1, true],
  [5, false],
  [40, true],
] as const) {
  test(`with keep: ${count}, a purge reaches the store as early as with a backup at each interval`, async (t) => {
    const schedule = new Schedule(t, { keep: { count, periodMs: weekMs } });
    const { database } = schedule;
    for (let run = 0; run < 8; run++) await schedule.write().then(() => schedule.run());
    const index = database.execute(encodeMaintenance('vacuum'));
    await database.archive();
    assert.equal(await schedule.run(requiresBackup ? { requiredIndex: index } : {}), 'stored');
    let runs = 0;
    // The writes end once they have made enough backups, which must not stop the clock.
    for (; (await schedule.oldestIndex()) < index && runs < 100; runs++) {
      if (runs < Math.max(3, count - 1)) await schedule.write();
      await schedule.run();
    }
    const expected = Math.max(weekMs / intervalMs, count - 1);
    assert.ok(runs === expected || (runs === expected + 1 && count < expected), `${runs} runs`);
    const backupsBefore = schedule.counts.backups;
    for (let run = 0; run < 4; run++) await schedule.write().then(() => schedule.run());
    assert.ok(schedule.counts.backups <= backupsBefore + 1, 'backups are rare again');
  });
}

test('an idle cluster keeps its last write, unless a purge has followed it', async (t) => {
  for (const isPurge of [false, true]) {
    const schedule = new Schedule(t);
    const { database } = schedule;
    await schedule.write();
    const { index } = database;
    database.addBarrier();
    await database.archive();
    await schedule.run(isPurge ? { requiredIndex: database.index } : {});
    database.advanceClock(2 * weekMs);
    await schedule.run();
    assert.equal(await schedule.oldestIndex(), isPurge ? index + 1 : index);
    assert.equal((await database.restore({})).content, database.contentHash());
  }
});

for (const [name, errors] of [
  ['is a year ahead', [0, 0, 400, 400, 400, 400, 400, 400, 400, 400]],
  ['jumps ahead for a day', [0, 0, 0, 0, 0, 0, 400, 0, 0, 0]],
  ['is a year behind until it is corrected', [-400, -400, -400, -400, 0, 0, 0, 0, 0, 0]],
  ['runs ten times as fast', [0, 9, 18, 27, 36, 45, 54, 63, 72, 81]],
] as const) {
  test(`a clock that ${name} expires no moment of the period`, async (t) => {
    const schedule = new Schedule(t, {
      intervalMaxMs: 3 * dayMs,
      keep: { count: 1, periodMs: 3 * dayMs },
    });
    const { database } = schedule;
    const days: { readonly before: number; readonly content: string }[] = [];
    for (const [day, errorDays] of errors.entries()) {
      database.jumpClock((errorDays - (errors[day - 1] ?? 0)) * dayMs);
      if (day % 3 !== 2) await schedule.write();
      days.push({ before: database.index + 1, content: database.contentHash() });
      await schedule.run();
      database.advanceClock(dayMs - intervalMs);
      const { before, content } = days.slice(-4)[0] ?? assert.fail();
      assert.equal((await database.restore({ before })).content, content, `day ${day}`);
    }
  });
}

test('neither clock alone expires anything', async (t) => {
  const schedule = new Schedule(t, { intervalMaxMs: undefined });
  const { database } = schedule;
  for (let run = 0; run < 3; run++) await schedule.write().then(() => schedule.run());
  const oldest = await schedule.oldestIndex();
  database.jumpClock(400 * dayMs);
  await schedule.run();
  database.jumpClock(-400 * dayMs);
  database.clusterClock.continueFrom(400 * dayMs);
  await schedule.run();
  assert.equal(await schedule.oldestIndex(), oldest);
});

test('a drill that does not restore still finds a corrupt new segment', async (t) => {
  const schedule = new Schedule(t);
  const { database, counts } = schedule;
  await schedule.write().then(() => schedule.run());
  await schedule.drill();
  database.advanceClock(weekMs);
  await schedule.drill();
  assert.equal(counts.restores, 2, 'an old backup is restored once in each period');
  database.write(['UPDATE one SET a = 1']);
  const path = await database.archive();
  writeFileSync(path, 'other');
  const { corrupt, fault } = await schedule.drill();
  assert.deepEqual([corrupt.map(({ name }) => name), fault?.code], [[basename(path)], 'corrupt']);
  assert.equal(counts.restores, 2);
});

test('a drill that does not restore finds a corrupt newest backup, in any round', async (t) => {
  const schedule = new Schedule(t);
  const { database, counts } = schedule;
  await schedule.write();
  const { name } = await database.backUp();
  for (let round = 0; round < 7; round++) {
    await schedule.drill();
    const undo = flipByte(join(database.storePath, name));
    const restores = counts.restores;
    const { fault, corrupt } = await schedule.drill(round);
    assert.deepEqual([fault?.code, corrupt[0]?.name, counts.restores], ['corrupt', name, restores]);
    undo();
  }
});
