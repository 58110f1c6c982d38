// A database passes through three nodes with 512 MiB each, in memory that does not depend on its
// size. STOCKADE_DATABASE_MB lists the sizes to compare.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  createReadStream,
  createWriteStream,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemFiles } from '#base/io/file-system.ts';
import { readProcFile, treeMemoryOf } from '#base/io/proc.ts';
import { runtimeEnvironment, runtimeOptions, smallYoungGeneration } from '#base/ipc/child.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { newUser, setUsers } from '#test/e2e/support/token-users.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { retryUntilReady } from '#test/harness/retry.ts';
import { timeoutMs } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { stockadeProgram } from '#test/support/programs.ts';

const mib = 2 ** 20;
const sizesMb = (process.env['STOCKADE_DATABASE_MB'] ?? (isFullSize ? '60,600' : '8')).split(',');
/** The budget without mapped files, which take about 70 MiB. */
const peakMibMax = 440;
const lastIdPath = '/db/query?q=SELECT+max(id)+FROM+t';
const reader = newUser('reader', { perms: ['query'] });
/** Their rights differ, so they leave as many idle readers as the budget allows. */
const earlierUsers = Array.from({ length: 8 }, (_, at) =>
  newUser(`earlier${at}`, { perms: ['query'], tables: { read: ['t', `t${at}`] } }),
);

/** Three nodes that run as under systemd, archive to `store`, and start from it. */
const startNodes = async (t: TestContext, store: string, running: ChildProcess[]) => {
  // An election would fail an upload or a download, which is not repeated.
  const cluster = await Cluster.withoutNodes(
    3,
    `raft: { electionMs: ${steadyElectionMs} }
compat: { plaintextPasswords: true }
backup: { auto: { store: '${store}', interval: 1h, drillInterval: 'off', rebuild: true } }
`,
  );
  const start = (at: number): void => {
    const run = [
      'run',
      '--config',
      cluster.file.nodes[at]?.config ?? '',
      `--node.memoryBytes=${512 * mib}`,
    ];
    const args = [...runtimeOptions, smallYoungGeneration, stockadeProgram, ...run];
    const env = { PATH: '/usr/bin:/bin', ...runtimeEnvironment };
    running[at] = spawn(process.execPath, args, { stdio: 'ignore', env });
  };
  const stop = async (): Promise<void> => {
    await Promise.all(running.map((node) => killAndWait(node, 'SIGKILL')));
    await cluster.remove();
  };
  t.after(stop);
  for (const at of [0, 1, 2]) start(at);
  return { cluster, start, stop };
};

interface Status {
  readonly store: { db_applied_index: number; raft: { last_snapshot_index: number } };
}

/** Only the timeout of the test, which grows with the size, ends the wait. */
const until = async ({ signal }: TestContext, condition: () => Promise<boolean>): Promise<void> => {
  while (!(await condition().catch(() => false))) await sleep(200, undefined, { signal });
};

/** Waits until each node's own database ends with this row. */
const whenAllHave = async (t: TestContext, cluster: Cluster, lastId: number) => {
  const path = `${lastIdPath}&level=none`;
  for (const at of [0, 1, 2])
    await until(t, async () => (await cluster.request(at, path)).text.includes(`[[${lastId}]]`));
};

/** Uploads or downloads a file, with no retry. */
const transfer = async (cluster: Cluster, at: number, path: string, file: string) => {
  const isUpload = path.startsWith('/db/load');
  const outgoing = request(`${cluster.file.nodes[at]?.url}${path}`, {
    method: isUpload ? 'POST' : 'GET',
    ca: readFileSync(cluster.file.ca),
    auth: `admin:${cluster.password}`,
    agent: false,
  });
  if (isUpload) createReadStream(file).pipe(outgoing);
  else outgoing.end();
  const [response] = (await once(outgoing, 'response')) as [IncomingMessage];
  if (!isUpload && response.statusCode === 200) return pipeline(response, createWriteStream(file));
  const text = (await response.toArray()).join('');
  assert.ok(response.statusCode === 200 && !text.includes('"error"'), `${path}: ${text}`);
};

/** Runs `step` again and again until `work` has ended. */
const meanwhile = async (work: Promise<unknown>, step: () => unknown): Promise<void> => {
  const done = work.then(() => true);
  while (!(await Promise.race([done, sleep(100, false)]))) await step();
};

/** The most anonymous memory of one node during `work`, and that of its processes at the time. */
const peakOf = async (nodes: readonly ChildProcess[], work: Promise<unknown>) => {
  let peak = { totalMib: 0, parts: '' };
  const nameOf = (pid: number) =>
    /(?:^|\0)stockade-([a-z-]+)\0/.exec(readProcFile(`/proc/${pid}/cmdline`, systemFiles))?.[1];
  await meanwhile(work, () => {
    for (const node of nodes) {
      const tree = treeMemoryOf(node.pid ?? 0, systemFiles).filter(
        (one) => one.anonymousBytes > mib,
      );
      const sizes = tree.map(({ anonymousBytes }) => Math.round(anonymousBytes / mib));
      const totalMib = sizes.reduce((sum, size) => sum + size, 0);
      if (totalMib <= peak.totalMib) continue;
      const parts = tree.map(({ pid }, at) => `${nameOf(pid) ?? 'node'} ${sizes[at]}`);
      peak = { totalMib, parts: parts.join(', ') };
    }
  });
  return peak;
};

