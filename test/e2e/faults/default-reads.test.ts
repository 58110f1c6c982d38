// A read at the default level sees every acknowledged write, also at a leader that was replaced.
import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { canIdentifyPeers } from '#test/e2e/support/peer-proxy.ts';
import { hasTitle, processTreeOf, sendSignal } from '#test/e2e/support/process-tree.ts';
import { routeThroughProxy } from '#test/e2e/support/proxied-cluster.ts';
import { Cluster, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';
import { unconfirmedReadErrors } from '#test/harness/retry.ts';
import { prepareUp } from '#test/harness/up.ts';
import { eventually } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';

const partitions = isFullSize ? 50 : 3;
const transfers = isFullSize ? 10 : 2;

const needsProxy = requiresThat(canIdentifyPeers, 'the proxy needs /proc to identify peers');

test('a replaced leader serves no stale default read', needsProxy, async (t) => {
  const place = await prepareUp(3);
  // Long after the others have replaced it, the first node has not noticed that it is alone.
  appendFileSync(
    join(place.directory, 'n1', 'node.yaml'),
    `raft:\n  electionMs: ${steadyElectionMs}\n`,
  );
  const proxy = await routeThroughProxy(place);
  const cluster = await Cluster.resume(place.directory, place.portBase, 3);
  t.after(async () => {
    proxy.heal();
    await cluster.remove();
    await proxy.close();
  });
  await cluster.execute(0, ['CREATE TABLE t AS SELECT 0 AS a']);
  let value = 0;
  const read = (at: number) => cluster.request(at, '/db/query?q=SELECT+a+FROM+t');

  /** Makes a node a leader that has a lease. */
  const lead = async (at: number): Promise<void> => {
    await waitUntilReady(cluster, ...cluster.indexes);
    await cluster.transferTo(at);
    assert.deepEqual(await cluster.query(at, 'SELECT a FROM t'), [[value]]);
  };
  const writeAtSuccessorOf = async (leader: number): Promise<void> => {
    const other = (leader + 1) % 3;
    await eventually(
      'it is replaced',
      async () => ((await cluster.leader(other)) ?? leader) !== leader,
    );
    value += 1;
    const body = JSON.stringify([`UPDATE t SET a = ${value}`]);
    await eventually('the write is acknowledged', async () => {
      const { status, text } = await cluster.request(other, '/db/execute', { body });
      return status === 200 && !text.includes('"error"');
    });
  };
  const assertNotStale = ({ text }: { readonly text: string }): void => {
    if (text.includes('"values"')) assert.ok(text.includes(`"values":[[${value}]]`), text);
    else assert.match(text, unconfirmedReadErrors);
  };

  await t.test(`it is cut off, ${partitions} times`, async () => {
    for (let round = 0; round < partitions; round++) {
      const leader = round % 3;
      await lead(leader);
      const fault = round % 2 === 0 ? 'stall' : 'cut';
      for (const other of cluster.indexes.filter((at) => at !== leader)) {
        proxy[fault](leader, other);
        proxy[fault](other, leader);
      }
      await writeAtSuccessorOf(leader);
      // A short timeout, because a node that knows no leader would wait for one.
      assertNotStale(await cluster.request(leader, '/db/query?timeout=200ms&q=SELECT+a+FROM+t'));
      proxy.heal();
    }
  });

  await t.test('it transfers its leadership while its API servers are paused', async () => {
    for (let round = 0; round < transfers; round++) {
      await lead(0);
      const pids = processTreeOf(cluster.file.nodes[0]?.pid ?? -1).filter((pid) =>
        hasTitle(pid, 'stockade-api-server'),
      );
      assert.notDeepEqual(pids, []);
      for (const pid of pids) sendSignal(pid, 'SIGSTOP');
      const late = (async () => {
        await eventually('another node leads', async () => {
          await cluster.request(1, '/leader?wait', { body: '{"id":"n2"}' });
          return ((await cluster.leader(1)) ?? 0) !== 0;
        });
        await writeAtSuccessorOf(0);
        return { response: read(0) };
      })();
      const { response } = await late.finally(() => {
        for (const pid of pids) sendSignal(pid, 'SIGCONT');
      });
      assertNotStale(await response);
    }
  });
});
