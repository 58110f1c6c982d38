// Interactive transactions on three nodes: isolation, time limits, leader changes and retried
// commits.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, before, test } from 'node:test';
import { ClientPace } from '#test/e2e/support/client-pace.ts';
import { assertReplicasMatch, writerPid } from '#test/e2e/support/writes.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import type { HttpResponse } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';

let cluster: Cluster;

before(async () => {
  // An election aborts open transactions, and several tests assert that none is aborted.
  cluster = await Cluster.startSteady();
  await cluster.execute(0, [
    'CREATE TABLE account(id INTEGER PRIMARY KEY, cents INTEGER NOT NULL CHECK (cents >= 0))',
    'CREATE TABLE transfer(id INTEGER PRIMARY KEY, source, target, cents)',
    'CREATE TABLE numbers(n INTEGER PRIMARY KEY)',
  ]);
  await cluster.execute(0, [
    'INSERT INTO account VALUES (1, 1000), (2, 1000), (3, 1000), (4, 1000)',
    `INSERT INTO numbers VALUES ${Array.from({ length: 80 }, (_, at) => `(${at})`).join()}`,
  ]);
});

after(() => cluster.remove());

/** Retryable errors, caused by an election or a stalled node. */
const retryableErrors =
  /"code":"(?:no_leader|not_leader|leadership_lost|unreachable|timeout|not_ready|queue_full)"/;

const open = (at: number): Promise<string> =>
  eventually('a transaction is open', async () => {
    const response = await cluster.request(at, '/db/transaction', { method: 'POST' });
    if (response.status === 200) return (response.json as { readonly id: string }).id;
    assert.match(response.text, retryableErrors);
    return undefined;
  });

/** An ordinary write, retried with one idempotency key until it succeeds. */
const write = (at: number, statement: string): Promise<unknown> => {
  const headers = { 'idempotency-key': randomUUID() };
  const body = JSON.stringify([statement]);
  return eventually('the write succeeds', async () => {
    const response = await cluster.request(at, '/db/execute', { body, headers });
    assert.doesNotMatch(response.text, /"results":.*"error"/);
    const isDone = response.status === 200 || response.text.includes('"applied":"yes"');
    if (!isDone) assert.match(response.text, retryableErrors);
    return isDone;
  });
};

const run = (at: number, id: string, ...statements: readonly unknown[]): Promise<HttpResponse> =>
  cluster.request(at, `/db/transaction/${id}`, { body: JSON.stringify(statements) });

/** Retries until the outcome is known. */
const commit = (at: number, id: string): Promise<HttpResponse> =>
  eventually('the outcome of the commit is known', async () => {
    const response = await cluster.request(at, `/db/transaction/${id}/commit`, { method: 'POST' });
    return response.status !== 429 && response.status < 500 && response;
  });

const codeOf = ({ json }: HttpResponse): string | undefined =>
  (json as { readonly code?: string }).code;

const rollBack = (at: number, id: string): Promise<unknown> =>
  cluster.request(at, `/db/transaction/${id}`, { method: 'DELETE' }).catch(() => undefined);

/** Whether a transaction was lost to a leader change or a stalled process. */
const wasAborted = async (response: HttpResponse, at: number, id: string): Promise<boolean> => {
  if (response.status === 200) return false;
  // A node that misses the leader's response reports `unknown` for any step.
  const reachedLeader = !/"code":"(?:unreachable|timeout)"/.test(response.text);
  if (reachedLeader) assert.match(response.text, /"applied":"no"/);
  if (response.status === 409) return true;
  assert.match(response.text, retryableErrors);
  await rollBack(at, id);
  return true;
};

const firstValueOf = ({ json }: HttpResponse): number => {
  const { results } = json as { readonly results: readonly { readonly values: number[][] }[] };
  return results[0]?.values[0]?.[0] ?? Number.NaN;
};

