// Checks linearizability when the leader is paused with SIGSTOP while clients use every node.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { Cluster } from '#test/e2e/support/cluster.ts';
import { RecordedLoad } from '#test/e2e/support/recorded-load.ts';
import { treeOf } from '../../../tools/bench/process-tree.ts';

/** The length of the pause: many election timeouts. */
const pauseMs = 5000;

/** A child process may exit and be replaced in the meantime. */
const sendSignal = (pid: number, signal: NodeJS.Signals): void => {
  try {
    process.kill(pid, signal);
  } catch {}
};

/** Pauses these processes and resumes them afterwards, even on failure. */
const whileStopped = async (pids: readonly number[], action: () => Promise<void>) => {
  for (const pid of pids) sendSignal(pid, 'SIGSTOP');
  try {
    await action();
  } finally {
    for (const pid of pids) sendSignal(pid, 'SIGCONT');
  }
};

test('the history stays linearizable when the leader pauses for five seconds under load', async (t) => {
  const cluster = await Cluster.start(3);
  t.after(() => cluster.remove());
  const load = await RecordedLoad.start(cluster, 6);
  t.after(() => load.stop());
  // First pause only the node process, so that its API server accepts requests; then all.
  for (const pauseChildren of [false, true]) {
    await load.waitForProgress('all nodes run', 20);
    const { at, term } = await cluster.waitForLeader();
    const { pid } = cluster.file.nodes[at] ?? { pid: 0 };
    assert.notEqual(pid, 0);
    await whileStopped(pauseChildren ? treeOf([pid]) : [pid], async () => {
      const pauseElapsed = pause(pauseChildren ? 0 : pauseMs);
      await cluster.waitForLeader((at + 1) % 3, term);
      await load.waitForProgress('the leader is paused', 20);
      await pauseElapsed;
    });
    // Wait until the old leader learns of the change.
    await cluster.waitForLeader(at, term);
  }
  await load.waitForProgress('all nodes run', 20);
  await load.verify();
  t.diagnostic(JSON.stringify(load.counts));
});
