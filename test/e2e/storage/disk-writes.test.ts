// Measures the disk cost of a small write with strace and /proc/<pid>/io. A single client prevents
// batching.
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';

const straceProgram = '/usr/bin/strace';
const writes = 200;

/** Few enough that no spare segment is allocated during the measurement. */
const warmUpWrites = 30;

const childrenOf = (pid: number): readonly number[] =>
  readdirSync(`/proc/${pid}/task`).flatMap((task) =>
    readFileSync(`/proc/${pid}/task/${task}/children`, 'utf8').trim().split(' ').map(Number),
  );

const writtenBytes = (pids: readonly number[]): number =>
  pids.reduce((sum, pid) => {
    const found = /^write_bytes: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'));
    return sum + Number(found?.[1]);
  }, 0);

/** Calls by name, from the summary that `strace -c` prints at its end. */
const parseCallCounts = (summary: string): ReadonlyMap<string, number> =>
  new Map(
    summary
      .split('\n')
      .map((line) => line.trim().split(/\s+/))
      .filter((fields) => /^\d+$/.test(fields[0] ?? ''))
      .map((fields) => [fields.at(-1) ?? '', Number(fields[0])]),
  );

test('a small write of one client costs one fdatasync and less than 16 KiB', async (t) => {
  if (process.platform !== 'linux') return skipOutsideCi(t, 'needs /proc');
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  const pid = cluster.file.nodes[0]?.pid ?? 0;
  const pids = [pid, ...childrenOf(pid).filter((child) => child > 0)];
  const insert = async (count: number): Promise<void> => {
    for (let row = 0; row < count; row++) {
      await cluster.execute(0, [
        ['INSERT INTO t(v) VALUES(?)', 'sixty bytes, more or less, as a small row has them here'],
      ]);
    }
  };
  await cluster.execute(0, ['CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)']);
  // The log's first spare and the reserve are made in the background after the start.
  await insert(warmUpWrites);
  let [before, idlePolls] = [-1, 0];
  await eventually('background disk writes have stopped', async () => {
    const now = writtenBytes(pids);
    idlePolls = now === before ? idlePolls + 1 : 0;
    before = now;
    await new Promise((resolve) => setTimeout(resolve, 300));
    // The writing process may have stalled.
    return idlePolls >= 10;
  });
  await insert(writes);
  const bytesPerWrite = (writtenBytes(pids) - before) / writes;
  t.diagnostic(`${Math.round(bytesPerWrite)} bytes a write`);
  // One log page, two database pages and an occasional checkpoint.
  assert.ok(bytesPerWrite < 4 * 4096, `${bytesPerWrite} bytes per write`);

  if (spawnSync(straceProgram, ['-V']).status !== 0)
    return skipOutsideCi(t, 'counting syncs needs strace');
  const options = ['-f', '-C', '-y', '-s', '0', '-U', 'calls,name'];
  const traced = ['-e', 'trace=fdatasync,fsync,sync_file_range,pwrite64,pwritev'];
  const strace = spawn(
    straceProgram,
    [...options, ...traced, ...pids.flatMap((one) => ['-p', `${one}`])],
    {
      stdio: ['ignore', 'ignore', 'pipe'],
    },
  );
  let output = '';
  strace.stderr.on('data', (chunk: Buffer) => {
    output += chunk.toString();
  });
  const attached = await eventually('strace attaches or is denied permission', () =>
    Promise.resolve(
      strace.exitCode !== null
        ? 'refused'
        : pids.every((one) => output.includes(`Process ${one} attached`)) && 'attached',
    ),
  );
  if (attached === 'refused') return skipOutsideCi(t, `strace may not attach here: ${output}`);
  const sinceMs = performance.now();
  await insert(writes);
  // strace prints its summary last, so wait for the end of the stream.
  const closed = new Promise((resolve) => strace.once('close', resolve));
  strace.kill('SIGINT');
  await closed;
  const counts = parseCallCounts(output);
  t.diagnostic(JSON.stringify([...counts]));
  // A checkpoint follows every mebibyte of the WAL.
  const checkpointsMax = Math.floor((2.5 * (warmUpWrites + 2 * writes)) / 200);
  const synced = [...output.matchAll(/sync\(\d+<([^>]*)>/g)].map(([, path = '']) => path);
  const syncsIn = (directory: string): number =>
    synced.filter((path) => path.includes(directory)).length;
  assert.equal(syncsIn('/data/raft/'), writes);
  assert.ok(syncsIn('/data/db/') <= 3 * checkpointsMax, `${syncsIn('/data/db/')} database syncs`);
  // The audit log counts logins in a line every ten seconds.
  const others = synced.filter((path) => !/\/data\/(?:raft|db)\//.test(path));
  assert.ok(others.length <= 2 + (performance.now() - sinceMs) / 10_000, others.join());
  assert.equal(counts.get('pwritev'), writes, 'one log append per write');
  // A WAL frame takes two calls (header and page). The marker is also set and cleared.
  assert.ok((counts.get('pwrite64') ?? 0) <= writes * (2.5 * 2 + 2), JSON.stringify([...counts]));
});
