// Writes that were answered before SQLite committed them, on real processes: whoever looks next
// finds them, also when the writer or the whole node was killed while it held them.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { unreadBatchesMax } from '#limits.ts';
import { appliedIn, lookInto } from '../db/counted-log.ts';
import { Cluster, eventually, whenReady } from './cluster.ts';

test('what was answered and not yet committed is in the next read, backup and restart', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t(a)']);
  let written = 0;
  const inFile = (): number => {
    const database = lookInto(cluster.file.nodes[0]?.data ?? '');
    const rows = Number(database.prepare('SELECT count(*) FROM t').pluck().get());
    database.close();
    return rows;
  };
  /** Writes until the file lacks something; the writer's process id. */
  const openGroup = async (): Promise<number> => {
    const { text } = await cluster.ask(0, '/status');
    await eventually('a group is open', async () => {
      // Each text is new, and so judged by a reader.
      for (let row = 0; row < 30; row++)
        await cluster.execute(0, [`INSERT INTO t VALUES(${++written})`]);
      return inFile() < written;
    });
    return Number(/"writer":\{"pid":(\d+)/.exec(text)?.[1]);
  };
  const count = (level: string) => cluster.query(0, 'SELECT count(*) FROM t', level);
  for (const level of ['none', 'weak', 'linearizable', 'strong']) {
    await openGroup();
    assert.deepEqual(await count(level), [[written]], level);
  }
  await openGroup();
  const backup = await whenReady(() => cluster.ask(0, '/db/backup?fmt=sql'));
  assert.equal(backup.text.match(/INSERT INTO/g)?.length, written);

  await openGroup();
  await eventually('it is committed unasked', async () => inFile() === written);

  process.kill(await openGroup(), 'SIGKILL');
  assert.deepEqual(await count('weak'), [[written]], 'behind the death of the writer');

  const pid = cluster.file.nodes[0]?.pid;
  assert.ok(pid);
  process.kill(await openGroup(), 'SIGKILL');
  process.kill(pid, 'SIGKILL');
  const first = await eventually('it serves again', () => count('weak').catch(() => undefined));
  assert.deepEqual(first, [[written]], 'behind the death of the node');
});

test('a write by key may wait for its COMMIT; none that searches or walks what is stored does', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t(id INTEGER PRIMARY KEY, n, v)', 'CREATE TABLE u(a)']);
  await cluster.execute(
    0,
    Array.from({ length: 40 }, () => "INSERT INTO t(v) VALUES('a')"),
  );
  const database = lookInto(cluster.file.nodes[0]?.data ?? '');
  t.after(() => database.close());
  const isAnsweredEarly = async (text: string): Promise<boolean> => {
    for (let row = 0; row < 2 * unreadBatchesMax; row++)
      await cluster.execute(0, ['INSERT INTO u VALUES(1)']);
    const answer = (await cluster.execute(0, [[text, 'a']], '?raft_index')) as Record<
      string,
      number
    >;
    return appliedIn(database) < Number(answer['raft_index']);
  };
  await eventually('it waits', () => isAnsweredEarly('UPDATE t SET n = n + 1, v = ? WHERE id = 1'));
  for (const text of [
    'UPDATE t SET n = v LIKE ? WHERE id = 1',
    'UPDATE t SET n = lower(v) = ?',
    'SELECT lower(v) = ? FROM t',
  ]) {
    // The first time it is judged, which may end a group by itself.
    assert.deepEqual(
      [await isAnsweredEarly(text), await isAnsweredEarly(text)],
      [false, false],
      text,
    );
  }
});
