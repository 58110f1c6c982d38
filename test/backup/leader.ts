// The backup components of a leader, with their processes, on a real database and an S3 server.
// The test takes the place of Raft, and moves the clock.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { openBackups } from '#backup/open-backups.ts';
import { clusterIdFrom, nodeNameFrom } from '#base/identity/names.ts';
import { invariant } from '#base/invariant.ts';
import { systemEffects } from '#base/io/effects.ts';
import type { AlarmName } from '#base/telemetry/alarm-table.ts';
import { Alarms } from '#base/telemetry/alarms.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { parseConfig } from '#config/config.ts';
import { logIndex, term } from '#raft/types.ts';
import { LeaderTasks } from '#replication/leader-tasks.ts';
import { S3Server } from '#test/backup/store/s3-server.ts';
import { processTreeOf } from '#test/e2e/support/process-tree.ts';
import { eventually } from '#test/harness/wait.ts';
import { ArchivedDatabase, cluster } from './support.ts';

export const minuteMs = 60_000;

const exampleConfig = join(import.meta.dirname, '../../config/node.yaml');

export const startLeader = async (t: TestContext, settings: Readonly<Record<string, string>>) => {
  // The first hook, because a directory in which a drill still writes cannot be removed.
  const cleanUp = new AsyncDisposableStack();
  t.after(() => cleanUp.disposeAsync());
  const server = await S3Server.start(t, { plain: true });
  const database = new ArchivedDatabase(t);
  const { directory, storeFile, pending: entries } = database;
  const setStoreFile = (overrides = {}): void =>
    writeFileSync(storeFile, JSON.stringify(server.settings({ insecure: true, ...overrides })));
  setStoreFile();
  database.write(['CREATE TABLE t(a)']);

  let aheadMs = 0;
  const { clock: system } = systemEffects;
  const clock = { ...system, monotonicMs: () => system.monotonicMs() + aheadMs };
  const log = createLogger('fatal', 'json', { node: 'n1', part: 'test' });
  /** Every message, because an alarm can clear before a test sees it. */
  const raised: string[] = [];
  const alarms = new (class extends Alarms {
    override raise(name: AlarmName, message: string): void {
      raised.push(`${name}: ${message}`);
      super.raise(name, message);
    }
  })(log, () => clock.wallMs());
  const flags = { 'backup.auto.store': storeFile, 'backup.auto.interval': '24h', ...settings };
  const config = parseConfig({
    flags: new Map(Object.entries({ ...flags, 'node.name': 'n1', 'node.data': directory })),
    environment: {},
    file: { path: exampleConfig, text: readFileSync(exampleConfig, 'utf8') },
  });
  const read = (from: number) => entries.filter(({ index }) => index >= from);
  const feed = {
    get settledIndex(): number {
      return database.index;
    },
    clusterClock: database.clusterClock,
    // The events announce loads, and there are none.
    on: () => undefined as never,
  };
  const tasks = new LeaderTasks({ alarms, clock, log });
  const backups = openBackups({
    config,
    storeFile: systemEffects.files,
    identity: { cluster: clusterIdFrom(cluster), name: nodeNameFrom('n1') },
    origin: () => undefined,
    denied: () => [],
    neutralizedIndex: 0,
    mayRun: () => true,
    isFollower: () => false,
    expectsReports: () => true,
    hasDiskSpace: () => true,
    raft: {
      cachedEntries: read,
      softState: { role: 'leader', term: term(1), leader: undefined },
      get commitIndex() {
        return logIndex(database.index);
      },
      // As if the log had been compacted.
      termAt: () => undefined,
    },
    raftLog: { read: async (from) => read(from) },
    feed,
    rounds: { request: async () => ({ kind: 'index', index: logIndex(database.index) }) },
    calls: { serve: () => undefined, tryCall: async () => undefined },
    tasks,
    alarms,
    effects: { ...systemEffects, clock },
    log,
  });
  invariant(backups !== undefined, 'backups are configured');
  const beats = setInterval(() => tasks.tick(), 100);
  cleanUp.defer(async () => {
    clearInterval(beats);
    tasks[Symbol.dispose]();
    await eventually('the jobs have exited', async () =>
      processTreeOf(process.pid).every((pid) => pid === process.pid),
    );
  });

  /** Waits for a condition. For each real second, a simulated minute passes if no process works. */
  const until = async (description: string, condition: () => boolean): Promise<void> => {
    const timer = setInterval(() => {
      const { running, drill } = backups.status().backups;
      if (running === null && drill?.running !== true) aheadMs += minuteMs;
    }, 1000);
    await eventually(description, async () => condition()).finally(() => clearInterval(timer));
  };
  const isHealthy = (): boolean =>
    alarms.active.length === 0 &&
    backups.status().archive.ranges.at(-1)?.last_index === database.index;
  return {
    server,
    database,
    alarms,
    status: backups.status,
    setStoreFile,
    until,
    pass: (ms: number): void => {
      aheadMs += ms;
    },
    untilHealthy: () => until('all can be restored, and no alarm is active', isHealthy),
    /** Waits for a new alarm that matches `NAME: MESSAGE`. */
    untilRaised: (pattern: RegExp) => {
      raised.length = 0;
      return until(String(pattern), () => raised.some((line) => pattern.test(line)));
    },
    /** Writes a row, and returns the name of its segment. */
    insert: async (): Promise<string> => {
      const index = database.write(['INSERT INTO t VALUES(random())']);
      await eventually('the row is archived', async () => {
        return backups.status().archive.archived_index === index;
      });
      return [...server.objects.keys()].findLast((name) => name.includes('-log-')) ?? '';
    },
  };
};