const createFiles = (directory: string, rows: number) => {
  const [file, store] = [join(directory, 'input'), join(directory, 'store.json')];
  mkdirSync(join(directory, 'store'));
  writeFileSync(join(directory, 'store', 'stockade-store'), '');
  writeFileSync(store, JSON.stringify({ type: 'directory', path: 'store' }), { mode: 0o600 });
  writeFileSync(file, '');
  using engine = openEngine(file, { readonly: false });
  engine.execute(`CREATE TABLE t(id INTEGER PRIMARY KEY, body);
    WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT ${rows})
    INSERT INTO t SELECT x, hex(randomblob(500)) FROM c`);
  return { file, store };
};

/** Returns the highest peak of all steps, in MiB. */
const passThrough = async (t: TestContext, sizeMb: number): Promise<number> => {
  const rows = sizeMb * 1000;
  const { file, store } = createFiles(temporaryDirectory(t), rows);
  const nodes: ChildProcess[] = [];
  const { cluster, start, stop } = await startNodes(t, store, nodes);
  const { at: leader } = await cluster.waitForLeader();
  await cluster.execute(leader, ['CREATE TABLE t AS SELECT 0 AS id']);
  await whenAllHave(t, cluster, 0);
  await setUsers(
    cluster,
    [reader, ...earlierUsers].map(({ entry }) => entry),
  );

  const read = async ({ bearer } = reader): Promise<void> => {
    const options = { user: undefined, headers: { authorization: bearer } };
    const { text } = await retryUntilReady(() => cluster.request(leader, lastIdPath, options));
    assert.match(text, /"values"/);
  };
  const append = () => cluster.execute(leader, ['INSERT INTO t DEFAULT VALUES']);
  const peaks: number[] = [];
  const measure = async (name: string, work: Promise<unknown>): Promise<void> => {
    const { totalMib, parts } = await peakOf(nodes, work);
    t.diagnostic(`${sizeMb} MB, ${name}: ${totalMib} MiB (${parts})`);
    peaks.push(totalMib);
  };
  const load = async (): Promise<void> => {
    await transfer(cluster, leader, '/db/load?replace', file);
    await whenAllHave(t, cluster, rows);
  };
  for (const user of earlierUsers) await read(user);
  await measure('load of a file', meanwhile(load(), read));
  for (const [name, query] of Object.entries({ backup: '', dump: '?fmt=sql' })) {
    await measure(name, meanwhile(transfer(cluster, leader, `/db/backup${query}`, file), read));
    assert.ok(statSync(file).size > sizeMb * 1e6);
  }
  await append();
  await whenAllHave(t, cluster, rows + 1);
  await measure('load of a dump', meanwhile(load(), read));
  rmSync(file);

  const lagging = (leader + 1) % 3;
  await killAndWait(nodes[lagging] ?? assert.fail(), 'SIGKILL');
  for (const _ of [1, 2, 3]) await append();
  await until(t, async () => {
    await cluster.request(leader, '/snapshot?trailing_logs=1', { method: 'POST' });
    const { text } = await cluster.request(leader, '/metrics');
    const { store } = (await cluster.request(leader, '/status')).json as Status;
    const isArchived = /^stockade_archive_lag_entries\S* 0$/m.test(text);
    return isArchived && store.raft.last_snapshot_index >= store.db_applied_index - 1;
  });
  start(lagging);
  await measure('snapshot', meanwhile(whenAllHave(t, cluster, rows + 3), read));
  const current = join(cluster.file.nodes[lagging]?.data ?? '', 'db', 'CURRENT');
  assert.match(readFileSync(current, 'utf8'), /^i/, 'it has installed a snapshot');

  await stop();
  const rebuilt = await startNodes(t, store, nodes);
  await measure('rebuild', whenAllHave(t, rebuilt.cluster, rows + 3));
  await rebuilt.stop();
  return Math.max(...peaks);
};

const timeout = 3 * timeoutMs + 3000 * Math.max(...sizesMb.map(Number));

test('loads, backups, dumps, snapshots and rebuilds fit a small node', { timeout }, async (t) => {
  const peaks: number[] = [];
  for (const sizeMb of sizesMb) peaks.push(await passThrough(t, Number(sizeMb)));
  const allowedMib = Math.min(peakMibMax, 1.25 * Math.min(...peaks));
  assert.ok(Math.max(...peaks) <= allowedMib, `peaks of ${peaks.join(' and ')} MiB`);
});
