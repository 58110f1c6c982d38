// Retention in random histories, with damaged objects, restarts, wrong clocks and new settings.
import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { ConfiguredRetention } from '#backup/lineage/policy.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { manifestNameOf } from '#backup/store/object-names.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import type { CleanupScope } from '#test/db/support.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { fc } from '#test/support/seeded-fast-check.ts';
import { ArchivedDatabase, dayMs, flipByte, oneTable } from './support.ts';

const defaults = { count: 1, periodMs: 2 * dayMs };

/** Undefined stands for a setting that is not set. */
interface Settings {
  readonly days: number | undefined;
  readonly count: number | undefined;
}

/** A state of the database, and the real time at which the next write ended it. */
interface Moment {
  readonly index: number;
  readonly content: string;
  untilMs: number;
}

const damages = {
  flip: flipByte,
  remove: (path: string) => rmSync(path),
  manifest: (path: string) => writeFileSync(manifestNameOf(path), '{'),
};

/** A database with its store, and the test's own model of both. */
class History {
  readonly database: ArchivedDatabase;
  settings: Settings = { days: undefined, count: undefined };
  readonly #moments: Moment[] = [];
  readonly #damaged = new Set<string>();
  /** What the leader has learnt, which a restart loses. */
  #corrupt: readonly string[] = [];
  #policy = defaults;
  #realMs = 0;

  constructor(t: CleanupScope) {
    this.database = new ArchivedDatabase(t, oneTable);
  }

  async write(): Promise<void> {
    const { database } = this;
    const previous = this.#moments.at(-1);
    if (previous !== undefined) previous.untilMs = this.#realMs;
    const index = database.write(['UPDATE one SET a = random()']);
    this.#moments.push({ index, content: database.contentHash(), untilMs: Infinity });
    await database.archive();
  }

  pass(ms: number): void {
    this.#realMs += ms;
    this.database.advanceClock(ms);
  }

  /** Cluster time omits the outage, and without its file also the time since the last write. */
  restart(outageMs: number, losesClock: boolean): void {
    const { database } = this;
    this.#realMs += outageMs;
    this.#corrupt = [];
    database.jumpClock(outageMs);
    const { data } = database.log.at(-1) ?? assert.fail();
    if (losesClock) database.clusterClock.continueFrom(decodeProposal(data).clusterTimeMs);
  }

