// Snapshot transfer with a short Raft log, interrupted at every stage.

import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { cpSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setInterval } from 'node:timers/promises';
import { killAndWait, startNode } from '#test/e2e/support/run-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';

// Copies of a data directory must be private too.
process.umask(0o077);

const mib = 1024 * 1024;

/** The shortest configurable log. Each request below is about 512 KiB. */
const shortLog = `raft:
  trailingEntries: 20
  trailingBytes: ${mib}
  segmentBytes: ${mib}
`;

const rowsPerRequest = isFullSize ? 500 : 10;

/** A distinct write of about 512 KiB. */
const bulk = (round: number): readonly unknown[] =>
  Array.from({ length: rowsPerRequest }, (_, at) => [
    'INSERT INTO bulk (body) VALUES (?)',
    `${round} ${at} `.padEnd(500_000 / rowsPerRequest, String.fromCharCode(97 + (round % 26))),
  ]);

const startCluster = async (t: TestContext): Promise<Cluster> => {
  const cluster = await Cluster.startWith(shortLog, ['--no-restart']);
  t.after(() => cluster.remove());
  return cluster;
};

/** The node is running, so a listed file may disappear. */
const bytesIn = (directory: string): number =>
  readdirSync(directory).reduce(
    (sum, name) => sum + (statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0),
    0,
  );

/** Lists a directory; a missing one counts as empty. */
const list = (directory: string): readonly string[] => {
  try {
    return readdirSync(directory);
  } catch {
    return [];
  }
};

const currentGeneration = (data: string): string =>
  readFileSync(join(data, 'db', 'CURRENT'), 'utf8').trim();

/** Whether the data directory is free of leftover files. */
const isClean = (data: string): boolean =>
  list(join(data, 'snapshots')).length === 0 &&
  list(join(data, 'incoming')).length === 0 &&
  list(join(data, 'db')).length === 2;

