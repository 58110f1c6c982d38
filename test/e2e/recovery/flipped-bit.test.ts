// One flipped bit in a database file must not outvote, overwrite or outlive the correct data.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, describe, type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import { systemFiles } from '#base/io/file-system.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { flipBit } from '#test/db/flip-bit.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { type Status, untilArchived } from '#test/e2e/backup/stores.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import {
  previousRelease,
  programOfCommit,
  releaseWithoutWitnesses,
} from '#test/e2e/support/old-release.ts';
import { compactLog } from '#test/e2e/support/writes.ts';
import { Cluster, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { prepareEmptyCluster, runFirst, runVoter, startAdmit } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

process.umask(0o077);

interface Content {
  readonly index: number;
  readonly result: string;
  readonly nodes: readonly { readonly digest: string }[];
}

const all = [0, 1, 2] as const;
// The result of a check depends on whether the damaged node leads.
const steady = `raft:\n  electionMs: ${steadyElectionMs}\n`;

/** Three nodes, of which the first leads. */
const openCluster = async (t: Pick<TestContext, 'after'>, settings: string, program?: string) => {
  const cluster = await Cluster.withoutNodes(3, settings);
  t.after(() => cluster.remove());
  const databaseOf = (at: number) =>
    currentDatabaseFiles(cluster.node(at).data, systemFiles).database;
  const start = async (at: number, version = program): Promise<void> => {
    await cluster.node(at).restart(version);
    await waitUntilReady(cluster, at);
  };
  /** Also lifts the hourly limit of repairs. */
  const stop = async (at: number): Promise<void> => {
    cluster.disconnect();
    await cluster.node(at).stop();
    const path = join(cluster.node(at).data, 'consistency.json');
    if (!existsSync(path)) return;
    const state = JSON.parse(readFileSync(path, 'utf8')) as object;
    writeFileSync(path, JSON.stringify({ ...state, repairedMs: 0 }));
  };
  const statusOf = async (at: number) => (await cluster.request(at, '/status')).json as Status;
  /** Waits for a check after `index` in which all nodes took part. With POST, starts them too. */
  const checked = (method: 'GET' | 'POST', index = 0): Promise<Content> =>
    eventually('all nodes are compared', async () => {
      const { json } = await cluster.request(0, '/consistency?timeout=60s', { method });
      const { content } = json as { content?: Content | null };
      return content?.nodes.every(({ digest }) => digest !== '') === true && content.index > index
        ? content
        : undefined;
    });
  await Promise.all(all.map((at) => start(at)));
  await cluster.node(0).makeLeader();
  return {
    cluster,
    databaseOf,
    start,
    stop,
    statusOf,
    checked,
    alarms: async () =>
      (await Promise.all(all.map(statusOf))).flatMap(({ alarms }) => alarms.map((a) => a.name)),
    /** Creates the table `name`, and flips a bit of its row on one node. */
    damage: async (at: number, name: string, part: 'table' | 'index'): Promise<void> => {
      await cluster.execute(0, [
        `CREATE TABLE ${name} (key, value)`,
        `CREATE INDEX ${name}_index ON ${name} (key)`,
        `INSERT INTO ${name} VALUES ('the key', 'the value')`,
      ]);
      await cluster.queryReplica(at, 'SELECT 1');
      await stop(at);
      if (part === 'table') flipBit(databaseOf(at), name, 'the value');
      else flipBit(databaseOf(at), `${name}_index`, 'the key');
      await start(at);
      await cluster.node(0).makeLeader();
    },
    /** From the first node to the third. */
    sendSnapshot: async (): Promise<void> => {
      const before = databaseOf(2);
      await stop(2);
      await cluster.execute(0, ['CREATE TABLE IF NOT EXISTS missed (a)', 'DELETE FROM missed']);
      await compactLog(cluster, 0);
      await start(2);
      await eventually('the snapshot is installed', async () => databaseOf(2) !== before);
    },
  };
};

/** Reads the row through the index, and its value from the table. */
const lookup = (name: string): string => `SELECT value FROM ${name} WHERE key = 'the key'`;

describe('CONSISTENCY: a flipped bit', () => {
  const cleanUps: (() => unknown)[] = [];
  const scope = { after: (cleanUp: () => unknown) => void cleanUps.unshift(cleanUp) };
  after(async () => {
    for (const cleanUp of cleanUps) await cleanUp();
  });
  const open = async () => {
    const directory = temporaryDirectory(scope);
    const [path, storeFile] = [join(directory, 'store'), join(directory, 'store.json')];
    mkdirSync(path);
    writeFileSync(storeFile, JSON.stringify({ type: 'directory', path }));
    // A write is soon followed by a backup, and an idle cluster takes none.
    const backups = `backup:\n  auto:\n    store: ${storeFile}\n    interval: 3s\n    drillInterval: "off"\n`;
    return { ...(await openCluster(scope, steady + backups)), storeFile };
  };
  let shared: ReturnType<typeof open> | undefined;

  const run = async (t: TestContext, part: 'table' | 'index', victim: 0 | 1, sequel: string) => {
    shared ??= open();
    const nodes = await shared;
    const { cluster, databaseOf, statusOf, checked, storeFile } = nodes;
    const name = `${part}_${victim}_${sequel}`;
    const restore = async () => {
      const path = join(temporaryDirectory(t), 'restored.sqlite');
      const { code, stderr } = await stockade(['restore', '--store', storeFile, '--output', path]);
      const database = code === 0 ? new Database(path) : undefined;
      const value = database?.prepare(lookup(name)).pluck().get();
      database?.close();
      return { path, isRight: value === 'the value', stderr };
    };

    await cluster.node(0).makeLeader();
    await nodes.damage(victim, name, part);
    const wrong = victim === 0 && sequel === 'snapshot' ? [0, 2] : [victim];
    const index = (await statusOf(0)).store.raft.applied_index;
    if (sequel === 'snapshot') await nodes.sendSnapshot();
    if (sequel === 'backup') {
      await cluster.execute(0, [`CREATE TABLE ${name}_later (a)`]);
      await eventually('the leader has stored a backup', async () => {
        const { backups } = (await cluster.request(0, '/status')).json as {
          backups: { last_stored: { index: number } | null };
        };
        return (backups.last_stored?.index ?? 0) > index;
      });
    }
    const damagedBackup = sequel === 'backup' && victim === 0 ? await restore() : undefined;
    assert.notEqual(damagedBackup?.isRight, true);
    const right = all.filter((at) => !wrong.includes(at));
    const rightFiles = right.map(databaseOf);

    // A snapshot is followed by a check without a request.
    const { result } = await checked(sequel === 'snapshot' ? 'GET' : 'POST', index);
    if (sequel !== 'snapshot' || (part === 'index' && victim === 1)) {
      // An automatic check may already have found the repaired nodes equal.
      assert.match(result, victim === 0 ? /leader_differs/ : /followers_differ|agree/);
    } else if (part === 'index') {
      assert.equal(result, 'index_damaged');
      assert.deepEqual(await nodes.alarms(), ['content_differs']);
      await cluster.execute(0, [`REINDEX ${name}`]);
      await checked('POST');
    } else {
      assert.equal(result, 'no_majority');
      assert.deepEqual(await nodes.alarms(), ['content_differs']);
      if (victim === 0) {
        // The correct node learns of the snapshot from the others, although all have restarted.
        await Promise.all(all.map(nodes.stop));
        await Promise.all(all.map((at) => nodes.start(at)));
        await cluster.node(1).makeLeader();
        assert.equal((await checked('POST')).result, 'no_majority');
      }
      // The steps of the guide.
      for (const at of wrong) {
        await nodes.stop(at);
        writeFileSync(join(dirname(databaseOf(at)), 'quarantine.json'), '');
        await nodes.start(at);
      }
    }

    await eventually('every node is right, and no alarm is left', async () => {
      const path = `/db/query?level=none&q=${encodeURIComponent(lookup(name))}`;
      const responses = await Promise.all(all.map((at) => cluster.request(at, path)));
      const alarms = await nodes.alarms();
      for (const alarm of alarms) assert.match(alarm, /^(?:content_differs|quarantined)$/);
      return responses.every(({ text }) => text.includes('the value')) && alarms.length === 0;
    });
    assert.equal((await checked('GET')).result, 'agree');
    assert.deepEqual(right.map(databaseOf), rightFiles, 'no correct replica was overwritten');
    await untilArchived(async () => statusOf((await cluster.waitForLeader()).at));
    await eventually('the newest restore is right', async () => (await restore()).isRight);

    if (part !== 'index' || damagedBackup === undefined) return;
    const data = join(cluster.directory, 'n1');
    const loaded = await stockade(['restore', damagedBackup.path, '--force', '--data', data]);
    assert.equal(loaded.code, 0, loaded.stderr);
    assert.match(loaded.stderr, new RegExp(`\\(${name}\\).*The table may be the damaged side`));
    assert.deepEqual(await cluster.query(0, lookup(name)), [['the value']]);
  };

  for (const part of ['index', 'table'] as const) {
    for (const victim of [0, 1] as const) {
      for (const sequel of ['nothing', 'snapshot', 'backup']) {
        const place = `in the ${part} of ${victim === 0 ? 'the leader' : 'a follower'}`;
        test(`${place}, followed by ${sequel}`, (t) => run(t, part, victim, sequel));
      }
    }
  }
});

test(
  'a snapshot between nodes of the previous release is no second witness, during and after an upgrade',
  requiresCommit(previousRelease),
  async (t) => {
    const nodes = await openCluster(t, steady, programOfCommit(previousRelease));
    await nodes.damage(0, 'old', 'table');
    await nodes.sendSnapshot();
    const rightFile = nodes.databaseOf(1);
    for (const at of [1, 0, 2]) {
      await nodes.cluster.node(at).restart();
      await waitUntilReady(nodes.cluster, at);
      await nodes.cluster.node(1).makeLeader();
      assert.equal((await nodes.checked(at === 2 ? 'GET' : 'POST')).result, 'no_majority');
    }
    assert.equal(nodes.databaseOf(1), rightFile);
  },
);

test(
  'nor is a snapshot in a data directory of 1.4, which did not record its sender',
  requiresCommit(releaseWithoutWitnesses),
  async (t) => {
    const nodes = await openCluster(t, steady, programOfCommit(releaseWithoutWitnesses));
    await nodes.damage(0, 'old', 'table');
    await nodes.sendSnapshot();
    const rightFile = nodes.databaseOf(1);
    await Promise.all(all.map(nodes.stop));
    await Promise.all(all.map((at) => nodes.cluster.node(at).restart()));
    await waitUntilReady(nodes.cluster, 0);
    assert.equal((await nodes.checked('GET')).result, 'no_majority');
    assert.equal(nodes.databaseOf(1), rightFile);
  },
);

test('growing from one node and replacing a node are checked without an alarm', async (t) => {
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  const settings = ['--raft.electionMs', String(steadyElectionMs)];
  const first = await runFirst(cluster, ...settings);
  const runs = [first];
  const add = async (at: number, name: string): Promise<void> => {
    const index = (await cluster.status(0)).store.raft.commit_index;
    await eventually('the log is compacted', async () => {
      await cluster.tryExecute(0, ['CREATE TABLE IF NOT EXISTS t (a)', 'INSERT INTO t VALUES (1)']);
      await cluster.request(0, '/snapshot?trailing_logs=1', { body: '' });
      const { text } = await cluster.request(0, '/status');
      return Number(/"last_snapshot_index": ?"?(\d+)/.exec(text)?.[1]) >= index;
    });
    const { tokens } = await startAdmit(cluster, 0, [name]);
    runs.push(await runVoter(cluster, at, tokens[0] ?? assert.fail(), ...settings));
    const content = await eventually('the voters are compared', async () => {
      const { text } = await cluster.request(0, '/consistency');
      const { content } = JSON.parse(text) as { content: Content | null };
      return content !== null && content.index > index && content;
    });
    assert.equal(content.result, 'agree');
  };
  await add(1, 'n2');
  await add(2, 'n3');
  await runs[2]?.stop();
  assert.equal((await stockade(['remove', 'n3', '--data', cluster.node(0).directory])).code, 0);
  await add(3, 'n4');
  const loggedChecks = (): number => first.stderr.match(/content check finished/g)?.length ?? 0;
  await eventually('the last check is logged', async () => loggedChecks() >= 3);
  assert.equal(loggedChecks(), 3);
  for (const { stderr } of runs) assert.doesNotMatch(stderr, /"alarm":/);
});