  async damage(how: keyof typeof damages | 'segment', fromEnd: number): Promise<void> {
    const { backups, segments } = await readCatalog(this.database.store);
    const { name } = (how === 'segment' ? segments : backups).at(-1 - fromEnd) ?? {};
    if (name === undefined || this.#damaged.has(name)) return;
    damages[how === 'segment' ? 'flip' : how](join(this.database.storePath, name));
    this.#damaged.add(name);
  }

  /** Runs the job, which must keep every moment and backup that the policy covers. */
  async run(): Promise<void> {
    const { days, count } = this.settings;
    this.#policy = {
      periodMs:
        days === undefined ? Math.max(defaults.periodMs, this.#policy.periodMs) : days * dayMs,
      count: count ?? this.#policy.count,
    };
    const [moments, backups] = [await this.#restorable(), await this.#backups()];
    const task = { keep: this.#configured(), corrupt: this.#corrupt };
    const { result, corrupt, pruneError } = await this.database.take(task);
    this.pass(1);
    assert.equal(pruneError, '');
    this.#corrupt = [...this.#corrupt, ...corrupt.map(({ name }) => name)];
    for (const name of this.#corrupt) assert.ok(this.#damaged.has(name), `${name} is intact`);
    const [leftMoments, leftBackups] = [await this.#restorable(), await this.#backups()];
    for (const moment of moments.keys()) {
      if (moment.untilMs < this.#realMs - this.#policy.periodMs) continue;
      assert.ok(leftMoments.has(moment), `entry ${moment.index} can no longer be restored`);
    }
    const all = result.kind === 'stored' ? [...backups, result.name] : backups;
    const newestKept = Math.min(this.#policy.count, all.length);
    assert.ok(leftBackups.length >= newestKept, `fewer than ${newestKept} backups are left`);
  }

  /** Shows that what `run` takes for restorable really is. */
  async restoreAll(): Promise<void> {
    for (const [{ index, content }, name] of await this.#restorable())
      assert.equal((await this.database.restore({ name, before: index + 1 })).content, content);
  }

  #configured(): ConfiguredRetention {
    const { days, count } = this.settings;
    const periodMs = days === undefined ? defaults.periodMs : days * dayMs;
    const unset = [days === undefined && 'periodMs', count === undefined && 'count'] as const;
    return {
      periodMs: Number.isFinite(periodMs) ? periodMs : undefined,
      count: count ?? defaults.count,
      unset: unset.filter((key) => key !== false),
    };
  }

  async #backups(): Promise<readonly string[]> {
    return (await readCatalog(this.database.store)).backups.map(({ name }) => name);
  }

  /** Each moment that intact objects lead to, with the backup to start from. */
  async #restorable(): Promise<ReadonlyMap<Moment, string>> {
    const { backups, segments } = await readCatalog(this.database.store);
    const isIntact = ({ name }: { name: string }): boolean => !this.#damaged.has(name);
    const found = new Map<Moment, string>();
    let base: string | undefined;
    for (const moment of this.#moments) {
      if (!segments.some((one) => one.lastIndex === moment.index && isIntact(one)))
        base = undefined;
      base = backups.find((one) => one.index === moment.index && isIntact(one))?.name ?? base;
      if (base !== undefined) found.set(moment, base);
    }
    return found;
  }
}

const rarely = <Value>(value: fc.Arbitrary<Value>) => fc.option(value, { nil: undefined, freq: 2 });

/** Each field is something that may happen between two runs of the job. */
const step = fc.record({
  writes: fc.constantFrom(0, 1, 1, 2),
  days: fc.constantFrom(0.3, 0.7, 1.1, 2.1, 5),
  damage: rarely(
    fc.tuple(fc.constantFrom('flip', 'flip', 'remove', 'manifest', 'segment'), fc.nat(2)),
  ),
  restart: rarely(fc.tuple(fc.constantFrom(0, 3 * dayMs), fc.boolean())),
  jumpDays: fc.constantFrom(0, 0, 0, 0, 0, 400, -400),
  settings: rarely(
    fc.record({
      days: rarely(fc.constantFrom(1, 1, 4, Infinity)),
      count: rarely(fc.constantFrom(1, 1, 3)),
    }),
  ),
});

test('every moment that could be restored, and that the policy covers, still can be', async () => {
  const steps = fc.array(step, { minLength: 1, maxLength: 14, size: 'max' });
  const property = fc.property(steps, (list) =>
    withHistory(async (history) => {
      await history.write();
      await history.run();
      for (const { writes, days, damage, restart, jumpDays, settings } of list) {
        for (let write = 0; write < writes; write++) await history.write();
        history.pass(days * dayMs);
        if (damage !== undefined) await history.damage(...damage);
        if (restart !== undefined) history.restart(...restart);
        history.database.jumpClock(jumpDays * dayMs);
        history.settings = settings ?? history.settings;
        await history.run();
      }
      await history.restoreAll();

      // Retention that never deleted would pass the checks above.
      history.settings = { days: 1, count: 1 };
      await history.write();
      history.restart(20_000 * dayMs, true);
      await history.run();
      history.pass(2 * dayMs);
      await history.run();
      const { backups, segments } = await readCatalog(history.database.store);
      assert.deepEqual([backups.length, segments.length], [1, 1]);
    }),
  );
  await fc.assert(property, { numRuns: isFullSize ? 1000 : 30 });
});

/** Closes the database and removes its files after each history, instead of after the test. */
const withHistory = async (use: (history: History) => Promise<void>) => {
  await using cleanUp = new AsyncDisposableStack();
  await use(new History({ after: (hook) => cleanUp.defer(hook) }));
};
