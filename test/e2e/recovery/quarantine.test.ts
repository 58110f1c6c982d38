// A replica whose database was modified externally is quarantined: it votes but serves no reads,
// and is repaired from a snapshot at most once an hour.
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { Cluster, eventually } from '#test/e2e/support/cluster.ts';
import { ended, killPid, startNode } from '#test/e2e/support/run-node.ts';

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

/** Modifies the database of a stopped node. */
const edit = (data: string, sql: string): void => {
  const generation = readFileSync(join(data, 'db', 'CURRENT'), 'utf8').trim();
  const database = new DatabaseSync(join(data, 'db', generation, 'state.sqlite'));
  database.exec(sql);
  database.close();
};

test('CONSISTENCY: an externally modified replica is detected, quarantined and repaired', async (t) => {
  const cluster = await Cluster.startSteady(['--no-restart']);
  t.after(() => cluster.remove());
  await cluster.execute(0, [
    'CREATE TABLE t (id INTEGER PRIMARY KEY, a)',
    'CREATE TABLE other (x)',
    "INSERT INTO t (a) VALUES ('one'), ('two')",
  ]);
  const { at: leader } = await cluster.leading();
  const wrong = (leader + 1) % 3;
  const third = (leader + 2) % 3;
  const name = `n${wrong + 1}`;
  const { pid, config, data } = cluster.file.nodes[wrong] ?? { pid: 0, config: '', data: '' };
  let running: ChildProcess | undefined;

  const report = async (at: number, method: 'GET' | 'POST'): Promise<Report> => {
    const response = await cluster.request(at, '/consistency?timeout=25s', { method });
    assert.equal(response.status, 200, response.text);
    return response.json as Report;
  };
  /** Repeats the content check until every node has reported. */
  const checked = (at: number): Promise<NonNullable<Report['content']>> =>
    eventually('the content check covers all nodes', async () => {
      const { content } = await report(at, 'POST');
      return content?.nodes.every(({ agrees }) => agrees !== null) === true && content;
    });
  const read = () => cluster.request(wrong, '/db/query?level=none&q=SELECT%20a%20FROM%20t');
  const isReady = async (): Promise<boolean> =>
    (await cluster.request(wrong, '/readyz').catch(() => undefined))?.status === 200;
  const ready = () => eventually('the node is ready', isReady);
  const alarms = async (): Promise<readonly string[]> => {
    const status = (await cluster.request(wrong, '/status')).json as {
      readonly alarms: readonly { readonly name: string }[];
    };
    return status.alarms.map((alarm) => alarm.name);
  };
  const restart = async (sql: string): Promise<void> => {
    if (running === undefined) await killPid(pid, 'SIGTERM');
    else await ended(running, 'SIGTERM');
    if (sql !== '') edit(data, sql);
    running = startNode(t, config);
  };

  await t.test('every node reports the same digest and index for identical replicas', async () => {
    const content = await checked(third);
    assert.equal(content.result, 'agree');
    assert.equal(content.nodes.length, 3);
    assert.equal(new Set(content.nodes.map(({ digest }) => digest)).size, 1);
    assert.ok(content.nodes.every(({ agrees }) => agrees === true));
    const again = await eventually('all chains are compared', async () => {
      const now = await report(wrong, 'GET');
      return now.outcomes.nodes.every(({ agrees }) => agrees === true) ? now : undefined;
    });
    assert.equal(again.outcomes.result, 'agree');
    assert.deepEqual(again.content, content);
  });

  await t.test(
    'diverged data: a content check names the node and table, and a snapshot repairs it',
    async () => {
      await restart("UPDATE t SET a = 'edited' WHERE id = 2");
      await ready();
      // The replica serves the modified data until a check runs.
      assert.match((await read()).text, /edited/);
      const content = await checked(leader);
      assert.equal(content.result, 'followers_differ');
      const node = content.nodes.find(({ id }) => id === name);
      assert.equal(node?.agrees, false);
      assert.deepEqual(node?.differing_tables, ['t']);
      await cluster.execute(leader, ["INSERT INTO t (a) VALUES ('three')"]);
      // Reads are refused until the snapshot is installed, which may be too brief to observe.
      await eventually('the replica matches the leader', async () =>
        /\["one"\],\["two"\],\["three"\]/.test((await read()).text),
      );
      await ready();
      const healed = await checked(leader);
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
        const { outcomes } = await report(leader, 'GET');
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
    if (running !== undefined) await ended(running, 'SIGTERM');
    const path = join(data, 'consistency.json');
    const remembered = JSON.parse(readFileSync(path, 'utf8')) as { repairedMs: number };
    remembered.repairedMs -= 3_600_000;
    writeFileSync(path, JSON.stringify(remembered));
    running = startNode(t, config);
    await ready();
    await eventually('no alarm is active', async () => (await alarms()).length === 0);
    await cluster.execute(wrong, ["INSERT INTO t (a) VALUES ('four')"]);
    assert.equal((await checked(wrong)).result, 'agree');
    const { outcomes } = await eventually('the chains are compared', async () => {
      const now = await report(third, 'GET');
      return now.outcomes.nodes.every(({ agrees }) => agrees === true) ? now : undefined;
    });
    assert.equal(outcomes.result, 'agree');
  });
});
