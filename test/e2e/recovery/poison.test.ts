// A committed write that never finishes. Consensus continues, an alarm is raised, and the suggested
// command repairs the cluster.
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { test } from 'node:test';
import { documentedArgs } from '#test/e2e/support/documented-commands.ts';
import { endlessStatement, poisonLogs } from '#test/e2e/support/poison-log.ts';
import { hasTitle } from '#test/e2e/support/process-tree.ts';
import { killAndWait, startNode } from '#test/e2e/support/run-node.ts';
import { writerPid } from '#test/e2e/support/writes.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { retryDuringElection } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';

interface Status {
  readonly alarms: readonly { readonly name: string; readonly message: string }[];
  readonly store: {
    readonly leader: { readonly node_id: string };
    readonly raft: {
      readonly term: number;
      readonly commit_index: number;
      readonly applied_index: number;
    };
  };
}

test('PILL-01 an endless committed write raises an alarm, does not stop elections, and can be neutralized', async (t) => {
  const cluster = await Cluster.start(3);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t (a)', "INSERT INTO t VALUES ('before')"]);
  const { nodes } = cluster.file;
  await cluster.stop();
  const index = await poisonLogs(
    nodes.map(({ data }) => data),
    `CREATE TABLE kept (b); INSERT INTO kept VALUES (random()); ${endlessStatement}; DROP TABLE kept`,
  );

  const running: (ChildProcess | undefined)[] = [undefined, undefined, undefined];
  const start = (at: number): void => {
    running[at] = startNode(t, nodes[at]?.config ?? '');
  };
  const stop = async (at: number, signal: NodeJS.Signals): Promise<void> => {
    const child = running[at];
    if (child !== undefined) await killAndWait(child, signal);
  };
  const status = async (at: number): Promise<Status | undefined> =>
    (await cluster.request(at, '/status', { timeoutMs: 5000 }).catch(() => undefined))?.json as
      | Status
      | undefined;
  const waitForLeader = (at: number, excluded: number) =>
    eventually(`node ${at} has a leader`, async () => {
      const leader = Number((await status(at))?.store.leader.node_id.slice(1) ?? '0') - 1;
      return leader >= 0 && leader !== excluded ? { leader } : undefined;
    });
  // On a stalled machine, earlier entries may raise the alarm too.
  const expectedMessage = `entry ${index} is committed and is not applied`;
  const waitForAlarm = (at: number) =>
    eventually(`node ${at} raises the alarm and names the entry`, async () =>
      (await status(at))?.alarms.some(
        ({ name, message }) => name === 'apply_stalled' && message.startsWith(expectedMessage),
      ),
    );

  /** The endless statement takes a whole core. Paused, it still never finishes. */
  const pauseStuckWriter = async (at: number): Promise<void> => {
    if ((await status(at))?.store.raft.applied_index !== index - 1) return;
    const pid = await writerPid(cluster, at);
    process.kill(pid, 'SIGSTOP');
    t.after(() => hasTitle(pid, 'stockade-writer') && process.kill(pid, 'SIGCONT'));
  };
  let survivor = 0;

  await t.test('every node raises the alarm, names the entry, and is not ready', async () => {
    const alarmMs = async (at: number): Promise<string> => {
      start(at);
      await eventually(`node ${at} has committed the entry`, async () => {
        return ((await status(at))?.store.raft.commit_index ?? 0) >= index;
      });
      const since = performance.now();
      await waitForAlarm(at);
      const tookMs = performance.now() - since;
      // /status asks the node, while /readyz uses the state that the node last published.
      await eventually(`node ${at} is not ready`, async () => {
        return (await cluster.request(at, '/readyz')).status === 503;
      });
      return tookMs.toFixed(0);
    };
    const times = await Promise.all([0, 1, 2].map(alarmMs));
    t.diagnostic(`from the commit to the alarm: ${times.join(', ')} ms`);
    const metrics = await cluster.request(0, '/metrics');
    assert.match(metrics.text, /stockade_alarm\{alarm="apply_stalled"\} 1/);
  });

  await t.test(
    'the cluster refuses writes, but elects a new leader when the old one dies',
    async () => {
      const { leader } = await waitForLeader(0, -1);
      survivor = (leader + 1) % 3;
      for (const at of [survivor, (leader + 2) % 3]) await pauseStuckWriter(at);
      const body = JSON.stringify(["INSERT INTO t VALUES ('while')"]);
      const response = await retryDuringElection(() =>
        cluster.request(leader, '/db/execute', { body }),
      );
      assert.equal(response.status, 503, response.text);
      assert.match(response.text, /"code":"not_ready".*"applied":"no"/);
      const before = (await status(survivor))?.store.raft;
      await stop(leader, 'SIGKILL');
      await waitForLeader(survivor, leader);
      // Committing the new leader's entry shows that both nodes still vote and log.
      await eventually('the new leader commits an entry', async () => {
        const raft = (await status(survivor))?.store.raft;
        return (raft?.commit_index ?? 0) > (before?.commit_index ?? 0);
      });
      await eventually('all earlier entries are applied', async () => {
        const raft = (await status(survivor))?.store.raft;
        return raft?.applied_index === index - 1;
      });
    },
  );

  const [first, second] = nodes.map(({ data }) => data);
  const directories = [first ?? '', second ?? ''];
  /** The command that `recover` suggests for directories on separate machines. */
  let suggestedArgs: readonly string[] = [];

  await t.test('recover refuses unsafe requests, and a dry run changes nothing', async () => {
    const busy = await stockade([
      'recover',
      nodes[survivor]?.data ?? '',
      '--neutralize',
      String(index),
    ]);
    assert.equal(busy.code, 5, busy.stderr);
    await Promise.all([0, 1, 2].map((at) => stop(at, 'SIGINT')));
    // The killed node's writer is stuck, and exits because its parent is gone.
    await eventually('the directories are unlocked', async () => {
      const list = await stockade(['recover', ...nodes.map(({ data }) => data)]);
      return list.code === 0;
    });
    const wrong = await stockade(['recover', ...directories, '--neutralize', String(index + 999)]);
    assert.equal(wrong.code, 5);
    assert.match(wrong.stderr, /is not in the log/);
    const minority = await stockade([
      'recover',
      first ?? '',
      '--neutralize',
      String(index),
      '--apply',
    ]);
    assert.equal(minority.code, 5, minority.stdout);
    assert.match(minority.stdout, /less than a majority[\s\S]*--expect [0-9a-f]{64} --apply/);
    const [, line = ''] = /stockade (recover DIR .*)/.exec(minority.stdout) ?? [];
    suggestedArgs = line.split(' ').with(1, first ?? '');
    const dryRun = await stockade(
      documentedArgs('look-at-entry', {
        FIRST: first ?? '',
        SECOND: second ?? '',
        INDEX: String(index),
      }),
    );
    assert.equal(dryRun.code, 0, dryRun.stderr);
    assert.match(dryRun.stdout, /add --apply/);
    const wrongHash = await stockade(
      suggestedArgs.with(suggestedArgs.indexOf('--expect') + 1, '0'.repeat(64)),
    );
    assert.equal(wrongHash.code, 5, wrongHash.stdout);
    assert.match(wrongHash.stderr, /hash of the local entry is not/);
  });

  await t.test(
    'after neutralizing on a majority all nodes recover, the third from a snapshot',
    async () => {
      // Repair one as if on a separate machine, and the other with all directories available.
      const singleRepair = await stockade(suggestedArgs);
      assert.equal(singleRepair.code, 0, singleRepair.stderr + singleRepair.stdout);
      assert.match(singleRepair.stdout, /is neutral in/);
      const args = documentedArgs('neutralize', {
        FIRST: first ?? '',
        SECOND: second ?? '',
        INDEX: String(index),
      });
      const repair = await stockade(args);
      assert.equal(repair.code, 0, repair.stderr + repair.stdout);
      assert.match(repair.stdout, /is neutral in/);
      const repeated = await stockade(args);
      assert.match(repeated.stdout, /is neutral already/, repeated.stderr);
      for (const at of [0, 1, 2]) start(at);
      for (const at of [0, 1, 2]) {
        await eventually(`node ${at} is ready`, async () => {
          const response = await cluster.request(at, '/readyz').catch(() => undefined);
          return response?.status === 200;
        });
      }
      await cluster.execute(2, ["INSERT INTO t VALUES ('after')"]);
      const rows = await cluster.query(0, 'SELECT a FROM t', 'linearizable');
      assert.deepEqual(rows, [['before'], ['after']]);
      const tableQuery = "SELECT name FROM sqlite_schema WHERE name = 'kept'";
      assert.deepEqual(await cluster.query(2, tableQuery, 'linearizable'), []);
      const { leader } = await waitForLeader(0, -1);
      const report = await eventually('all replicas match', async () => {
        const response = await cluster.request(leader, '/consistency?timeout=10s', {
          method: 'POST',
        });
        const { content } = response.json as {
          readonly content: null | {
            readonly result: string;
            readonly nodes: readonly { readonly agrees: boolean | null }[];
          };
        };
        return content?.nodes.every(({ agrees }) => agrees === true) ? content : undefined;
      });
      assert.equal(report.result, 'agree');
    },
  );
});
