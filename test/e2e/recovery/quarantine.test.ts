// All replicas report the same outcome chain and content hash at the same index. One whose database
// was modified externally is quarantined: it votes but serves no reads, and is repaired from a
// snapshot at most once an hour.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { systemClock } from '#base/io/clock.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import type { ContentHash } from '#db/reader/reply-schemas.ts';
import { openReader } from '#db/reader/sqlite-reader.ts';
import { killAndWait, killPid, startNode } from '#test/e2e/support/run-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { RunningCommand } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

interface Report {
  readonly leader: string;
  readonly outcomes: {
    readonly result: string;
    readonly nodes: readonly {
      readonly id: string;
      readonly agrees: boolean | null;
      readonly quarantined: boolean;
    }[];
  };
  readonly content: {
    readonly index: number;
    readonly result: string;
    readonly nodes: readonly {
      readonly id: string;
      readonly digest: string;
      readonly agrees: boolean | null;
      readonly differing_tables: readonly string[];
    }[];
  } | null;
}

interface Outcomes {
  readonly index: number;
  readonly chain: string;
}

const outcomesOf = async (cluster: Cluster, at: number): Promise<Outcomes> => {
  const response = await cluster.request(at, '/status');
  const status = response.json as { readonly store: { readonly outcome_chain: Outcomes } };
  return status.store.outcome_chain;
};

const contentHashOf = (directory: string): ContentHash => {
  const effects = { files: systemFiles, random: cryptoRandom, clock: systemClock };
  const reader = openReader({ dataDirectory: directory, ...effects });
  try {
    return reader.contentHash();
  } finally {
    reader.close();
  }
};

/** Modifies the database of a stopped node. */
const editDatabase = (data: string, sql: string): void => {
  const generation = readFileSync(join(data, 'db', 'CURRENT'), 'utf8').trim();
  const database = new DatabaseSync(join(data, 'db', generation, 'state.sqlite'));
  database.exec(sql);
  database.close();
};

