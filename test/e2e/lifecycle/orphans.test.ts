// A killed node leaves no child process behind, not even a stuck one.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { hasTitle, processTreeOf } from '#test/e2e/support/process-tree.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';

const endless =
  'WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c';

/** Zombies count as exited, because PID 1 does not reap them in every container. */
const isRunning = (pid: number): boolean => {
  try {
    return !/\) Z [^)]*$/.test(readFileSync(`/proc/${pid}/stat`, 'latin1'));
  } catch {
    return false;
  }
};

let cluster: Cluster;

before(async () => {
  cluster = await Cluster.start(1, ['--no-restart']);
});
after(() => cluster.remove());

// The node replaces its API server, so that is killed first.
for (const killed of ['api', 'node']) {
  test(
    `a stuck reader exits when its ${killed} is killed`,
    requiresThat(process.platform === 'linux', 'needs /proc'),
    async () => {
      await eventually('the node is ready', async () => {
        const response = await cluster.request(0, '/readyz').catch(() => undefined);
        return response?.status === 200;
      });
      const node = cluster.file.nodes[0]?.pid ?? 0;
      const path = `/db/query?db_timeout=100s&timeout=100s&q=${encodeURIComponent(endless)}`;
      const read = cluster.request(0, path, { timeoutMs: 100_000 }).catch(() => undefined);
      await eventually('the read is running', async () =>
        /"state":"reading"/.test((await cluster.request(0, '/queries')).text),
      );
      const victims =
        killed === 'node'
          ? [node]
          : processTreeOf(node).filter((pid) => hasTitle(pid, 'stockade-api-server'));
      const processTree = victims.flatMap(processTreeOf);
      assert.ok(processTree.some((pid) => hasTitle(pid, 'stockade-reader')));
      for (const pid of victims) process.kill(pid, 'SIGKILL');
      await read;
      await eventually('all child processes have exited', () =>
        Promise.resolve(!processTree.some(isRunning)),
      );
    },
  );
}