test('a node that missed compacted entries catches up through a snapshot', async (t) => {
  const cluster = await startCluster(t);
  const { nodes } = cluster.file;
  await cluster.execute(0, [
    'CREATE TABLE bulk (id INTEGER PRIMARY KEY, body TEXT)',
    'CREATE TABLE marks (mark TEXT)',
  ]);
  const leader = (await cluster.waitForLeader()).at;
  const lagging = (leader + 1) % 3;
  const node = nodes[lagging] ?? { pid: 0, config: '', data: '' };
  const live = nodes.filter((_, at) => at !== lagging);
  let round = 0;
  let marks = 0;
  const write = async (requests: number): Promise<void> => {
    for (let at = 0; at < requests; at++) await cluster.execute(leader, bulk(round++));
  };
  const content = (at: number) =>
    cluster.query(
      at,
      'SELECT count(*), sum(id * unicode(body)), sum(length(body)) FROM bulk',
      'none',
    );
  const everyRow = (at: number) =>
    cluster.query(at, 'SELECT id, substr(body, 1, 12) FROM bulk', 'none');
  const assertCatchesUp = async (): Promise<void> => {
    const mark = `mark ${marks++}`;
    await cluster.execute(leader, [['INSERT INTO marks VALUES (?)', mark]]);
    for (const at of [0, 1, 2]) {
      await eventually(`node ${at} has the newest row`, async () => {
        const rows = await cluster
          .query(at, 'SELECT mark FROM marks ORDER BY rowid DESC LIMIT 1', 'none')
          .catch(() => undefined);
        return rows?.[0]?.[0] === mark;
      });
    }
    const expected = await content(leader);
    assert.equal(expected[0]?.[0], round * rowsPerRequest);
    for (const at of [0, 1, 2]) assert.deepEqual(await content(at), expected, `node ${at}`);
  };
  await write(2);
  process.kill(node.pid, 'SIGKILL');

  let running: ChildProcess | undefined;

  await t.test('the log stays bounded under a load of many times its size', async () => {
    await write(isFullSize ? 40 : 20);
    let bytesMax = 0;
    for (let check = 0; check < 10; check++) {
      // A stalled node keeps more until it has caught up.
      await eventually('the logs are short again', async () => {
        await write(2);
        const bytes = Math.max(...live.map(({ data }) => bytesIn(join(data, 'raft'))));
        bytesMax = Math.max(bytesMax, bytes);
        // The retained window, entries since the last compaction, the active segment and two
        // spares.
        return bytes <= 8 * mib;
      });
    }
    t.diagnostic(`largest log directory: ${(bytesMax / mib).toFixed(1)} MiB`);
  });

  await t.test('it installs a snapshot under load and ends with the same content', async () => {
    const startMs = performance.now();
    running = startNode(t, node.config);
    await eventually('a snapshot is installed', async () => {
      await cluster.execute(leader, ["INSERT INTO marks VALUES ('meanwhile')"]);
      return currentGeneration(node.data).startsWith('i');
    });
    await assertCatchesUp();
    t.diagnostic(`caught up ${Math.round(performance.now() - startMs)} ms after its start`);
    const rows = await everyRow(leader);
    assert.equal(rows.length, round * rowsPerRequest);
    assert.deepEqual(await everyRow(lagging), rows);
    // Reads through the new database see writes through this node.
    await cluster.execute(lagging, ["INSERT INTO marks VALUES ('from here')"]);
    const sql = "SELECT count(*) FROM marks WHERE mark = 'from here'";
    assert.deepEqual(await cluster.query(lagging, sql, 'linearizable'), [[1]]);
    for (const { data } of nodes) {
      await eventually('no leftover files remain', () => Promise.resolve(isClean(data)));
    }
  });

  await t.test('a short absence needs no snapshot', async () => {
    const generation = currentGeneration(node.data);
    if (running !== undefined) await killAndWait(running, 'SIGKILL');
    await cluster.execute(leader, ["INSERT INTO marks VALUES ('short')"]);
    running = startNode(t, node.config);
    await assertCatchesUp();
    assert.equal(currentGeneration(node.data), generation);
  });

  const isReceiving = (): boolean => list(join(node.data, 'incoming')).length > 0;

  /**
   * Starts a node that needs a snapshot and returns it at the given stage. The receiving stage can
   * pass unobserved and is then retried. Retries are limited by count, not time, because each can
   * take 30 s on a busy machine.
   */
  const startUntil = async (stage: string, hasReachedStage: (before: string) => boolean) => {
    for (let tries = 0; tries < 30; tries++) {
      if (running !== undefined) await killAndWait(running, 'SIGKILL');
      await write(12);
      const before = currentGeneration(node.data);
      running = startNode(t, node.config);
      // `eventually` polls too seldom to stop a node between two stages.
      for await (const _ of setInterval(5, 0, { signal: AbortSignal.timeout(timeoutMs) })) {
        if (hasReachedStage(before)) return { started: running, before };
        if (hasReachedStage === isReceiving && currentGeneration(node.data) !== before) break;
      }
    }
    return assert.fail(`never seen: ${stage}`);
  };

  const stages: Readonly<Record<string, (before: string) => boolean>> = {
    'while receiving the snapshot': isReceiving,
    'after the snapshot becomes a generation': (before) =>
      list(join(node.data, 'db')).some((name) => name !== 'CURRENT' && name !== before),
    'after CURRENT is updated': (before) => currentGeneration(node.data) !== before,
    'when the old generation is gone': (before) => !list(join(node.data, 'db')).includes(before),
  };
  for (const [stage, hasReachedStage] of Object.entries(stages)) {
    await t.test(`a node killed ${stage} starts again and catches up`, async () => {
      const { started, before } = await startUntil(stage, hasReachedStage);
      await killAndWait(started, 'SIGKILL');
      t.diagnostic(`killed ${stage}: ${list(join(node.data, 'db')).join(' ')}`);
      running = startNode(t, node.config);
      await assertCatchesUp();
      assert.notEqual(currentGeneration(node.data), before);
      await eventually('no leftover files remain', () => Promise.resolve(isClean(node.data)));
    });
  }

  await t.test(
    'the node catches up even if the leader pauses during the snapshot transfer',
    async () => {
      await startUntil('a snapshot is under way', isReceiving);
      // Long enough for the connection to time out and for the other two nodes to hold an election.
      const { at } = await cluster.waitForLeader(leader);
      const { pid } = cluster.file.nodes[at] ?? { pid: 0 };
      process.kill(pid, 'SIGSTOP');
      await new Promise((resolve) => setTimeout(resolve, 7000));
      process.kill(pid, 'SIGCONT');
      await eventually('writes are accepted again', async () => {
        const body = JSON.stringify(["INSERT INTO marks VALUES ('again')"]);
        const response = await cluster.request(at, '/db/execute', { body });
        return response.status === 200;
      });
      await assertCatchesUp();
    },
  );

  await t.test('a node that lost its stored state does not start and is sent nothing', async () => {
    // Not killed: its children would still be closing files while they are copied.
    if (running !== undefined) await killAndWait(running, 'SIGINT');
    const [data, savedCopy] = [node.data, join(cluster.directory, 'kept')];
    cpSync(data, savedCopy, { recursive: true });
    const startWithout = async (removedPaths: readonly string[]): Promise<string> => {
      for (const name of removedPaths) rmSync(join(data, name), { recursive: true });
      const child = startNode(t, node.config, 'pipe');
      let stderr = '';
      child.stderr?.on('data', (chunk: Buffer) => {
        stderr += chunk.toString();
      });
      const code = await new Promise((resolve) => child.once('close', resolve));
      assert.notEqual(code, 0);
      return stderr;
    };
    // The log shows that the database should not be empty.
    assert.match(await startWithout(['db']), /the log begins after entry/);
    // Without the log its votes are lost, whether or not the database exists.
    assert.match(await startWithout(['db', 'raft']), /has lost its votes/);
    rmSync(data, { recursive: true });
    cpSync(savedCopy, data, { recursive: true });
    assert.match(await startWithout(['raft']), /has lost its votes/);
    assert.deepEqual(list(join(data, 'incoming')), []);
    await cluster.execute(leader, ["INSERT INTO marks VALUES ('two are enough')"]);
  });
});