/** A client-side read-modify-write of two balances, which would lose updates without isolation. */
const transfer = async (at: number, source: number, target: number): Promise<'done' | 'lost'> => {
  const id = await open(at);
  const cents: number[] = [];
  for (const account of [source, target]) {
    const read = await run(at, id, ['SELECT cents FROM account WHERE id = ?', account]);
    if (await wasAborted(read, at, id)) return 'lost';
    cents.push(firstValueOf(read));
  }
  const [before = 0, beforeTarget = 0] = cents;
  const written = await run(
    at,
    id,
    ['UPDATE account SET cents = ? WHERE id = ?', before - 1, source],
    ['UPDATE account SET cents = ? WHERE id = ?', beforeTarget + 1, target],
    ['INSERT INTO transfer(source, target, cents) VALUES(?, ?, 1)', source, target],
  );
  if (await wasAborted(written, at, id)) return 'lost';
  return (await wasAborted(await commit(at, id), at, id)) ? 'lost' : 'done';
};

/** Per client; there are six. */
const transfersEach = 4;

test('concurrent transfers through all nodes lose no update, and the replicas match', async (t) => {
  let [lost, others] = [0, 0];
  let working = true;
  const ordinary = (async () => {
    while (working) {
      others += 1;
      await write(1, `INSERT OR REPLACE INTO numbers VALUES(${others % 50})`);
    }
  })();
  const clients = [0, 1, 2, 0, 1, 2].map(async (at, client) => {
    for (let done = 0; done < transfersEach;) {
      const source = 1 + ((client + done) % 4);
      const end = await transfer(at, source, 1 + (source % 4));
      if (end === 'done') done += 1;
      else lost += 1;
    }
  });
  await Promise.all(clients);
  working = false;
  await ordinary;
  const sums = `SELECT
    (SELECT sum(cents) FROM account), (SELECT count(*) FROM transfer),
    (SELECT count(*) FROM account AS a WHERE cents <> 1000
      + (SELECT count(*) FROM transfer WHERE target = a.id)
      - (SELECT count(*) FROM transfer WHERE source = a.id))`;
  const expected = [[4000, clients.length * transfersEach, 0]];
  for (const at of [0, 1, 2]) {
    assert.deepEqual(await cluster.query(at, sums, 'linearizable'), expected);
  }
  t.diagnostic(`${others} other writes, ${lost} lost`);
  assert.ok(others > 0);
  await assertReplicasMatch(cluster);
});

const expectSuccess = async (pending: Promise<HttpResponse>): Promise<HttpResponse> => {
  const response = await pending;
  assert.doesNotMatch(response.text, /"error"/);
  return response;
};

test('twenty concurrent read-modify-write transactions all commit without a retry', async () => {
  await cluster.execute(0, ['CREATE TABLE hot(n INTEGER)', 'INSERT INTO hot VALUES(0)']);
  const post = (at: number, path: string) =>
    expectSuccess(cluster.request(at, `/db/transaction${path}`, { method: 'POST' }));
  await Promise.all(
    Array.from({ length: 20 }, async (_, client) => {
      const at = client % 3;
      const { id } = (await post(at, '')).json as { readonly id: string };
      const read = await expectSuccess(run(at, id, 'SELECT n FROM hot'));
      await expectSuccess(run(at, id, ['UPDATE hot SET n = ?', firstValueOf(read) + 1]));
      await post(at, `/${id}/commit`);
    }),
  );
  assert.deepEqual(await cluster.query(0, 'SELECT n FROM hot', 'linearizable'), [[20]]);
});

