// Kills the writer of a single node between COMMIT and its response, and then the whole node.
// Clients must never get a false outcome. STOCKADE_WRITER_KILLS sets the number of kills.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import Database from 'better-sqlite3';
import { childOf } from '#test/e2e/support/process-tree.ts';
import { killPid } from '#test/e2e/support/run-node.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';
import { sendUntilResponse } from './keyed-writes.ts';

const kills = Number(process.env['STOCKADE_WRITER_KILLS'] ?? '6');
const writesPerRound = 12;

let cluster: Cluster;

before(async () => {
  cluster = await Cluster.start(1);
});
after(() => cluster.remove());

test('killing the writer after COMMIT never duplicates a write or reports it as not applied', async (t) => {
  await cluster.execute(0, ['CREATE TABLE counted (n INTEGER)']);
  const [node] = cluster.file.nodes;
  assert.ok(node);
  const file = join(node.data, 'db', '00000001', 'state.sqlite');
  const database = new Database(file, { readonly: true });
  t.after(() => database.close());
  const highest = database.prepare('SELECT coalesce(max(n), 0) FROM counted').pluck();
  const countRows = database.prepare('SELECT count(*) FROM counted WHERE n = ?').pluck();

  const responses = { yes: 0, no: 0, unknown: 0, done: 0 };
  let [next, killsAfterCommit] = [1, 0];
  const deadline = performance.now() + timeoutMs;
  const needsAnotherRound = (): boolean => killsAfterCommit === 0 && performance.now() < deadline;
  for (let round = 0; round < kills || needsAnotherRound(); round += 1) {
    const writer = await eventually('a writer is running', () =>
      Promise.resolve(childOf(node.pid, 'stockade-writer')),
    );
    // A write cannot leave on a new connection while the event loop is blocked.
    await Promise.all(Array.from({ length: writesPerRound }, () => cluster.request(0, '/whoami')));
    const last = Number(highest.get());
    const numbers = Array.from({ length: writesPerRound }, () => next++);
    let responded = 0;
    const pending = numbers.map(async (n) => {
      const body = JSON.stringify([`INSERT INTO counted VALUES (${n})`]);
      const { status, text } = await cluster.request(0, '/db/execute', { body });
      responded += 1;
      return { n, status, text };
    });
    // Let the requests leave, then block the event loop until the kill.
    for (let turn = 0; turn < 3 + (round % 5); turn += 1) await new Promise(setImmediate);
    const spinDeadline = performance.now() + 2000;
    while (Number(highest.get()) <= last && performance.now() < spinDeadline) process.hrtime();
    if (responded === 0 && Number(highest.get()) > last) killsAfterCommit += 1;
    process.kill(writer, 'SIGKILL');
    const results = await Promise.all(pending);
    // The next writer applies the log before it serves requests.
    await cluster.query(0, 'SELECT 1', 'strong');
    for (const { n, status, text } of results) {
      const applied = /"applied":"(\w+)"/.exec(text)?.[1];
      if (status === 200) responses[text.includes('"error"') ? 'yes' : 'done'] += 1;
      else {
        assert.ok(applied === 'yes' || applied === 'no' || applied === 'unknown', text);
        responses[applied] += 1;
      }
      const isApplied = status === 200 || applied === 'yes';
      const rowCount = Number(countRows.get(n));
      if (isApplied) assert.equal(rowCount, 1, `${n}: ${status} ${text}`);
      else if (applied === 'no') assert.equal(rowCount, 0, `${n}: ${status} ${text}`);
      else assert.ok(rowCount <= 1, `${n}: ${status} ${text}`);
    }
  }
  assert.equal(
    database
      .prepare('SELECT count(*) FROM (SELECT n FROM counted GROUP BY n HAVING count(*) > 1)')
      .pluck()
      .get(),
    0,
  );
  assert.ok(killsAfterCommit > 0, 'no kill occurred between a COMMIT and its response');
  t.diagnostic(
    `${kills} kills, ${killsAfterCommit} between COMMIT and response; responses: ${JSON.stringify(responses)}`,
  );
});

test('a key survives a crash, and reusing it with another body is refused', async () => {
  await cluster.execute(0, ['CREATE TABLE keyed (id TEXT)']);
  const first = await sendUntilResponse(cluster, 0, 1);
  assert.equal(first.status, 200, first.text);
  await killPid(cluster.file.nodes[0]?.pid ?? assert.fail(), 'SIGKILL');
  await waitUntilReady(cluster, 0);
  assert.equal((await sendUntilResponse(cluster, 0, 1)).text, first.text);
  assert.equal((await sendUntilResponse(cluster, 0, 1, 'other')).status, 422);
  assert.deepEqual(await cluster.query(0, 'SELECT id FROM keyed'), [['w1']]);
});
