// Injects slow, failing and read-only disks with strace, and starts a node on a read-only mount.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import { killAndWait, killPid, startNode } from '#test/e2e/support/run-node.ts';
import { writerPid } from '#test/e2e/support/writes.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { RunningCommand } from '#test/harness/command.ts';
import { retryDuringElection } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';
import { mountSmallDisk } from '#test/support/small-disk.ts';

const straceProgram = '/usr/bin/strace';

/** Injects `fault` into the system calls `calls`. Returns undefined if tracing is not permitted. */
const inject = async (
  pid: number,
  calls: string,
  fault: string,
  onlyPath?: string,
): Promise<ChildProcess | undefined> => {
  const args = ['-f', '-e', `trace=${calls}`, '-e', `inject=${calls}:${fault}`, '-p', `${pid}`];
  if (onlyPath !== undefined) args.push('-P', onlyPath);
  const strace = spawn(straceProgram, args, { stdio: ['ignore', 'ignore', 'pipe'] });
  let output = '';
  strace.stderr.on('data', (chunk: Buffer) => {
    output += chunk.toString();
  });
  const isAttached = (): boolean => output.includes(`Process ${pid} attached`);
  await eventually('strace attaches or is denied permission', () =>
    Promise.resolve(isAttached() || strace.exitCode !== null),
  );
  return isAttached() ? strace : undefined;
};

const mayTrace = async (): Promise<boolean> => {
  if (spawnSync(straceProgram, ['-V']).status !== 0) return false;
  const other = spawn('/bin/cat');
  const strace = await inject(other.pid ?? 0, 'fsync', 'error=EIO');
  other.kill();
  return strace !== undefined;
};

test('a cluster of three survives disk faults on its leader', async (t) => {
  if (!(await mayTrace())) return skipOutsideCi(t, 'needs strace, and the right to trace');
  const cluster = await Cluster.start(3, ['--no-restart']);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t (a UNIQUE)']);
  // The first node gets the faults. It runs as a child of this test, which reads its exit code.
  const [at, other] = [0, 1];
  const { pid, config, data } = cluster.file.nodes[at] ?? assert.fail();
  let output = '';
  const start = (): ChildProcess => {
    const started = startNode(t, config, 'pipe');
    output = '';
    started.stderr?.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
    return started;
  };
  await killPid(pid, 'SIGINT');
  let child = start();
  let written = 0;
  const write = async (node: number): Promise<void> => {
    const body = JSON.stringify([['INSERT OR IGNORE INTO t VALUES (?)', ++written]]);
    await eventually('the write is accepted', async () => {
      const response = await cluster.request(node, '/db/execute', { body }).catch(() => undefined);
      return response?.status === 200;
    });
  };
  const waitForReplication = async (): Promise<void> => {
    for (const node of [0, 1, 2]) {
      await eventually(`node ${node} is ready and has all rows`, async () => {
        const ready = await cluster.request(node, '/readyz').catch(() => undefined);
        if (ready?.status !== 200) return false;
        return (await cluster.query(node, 'SELECT count(*) FROM t', 'none'))[0]?.[0] === written;
      });
    }
  };
  const makeLeader = async (): Promise<void> => {
    await waitForReplication();
    await cluster.transferTo(at);
  };

  for (const [scenario, calls, code] of [
    ['a sync of its log fails once', 'fdatasync', 'EIO:when=1'],
    ['its log becomes read-only', 'pwrite64,pwritev', 'EROFS'],
  ] as const) {
    await t.test(`${scenario}: the node exits, and catches up after a restart`, async () => {
      await makeLeader();
      const closed = once(child, 'close');
      await inject(child.pid ?? 0, calls, `error=${code}`);
      await write(other);
      assert.deepEqual(await closed, [1, null]);
      assert.match(output, new RegExp(`${code.split(':')[0]}.*the node is exiting`));
      await write(other);
      child = start();
      await waitForReplication();
    });
  }

  await t.test('its database cannot be written: the next writer applies the entry', async () => {
    await makeLeader();
    const writer = await writerPid(cluster, at);
    const { database } = currentDatabaseFiles(data, systemFiles);
    await inject(writer, 'pwrite64', 'error=EROFS', `${database}-wal`);
    await write(at);
    await waitForReplication();
    assert.match(output, /SQLITE_IOERR_WRITE.*the writer exited/);
  });

  await t.test('fsync hangs: it reports the stall, transfers leadership and recovers', async () => {
    await makeLeader();
    const strace = await inject(child.pid ?? 0, 'fdatasync', 'delay_enter=600s');
    t.after(() => strace?.kill('SIGKILL'));
    await write(other);
    await eventually(
      'another node is the leader',
      async () => ((await cluster.leader(other)) ?? at) !== at,
    );
    await eventually('it raises the alarm', async () => {
      const { text } = await retryDuringElection(() => cluster.request(at, '/status'));
      return text.includes('log_stalled');
    });
    assert.equal((await cluster.request(at, '/readyz')).status, 503);
    await write(other);
    await killAndWait(strace ?? assert.fail(), 'SIGKILL');
    await waitForReplication();
  });
});

test('a node does not start on a read-only file system, and says why', async (t) => {
  const disk = mountSmallDisk(t, 400 * 1024 * 1024);
  if (disk === undefined) return skipOutsideCi(t, 'mounting a small file system needs root');
  const cluster = await Cluster.start(1, [], disk);
  const config = cluster.file.nodes[0]?.config ?? '';
  await cluster.stop();
  await eventually('the file system is read-only', () =>
    Promise.resolve(spawnSync('/bin/mount', ['-o', 'remount,ro', disk]).status === 0),
  );
  const node = new RunningCommand(['run', '--config', config]);
  t.after(() => node.kill('SIGKILL'));
  assert.equal(await node.waitForExit(), 1);
  assert.match(node.stderr, /cannot be opened.*\n.*not read-only/);
  assert.doesNotMatch(node.stderr, /^\s+at /m);
});