test('CONSISTENCY: an externally modified replica is detected, quarantined and repaired', async (t) => {
  // The result of a check depends on whether the modified node leads.
  const cluster = await Cluster.startSteady(['--no-restart']);
  t.after(() => cluster.remove());
  await cluster.execute(0, [
    'CREATE TABLE t (id INTEGER PRIMARY KEY, a)',
    'CREATE TABLE other (x)',
    "INSERT INTO t (a) VALUES ('one'), ('two')",
  ]);
  const { at: leader } = await cluster.waitForLeader();
  const diverged = (leader + 1) % 3;
  const third = (leader + 2) % 3;
  const name = `n${diverged + 1}`;
  const { pid, config, data } = cluster.file.nodes[diverged] ?? { pid: 0, config: '', data: '' };
  let stop = (): Promise<void> => killPid(pid, 'SIGINT');

  const fetchReport = async (at: number, method: 'GET' | 'POST'): Promise<Report> => {
    const response = await cluster.request(at, '/consistency?timeout=25s', { method });
    assert.equal(response.status, 200, response.text);
    return response.json as Report;
  };
  /** Repeats the content check until every node has reported. */
  const runContentCheck = (at: number): Promise<NonNullable<Report['content']>> =>
    eventually('the content check covers all nodes', async () => {
      const { content } = await fetchReport(at, 'POST');
      return content?.nodes.every(({ agrees }) => agrees !== null) === true && content;
    });
  const read = () => cluster.request(diverged, '/db/query?level=none&q=SELECT%20a%20FROM%20t');
  const isReady = async (): Promise<boolean> =>
    (await cluster.request(diverged, '/readyz').catch(() => undefined))?.status === 200;
  const waitUntilReady = () => eventually('the node is ready', isReady);
  const alarms = async (): Promise<readonly string[]> => {
    const status = (await cluster.request(diverged, '/status')).json as {
      readonly alarms: readonly { readonly name: string }[];
    };
    return status.alarms.map((alarm) => alarm.name);
  };
  const start = (): void => {
    const child = startNode(t, config);
    stop = () => killAndWait(child, 'SIGINT');
  };
  const restart = async (sql: string): Promise<void> => {
    await stop();
    if (sql !== '') editDatabase(data, sql);
    start();
  };

  await t.test('every node reports the same digest and index for identical replicas', async () => {
    const content = await runContentCheck(third);
    assert.equal(content.result, 'agree');
    assert.equal(content.nodes.length, 3);
    assert.equal(new Set(content.nodes.map(({ digest }) => digest)).size, 1);
    assert.ok(content.nodes.every(({ agrees }) => agrees === true));
    const laterReport = await eventually('all chains are compared', async () => {
      const current = await fetchReport(diverged, 'GET');
      return current.outcomes.nodes.every(({ agrees }) => agrees === true) ? current : undefined;
    });
    assert.equal(laterReport.outcomes.result, 'agree');
    assert.deepEqual(laterReport.content, content);
  });

  await t.test(
    'three nodes report equal hashes, and a differently configured node does not start',
    async () => {
      await cluster.execute(0, ['CREATE TABLE drawn (id INTEGER PRIMARY KEY, a, b)']);
      for (let at = 0; at < 30; at++) {
        await cluster.execute(at % 3, [
          ['INSERT INTO drawn (a, b) VALUES (random(), ?)', at],
          "UPDATE drawn SET a = datetime('now') WHERE id % 7 = 0",
        ]);
      }
      const outcomes = await eventually('all nodes reach the same index', async () => {
        const found = await Promise.all([0, 1, 2].map((at) => outcomesOf(cluster, at)));
        return new Set(found.map(({ index }) => index)).size === 1 ? found : undefined;
      });
      assert.match(outcomes[0]?.chain ?? '', /^[0-9a-f]{64}$/);
      assert.deepEqual(outcomes[1], outcomes[0]);
      assert.deepEqual(outcomes[2], outcomes[0]);
      for (const at of [0, 1, 2]) {
        const { store } = (await cluster.request(at, '/status')).json as {
          readonly store: { readonly engine: string; readonly other_engines: object };
        };
        assert.match(store.engine, /^sqlite=.* arch=.* floats=/);
        assert.deepEqual(store.other_engines, {});
      }
      const { nodes } = cluster.file;
      // An election adds an entry, which the nodes apply at different times.
      const contents = await eventually('all databases reach the same index', () => {
        const found = nodes.map(({ data }) => contentHashOf(data));
        const isSameIndex = new Set(found.map(({ appliedIndex }) => appliedIndex)).size === 1;
        return Promise.resolve(isSameIndex && found);
      });
      assert.equal(contents[0]?.rows, 32);
      assert.deepEqual(contents[1], contents[0]);
      assert.deepEqual(contents[2], contents[0]);

      await stop();
      const refused = new RunningCommand(['run', '--config', config, '--db.foreignKeys', 'false']);
      stop = async () => void (await refused.stop());
      t.after(stop);
      assert.ok(((await refused.waitForExit()) ?? 0) > 0, refused.stderr);
      assert.match(refused.stderr, /Set db\.foreignKeys to true/);
    },
  );

  await t.test(
    'diverged data: a content check names the node and table, and a snapshot repairs it',
    async () => {
      await restart("UPDATE t SET a = 'edited' WHERE id = 2");
      await waitUntilReady();
      // The replica serves the modified data until a check runs.
      assert.match((await read()).text, /edited/);
      const content = await runContentCheck(leader);
      assert.equal(content.result, 'followers_differ');
      const node = content.nodes.find(({ id }) => id === name);
      assert.equal(node?.agrees, false);
      assert.deepEqual(node?.differing_tables, ['t']);
      await cluster.execute(leader, ["INSERT INTO t (a) VALUES ('three')"]);
      // Reads are refused until the snapshot is installed, which may be too brief to observe.
      await eventually('the replica matches the leader', async () =>
        /\["one"\],\["two"\],\["three"\]/.test((await read()).text),
      );
      await waitUntilReady();
      const healed = await runContentCheck(leader);
      assert.equal(healed.result, 'agree', JSON.stringify(healed));
    },
  );

  await t.test(
    'diverged history: heartbeats detect it, and a second snapshot waits for an hour',
    async () => {
      await restart('UPDATE _stockade_meta SET chain = zeroblob(32)');
      await eventually('the replica is quarantined', async () =>
        (await alarms().catch((): readonly string[] => [])).includes('quarantined'),
      );
      const refusal = await read();
      assert.equal(refusal.status, 503);
      assert.match(refusal.text, /replica_differs/);
      await eventually('the leader reports the quarantine', async () => {
        const { outcomes } = await fetchReport(leader, 'GET');
        return outcomes.nodes.find(({ id }) => id === name)?.quarantined;
      });
      // It still votes: with the third node paused, the quorum depends on it.
      const paused = cluster.file.nodes[third]?.pid ?? 0;
      process.kill(paused, 'SIGSTOP');
      try {
        await cluster.execute(leader, ["INSERT INTO t (a) VALUES ('by two')"]);
      } finally {
        process.kill(paused, 'SIGCONT');
      }
      // A restart does not lift the quarantine.
      await restart('');
      await eventually('the replica is still quarantined', async () =>
        (await alarms().catch((): readonly string[] => [])).includes('quarantined'),
      );
      assert.equal((await read()).status, 503);
    },
  );

  await t.test('an hour later it receives a snapshot, and all replicas match', async () => {
    await stop();
    const path = join(data, 'consistency.json');
    const savedState = JSON.parse(readFileSync(path, 'utf8')) as { repairedMs: number };
    savedState.repairedMs -= 3_600_000;
    writeFileSync(path, JSON.stringify(savedState));
    start();
    await waitUntilReady();
    await eventually('no alarm is active', async () => (await alarms()).length === 0);
    await cluster.execute(diverged, ["INSERT INTO t (a) VALUES ('four')"]);
    assert.equal((await runContentCheck(diverged)).result, 'agree');
    const { outcomes } = await eventually('the chains are compared', async () => {
      const current = await fetchReport(third, 'GET');
      return current.outcomes.nodes.every(({ agrees }) => agrees === true) ? current : undefined;
    });
    assert.equal(outcomes.result, 'agree');
  });
});