test('an entry appended during a transaction neither ends it nor delays reads', async () => {
  const { at } = await cluster.waitForLeader();
  const commitIndex = async () =>
    /"commit_index":(\d+)/.exec((await cluster.request(at, '/status')).text)?.[1];
  const id = await open(at);
  await expectSuccess(run(0, id, 'CREATE TABLE drawn(v)', 'SAVEPOINT s'));
  await expectSuccess(run(1, id, 'INSERT INTO drawn VALUES(random())', 'SELECT random()'));
  await expectSuccess(run(2, id, 'ROLLBACK TO s'));
  const drawn = await expectSuccess(
    run(0, id, 'INSERT INTO drawn VALUES(random() % 1000000000) RETURNING v'),
  );
  const before = await commitIndex();
  // A content check appends its entry without waiting for the writer.
  const checked = assertReplicasMatch(cluster);
  await eventually('its entry is committed', async () => (await commitIndex()) !== before);
  assert.deepEqual(await cluster.query(at, 'SELECT n FROM hot', 'linearizable'), [[20]]);
  await expectSuccess(commit(1, id));
  await checked;
  assert.deepEqual(await cluster.query(at, 'SELECT v FROM drawn'), [[firstValueOf(drawn)]]);
  await assertReplicasMatch(cluster);
});

test('an abandoned transaction is rolled back when it has kept another write waiting', async () => {
  const id = await open(0);
  await expectSuccess(run(0, id, 'UPDATE hot SET n = -1'));
  await write(1, 'UPDATE hot SET n = n + 1');
  for (const { text } of [await run(0, id, 'UPDATE hot SET n = -1'), await commit(0, id)]) {
    assert.match(text, /db\.transactionBlockMs.*"code":"transaction_ended".*"applied":"no"/);
  }
  assert.deepEqual(await cluster.query(0, 'SELECT n FROM hot'), [[21]]);
});

test('a transaction ends with its writer process, and its later statements do not run', async () => {
  const id = await open(0);
  await expectSuccess(run(0, id, 'UPDATE hot SET n = -1'));
  process.kill(await writerPid(cluster, (await cluster.waitForLeader()).at), 'SIGKILL');
  assert.equal(codeOf(await run(0, id, 'UPDATE hot SET n = -2')), 'transaction_ended');
  assert.equal(codeOf(await commit(0, id)), 'transaction_ended');
  assert.deepEqual(await cluster.query(0, 'SELECT n FROM hot', 'strong'), [[21]]);
});

test('a leader change aborts open transactions, and a retried commit gets the same response', async () => {
  const { at: before } = await cluster.waitForLeader();
  const done = await open(before);
  await expectSuccess(run(before, done, 'INSERT INTO transfer(cents) VALUES(5)'));
  const committed = await expectSuccess(commit(before, done));
  const uncommitted = await open(before);
  await expectSuccess(run(before, uncommitted, 'INSERT INTO transfer(cents) VALUES(5)'));
  const leader = await eventually('a new leader is elected', async () => {
    const now = await cluster.leader(before);
    if (now !== before) return now;
    await cluster.request(before, '/leader?wait', { method: 'POST' });
    return undefined;
  });
  for (const at of [before, leader]) {
    assert.equal((await commit(at, done)).text, committed.text);
    const read = await eventually('the state of the open transaction is known', async () => {
      const reply = await run(at, uncommitted, 'SELECT 1');
      return reply.status < 500 && reply;
    });
    for (const response of [read, await commit(at, uncommitted)]) {
      assert.equal(response.status, 409, response.text);
      assert.match(response.text, /"code":"transaction_ended".*"applied":"no"/);
    }
  }
  const rows = await cluster.query(
    leader,
    'SELECT count(*) FROM transfer WHERE cents = 5',
    'strong',
  );
  assert.deepEqual(rows, [[1]]);
});

/** More with `STOCKADE_TRANSACTION_KILLS=N`. */
const kills = Number(process.env['STOCKADE_TRANSACTION_KILLS'] ?? '1');

