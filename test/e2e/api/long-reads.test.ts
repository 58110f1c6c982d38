// Read-only transactions and large results on three real nodes. For a result of 1 GiB, run
// STOCKADE_RESULT_MIB=1024 npm test -- test/e2e/api/long-reads.test.ts
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { after, before, describe, test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { systemFiles } from '#base/io/file-system.ts';
import { residentBytesOf } from '#base/io/proc.ts';
import { readWalBytes } from '#db/workers/writer/wal-watch.ts';
import { processTreeOf } from '#test/e2e/support/process-tree.ts';
import { newUser, runningAt, setUsers, type TestUser } from '#test/e2e/support/token-users.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';
import { execute } from '#test/http/hrana/client.ts';
import { rowsSql } from '#test/service/server-pair.ts';

const mib = 1024 * 1024;
const resultMib = Number(process.env['STOCKADE_RESULT_MIB'] ?? 128);
const total = 'SELECT sum(cents) FROM account';

const auditor = newUser('auditor', { perms: ['query'] });
const idler = newUser('idler', { perms: ['query'] });
const local = newUser('local', { perms: ['query'], libsql_read_level: 'linearizable' });

let cluster: Cluster;
let leader: number;
let follower: number;

before(async () => {
  // An election would end the open reads, and a large result must not cause one.
  cluster = await Cluster.startWith(
    `raft: { electionMs: ${steadyElectionMs} }
compat: { plaintextPasswords: true }
db:
  { maxRows: 100000000, maxBytes: 10000000000, statementDeadlineMs: 600000,
    transactionIdleMs: 600000, transactionTotalMs: 600000 }
`,
    ['--no-restart'],
  );
  leader = (await cluster.waitForLeader()).at;
  follower = (leader + 1) % 3;
  await setUsers(cluster, [auditor.entry, idler.entry, local.entry]);
  await cluster.execute(leader, [
    'CREATE TABLE account(id INTEGER PRIMARY KEY, cents); CREATE TABLE filler(id INTEGER PRIMARY KEY, data)',
    'INSERT INTO account VALUES (0, 500), (1, 500)',
  ]);
});
after(() => cluster.remove());

const nodeAt = (at: number) => cluster.file.nodes[at] ?? assert.fail();

const post = async (at: number, path: string, body: unknown, user: TestUser = auditor) => {
  const headers = { authorization: user.bearer };
  const options = { user: undefined, timeoutMs, headers, body: JSON.stringify(body) };
  return JSON.parse((await cluster.request(at, path, options)).text);
};

/** Resolves with the headers. The body is read only as far as the caller does. */
const open = async (
  at: number,
  path: string,
  body: unknown,
  user = auditor,
): Promise<IncomingMessage> => {
  const options = { method: 'POST', agent: false, ca: readFileSync(cluster.file.ca) };
  const headers = { authorization: user.bearer };
  const sent = request(nodeAt(at).url + path, { ...options, headers }).end(JSON.stringify(body));
  const [response] = await once(sent, 'response');
  return response;
};

type Step = (sql: string) => Promise<unknown>;

/** Begins a read-only transaction, whose steps go to each node in turn and return one value. */
const beginners: readonly ((
  turn: number,
) => Promise<{ step: Step; end: () => Promise<unknown> }>)[] = [
  async (turn) => {
    const { id, error } = await post(turn % 3, '/db/transaction/read-only', '');
    const step: Step = async (sql) => {
      const body = await post(++turn % 3, `/db/transaction/${id}`, [sql]);
      return error ?? body.error ?? body.results[0].values[0][0];
    };
    return { step, end: () => post(++turn % 3, `/db/transaction/${id}/commit`, '') };
  },
  async (turn) => {
    let baton: string | null = null;
    const step: Step = async (sql) => {
      const body = await post(
        ++turn % 3,
        '/v2/pipeline',
        { baton, requests: [execute(sql)] },
        local,
      );
      baton = body.baton;
      const [{ error, response }] = body.results;
      return error?.message ?? Number(response.result.rows[0]?.[0].value);
    };
    await step('BEGIN TRANSACTION READONLY');
    return { step, end: () => step('COMMIT') };
  },
];
const begin = (turn: number) => (beginners[turn % 2] ?? assert.fail())(turn);

const transfer = () =>
  cluster.execute(
    follower,
    [
      'UPDATE account SET cents = cents - 1 WHERE id = 0',
      'UPDATE account SET cents = cents + 1 WHERE id = 1',
    ],
    '?transaction',
  );

// A client that never reads is disconnected only after a timeout. Other tests run in the meantime.
describe('long reads', { concurrency: true }, () => {
  test('READ-03 a client that never reads keeps no reader from others, and is disconnected', async () => {
    const stalled = await Promise.all(
      [0, 1, 2, 3, 4, 5].map((at) => open(at % 3, '/db/query', [rowsSql(-1)], idler)),
    );
    assert.deepEqual(await cluster.query(follower, total), [[1000]]);
    assert.deepEqual((await post(follower, '/db/query', [total], idler)).results[0].values, [
      [1000],
    ]);
    await eventually('they have ended', async () => {
      return !(await runningAt(cluster, leader)).some(({ user }) => user === 'idler');
    });
    for (const response of stalled)
      await assert.rejects(response.toArray(), { code: 'ECONNRESET' });
  });

  describe('of clients that read', { concurrency: false }, () => {
    test('bank transfers commit beside 50 read transactions, each of which sees a constant total', async () => {
      const transactions = [];
      for (let at = 0; at < 50; at++) {
        // All stay open until the end, so a transfer that waited for one would never return.
        await transfer();
        transactions.push(await begin(at));
      }
      let isReading = true;
      const transfers = (async () => {
        do {
          await transfer();
          await pause(10);
        } while (isReading);
      })();
      const seen = await Promise.all(
        transactions.map(async ({ step, end }) => {
          const values = [];
          for (const id of [0, 1])
            values.push(await step(`SELECT cents FROM account WHERE id = ${id}`));
          values.push(await step(total));
          await end();
          return values;
        }),
      );
      isReading = false;
      await transfers;
      assert.deepEqual(
        seen,
        transactions.map((_, at) => [499 - at, 501 + at, 1000]),
      );
    });

    for (const [path, bodyOf, ending] of [
      ['/db/query', (sql: string) => [sql], '☃"]]}]}'],
      [
        '/v2/pipeline',
        (sql: string) => ({ requests: [execute(sql)] }),
        '"type":"ok"}],"baton":"initial","base_url":null}',
      ],
    ] as const) {
      test(`BIG-12 ${resultMib} MiB from ${path} pass through a follower in bounded memory, beside writes`, async (context) => {
        const { term } = await cluster.waitForLeader();
        await post(follower, path, bodyOf('SELECT 1'));
        const pids = cluster.file.nodes.flatMap(({ pid }) => processTreeOf(pid));
        const sizes = () => pids.map((pid) => residentBytesOf(pid, systemFiles));
        const initial = sizes();
        const rows = (resultMib * mib) / 512;
        let [bytes, chunks, growth] = [0, 0, 0];
        let end = Buffer.alloc(0);
        const startedMs = performance.now();
        for await (const chunk of await open(follower, path, bodyOf(rowsSql(rows)))) {
          bytes += chunk.length;
          end = Buffer.concat([end, chunk]).subarray(-1000);
          if (++chunks % 64 === 0)
            growth = Math.max(growth, ...sizes().map((size, at) => size - (initial[at] ?? 0)));
          if (chunks % 1024 === 0) await transfer();
        }
        const seconds = ((performance.now() - startedMs) / 1000).toFixed(1);
        context.diagnostic(
          `${bytes} bytes in ${seconds} s; the largest growth was ${growth >> 20} MiB`,
        );
        assert.ok(end.toString().endsWith(ending) && end.includes(String(rows)), end.toString());
        assert.ok(bytes > 0.99 * resultMib * mib);
        assert.ok(growth < 100 * mib);
        assert.equal((await cluster.waitForLeader()).term, term);
      });
    }
  });
});

test('READ-04 the write-ahead log stays bounded under transactions that always overlap', async () => {
  const { data } = nodeAt(leader);
  const oldest = await begin(0);
  let current = await begin(0);
  let [largest, bytes] = [0, 0];
  while (bytes >= largest) {
    await cluster.execute(leader, [`REPLACE INTO filler VALUES (1, randomblob(${8 * mib}))`]);
    const previous = current;
    current = await begin(0);
    await previous.end();
    largest = Math.max(largest, bytes);
    bytes = readWalBytes(data, systemFiles);
    assert.ok(bytes < 512 * mib);
  }
  assert.match(String(await oldest.step(total)), /write-ahead log/);
});

test('BIG-12 a result whose node is killed ends with an error, and so does its transaction', async () => {
  const transaction = await post(follower, '/db/transaction/read-only', '');
  const response = await open(follower, '/db/query', [rowsSql(-1)]);
  process.kill(nodeAt(leader).pid, 'SIGKILL');
  const { results, error } = JSON.parse(Buffer.concat(await response.toArray()).toString());
  assert.deepEqual([results[0].values, results[0].error], [null, error]);
  assert.match(error, /start again/);
  assert.equal(
    (await post(follower, `/db/transaction/${transaction.id}`, [total])).code,
    'transaction_ended',
  );
});