test('when leaders are killed, a retried commit is applied at most once and reports its true outcome', async (t) => {
  await cluster.execute(0, [
    'CREATE TABLE done(id TEXT PRIMARY KEY)',
    'CREATE TABLE counter(n INTEGER)',
    'INSERT INTO counter VALUES(0)',
  ]);
  const committed: string[] = [];
  let [refusals, commitAttempts, working] = [0, 0, true];
  /** Runs one transaction. Returns undefined if its statements were refused. */
  const attempt = async (
    at: number,
    id: string,
    name: string,
  ): Promise<HttpResponse | undefined> => {
    const read = await run(at, id, 'SELECT n FROM counter');
    if (read.status !== 200) {
      await rollBack(at, id);
      return undefined;
    }
    const next = firstValueOf(read) + 1;
    const statements = [
      ['UPDATE counter SET n = ?', next],
      ['INSERT INTO done VALUES(?)', name],
    ];
    if ((await run(at, id, ...statements)).status !== 200) {
      await rollBack(at, id);
      return undefined;
    }
    return eventually('the commit gets a response', async () => {
      commitAttempts += 1;
      // Rotate through the nodes, because the previous one may be dead.
      const path = `/db/transaction/${id}/commit`;
      const response = await cluster
        .request((at + commitAttempts) % 3, path, { method: 'POST' })
        .catch(() => undefined);
      return response !== undefined && response.status !== 429 && response.status < 500 && response;
    });
  };
  const pace = new ClientPace(0);
  const client = async (at: number): Promise<void> => {
    for (let number = 0; working; number++) {
      const name = `${at}-${number}`;
      const id = await open(at).catch(() => '');
      const response = id === '' ? undefined : await attempt(at, id, name).catch(() => undefined);
      if (response?.status === 200) committed.push(name);
      else refusals += 1;
      if (response !== undefined && response.status !== 200) {
        assert.ok(await wasAborted(response, at, id));
      }
      await pace.pause();
    }
  };
  const clients = [0, 1, 2].map(client);
  for (let round = 0; round < kills; round++) {
    const before = committed.length;
    const leader = await pace.hurry(async () => {
      await eventually('commits', () => Promise.resolve(committed.length > before + 10));
      return cluster.waitForLeader(round % 3);
    });
    process.kill(cluster.file.nodes[leader.at]?.pid ?? 0, 'SIGKILL');
    await cluster.waitForLeader((leader.at + 1) % 3, leader.term);
    await waitUntilReady(cluster, leader.at);
  }
  working = false;
  await Promise.all(clients);
  const rows = await cluster.query(0, 'SELECT id FROM done', 'strong');
  assert.deepEqual(rows.map(([id]) => String(id)).sort(), committed.sort());
  for (const at of [0, 1, 2]) {
    const counted = await cluster.query(at, 'SELECT n FROM counter', 'linearizable');
    assert.deepEqual(counted, [[committed.length]]);
  }
  t.diagnostic(
    `${committed.length} committed, ${refusals} refused, ${commitAttempts} commit attempts`,
  );
});

test('a statement that runs too long aborts its transaction, and other writes continue', async () => {
  let id = '';
  const long = `UPDATE numbers SET n = n WHERE 0 < (SELECT count(*) FROM ${Array.from(
    { length: 5 },
    (_, at) => `numbers AS n${at}`,
  ).join(', ')})`;
  const killed = eventually('the statement runs', async () => {
    id = await open(0);
    const reply = await cluster.request(0, `/db/transaction/${id}?db_timeout=200ms`, {
      body: JSON.stringify([long]),
    });
    if (reply.status < 500) return reply;
    await rollBack(0, id);
    return undefined;
  });
  for (let round = 0; round < 5; round++) {
    await write(1, 'INSERT INTO transfer(cents) VALUES(0)');
  }
  const response = await killed;
  assert.equal(response.status, 422, response.text);
  assert.match(response.text, /"code":"statement_too_expensive".*"applied":"no"/);
  await eventually('the transaction has ended', async () => {
    const probe = await run(0, id, 'SELECT 1');
    return codeOf(probe) === 'transaction_ended';
  });
  await write(1, 'INSERT INTO transfer(cents) VALUES(0)');
});
