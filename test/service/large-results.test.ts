// Results of more than one chunk, in both APIs, at the leader and through a follower.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { resultIdleMs } from '#base/limits.ts';
import { refused } from '#protocol/write-request.ts';
import { newUser } from '#test/e2e/support/token-users.ts';
import { eventually } from '#test/harness/wait.ts';
import {
  batch,
  codesOf,
  execute,
  HranaClient,
  type StreamResult,
} from '#test/http/hrana/client.ts';
import { openStream, SocketClient } from '#test/http/hrana/socket-client.ts';
import { credentialsOf, openTls } from '#test/http/raw-client.ts';
import { type TestApiServer, testUsers } from '#test/http/test-api-server.ts';
import { openServerPair, rowsSql } from './server-pair.ts';

/** Four chunks. */
const count = 3300;
const large = rowsSql(count);
const failsLate = rowsSql(count, `iif(x = ${count}, abs(-9223372036854775807 - 1), x)`);
const numbers = Array.from({ length: count }, (_, at) => at + 1);

interface Body {
  readonly results: readonly {
    readonly values?: readonly (readonly unknown[])[] | null;
    readonly rows?: readonly { readonly n: number }[];
    readonly error?: string;
  }[];
  readonly error?: string;
}

const query = async (server: TestApiServer, statements: readonly string[], path = '/db/query') => {
  const body = JSON.stringify(statements);
  const { text, headers } = await server.send('POST', path, { user: 'admin', body });
  return { ...(JSON.parse(text) as Body), isStreamed: headers['content-length'] === undefined };
};

type Rows = NonNullable<NonNullable<StreamResult['response']>['result']>['rows'];
const numbersOf = (rows: Rows): readonly number[] | undefined =>
  rows?.map(([first]) => Number(first?.value));
const stepsOf = (result: StreamResult | undefined) =>
  result?.response?.result?.step_results as readonly ({ rows: Rows } | null)[];

const assertIdle = (...servers: readonly TestApiServer[]): Promise<unknown> =>
  eventually('nothing is held', async () =>
    servers.every(({ apiServer, backend }) => apiServer.queries().length + backend.snapshots === 0),
  );

/** Sends a request for an endless result, and reads none of it. */
const stall = async (context: TestContext, server: TestApiServer, path: string, user = 'admin') => {
  const sql = rowsSql(-1);
  const body = JSON.stringify(path === '/db/query' ? [sql] : { requests: [execute(sql)] });
  const { socket, closed } = await openTls(context, server);
  socket.pause();
  socket.write(
    `POST ${path} HTTP/1.1\r\nHost: a\r\n${credentialsOf(user)}Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`,
  );
  return { socket, closed };
};

/** Resolves once the kernel's buffers are full, so that no further chunk is read. */
const waitForBackpressure = async (server: TestApiServer): Promise<void> => {
  let [chunks, unchanged] = [0, 0];
  await eventually('the reader waits', async () => {
    const isSending = server.apiServer.queries().every(({ state }) => state === 'sending');
    unchanged = isSending && chunks === server.backend.calls.readMore ? unchanged + 1 : 0;
    chunks = server.backend.calls.readMore;
    return server.backend.snapshots > 0 && unchanged >= 5;
  });
};

test('large results arrive whole and in order, and small ones in one piece', async (context) => {
  const { leader, follower } = await openServerPair(context);
  for (const server of [leader, follower]) {
    const { results, isStreamed } = await query(server, [large, 'SELECT x', 'SELECT 7', large]);
    const columns = results.map(({ values, error }) => error ?? values?.map(([first]) => first));
    assert.deepEqual(columns, [numbers, 'no such column: x', [7], numbers]);
    assert.equal(results[3]?.values?.at(-1)?.[1], `${'-'.repeat(495)}é☃`);
    assert.equal(isStreamed, true);
    const [objects] = (await query(server, [large], '/db/request?associative&timings')).results;
    assert.deepEqual(
      objects?.rows?.map(({ n }) => n),
      numbers,
    );
    const lookups = await query(server, Array(3000).fill(rowsSql(1)));
    assert.equal(lookups.results.filter(({ values }) => values?.length === 1).length, 3000);
    assert.equal(lookups.isStreamed, true);
    assert.equal((await query(server, [rowsSql(1000)])).isStreamed, false);
  }
  await assertIdle(leader, follower);
});

test('libSQL clients get large results from statements, batches and cursors', async (context) => {
  const { leader, follower } = await openServerPair(context);
  for (const server of [leader, follower]) {
    const steps = [large, 'SELECT x', large].map((sql) => ({ stmt: { sql } }));
    const [single, unwanted, atomic, loose, script] = await new HranaClient([server]).send(
      execute(large),
      execute(large, { want_rows: false }),
      batch([large, 'SELECT 7', large], 'BEGIN TRANSACTION READONLY'),
      { type: 'batch', batch: { steps } },
      { type: 'sequence', sql: large },
    );
    assert.deepEqual(numbersOf(single?.response?.result?.rows), numbers);
    assert.deepEqual(unwanted?.response?.result?.rows, []);
    const rowsOfSteps = (result?: StreamResult) =>
      stepsOf(result).map((step) => numbersOf(step?.rows));
    assert.deepEqual(rowsOfSteps(atomic), [[], numbers, [7], numbers, [], undefined]);
    assert.deepEqual(rowsOfSteps(loose), [numbers, undefined, numbers]);
    assert.deepEqual(script, { type: 'ok', response: { type: 'sequence' } });

    const body = JSON.stringify({ batch: { steps } });
    const { text } = await server.send('POST', '/v3/cursor', { user: 'admin', body });
    const [first, ...entries] = text
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line));
    const step = ['step_begin', ...numbers, 'step_end'];
    assert.deepEqual(
      entries.map(({ type, row }) => (type === 'row' ? Number(row[0].value) : type)),
      [...step, 'step_error', ...step],
    );
    const next = new HranaClient([server]);
    next.baton = first.baton;
    assert.equal(await next.value('SELECT 7'), '7');

    const stmt = JSON.stringify({ stmt: { sql: large } });
    const alone = await server.send('POST', '/v1/execute', { user: 'admin', body: stmt });
    assert.deepEqual(numbersOf(JSON.parse(alone.text).result.rows), numbers);
  }
  await assertIdle(leader, follower);
});

test('a WebSocket carries large results, and closing a cursor frees its snapshot', async (context) => {
  const ada = newUser('ada', { perms: ['query'] });
  const authFile = JSON.stringify([...testUsers, ada.entry]);
  const { leader, follower } = await openServerPair(context, { authFile });
  const client = new SocketClient(follower.port, { ca: follower.certificate.ca });
  context.after(() => client.socket.terminate());
  await client.hello(ada.bearer.slice('Bearer '.length));
  const begin = execute('BEGIN TRANSACTION READONLY');
  const results = await client.send(1, openStream, begin, execute(large), execute(failsLate));
  assert.deepEqual(codesOf(results), ['ok', 'ok', 'ok', 'SQLITE_ERROR']);
  assert.deepEqual(numbersOf(results[2]?.response?.result?.rows), numbers);
  const steps = [{ stmt: { sql: rowsSql(-1) } }];
  const partlyFetched = [
    { type: 'open_cursor', cursor_id: 1, batch: { steps } },
    { type: 'fetch_cursor', cursor_id: 1, max_count: 10 },
    { type: 'close_cursor', cursor_id: 1 },
  ];
  const after = await client.send(1, ...partlyFetched, execute('COMMIT'), ...partlyFetched);
  assert.deepEqual(new Set(codesOf(after)), new Set(['ok']));
  await assertIdle(leader, follower);
});

test('BIG-12 an error after the first chunk leaves an error and no rows', async (context) => {
  const reads = { rowsMax: count, bytesMax: 3_000_000, deadlineMs: 600_000 };
  const { leader, follower } = await openServerPair(context, { apiServer: { reads } });
  for (const server of [leader, follower]) {
    const cases = [
      [[failsLate], /^integer overflow$/],
      [[rowsSql(count + 1)], /more than 3300 rows.*db\.maxRows/],
      [[rowsSql(100), `SELECT text, text FROM (${large})`], /more than \d+ bytes.*db\.maxBytes/],
    ] as const;
    for (const [statements, message] of cases) {
      const { results, isStreamed } = await query(server, statements);
      assert.deepEqual([results.at(-1)?.values, isStreamed], [null, true]);
      assert.match(results.at(-1)?.error ?? '', message);
    }
    const { results } = await query(server, [failsLate, 'SELECT 7 AS n'], '/db/query?associative');
    assert.deepEqual(
      results.map(({ rows }) => rows),
      [[], [{ n: 7 }]],
    );
    const responses = await new HranaClient([server]).send(
      execute(failsLate),
      batch([failsLate, 'SELECT 1']),
      execute(rowsSql(-1)),
      execute('SELECT 1'),
    );
    assert.deepEqual(
      responses.map(({ error }) => error?.code),
      ['SQLITE_ERROR', 'SQLITE_ERROR', 'RESPONSE_TOO_LARGE', undefined],
    );
    const body = JSON.stringify({ batch: { steps: [{ stmt: { sql: failsLate } }] } });
    const { text } = await server.send('POST', '/v3/cursor', { user: 'admin', body });
    assert.match(text.slice(-200), /\n\{"type":"step_error","step":0,.*\n$/);
    assert.doesNotMatch(text, /step_end/);
  }
  await assertIdle(leader, follower);
});

test('BIG-12 the loss of the leader after the first chunk leaves an error and no rows', async (context) => {
  const { leader, follower } = await openServerPair(context);
  const loseLeaderAfterOneReply = (): void => {
    follower.backend.refusal = undefined;
    follower.backend.leaderApiServer = (request) => {
      follower.backend.refusal = refused('unreachable', 'the connection was closed');
      return leader.apiServer.serveForwarded(request);
    };
  };
  loseLeaderAfterOneReply();
  const { results, error } = await query(follower, [large, 'SELECT 1']);
  assert.deepEqual(
    results.map((result) => [result.values, result.error]),
    [[null, error]],
  );
  assert.match(error ?? '', /the node n1, which cannot be reached/);
  loseLeaderAfterOneReply();
  const [result] = await new HranaClient([follower]).send(execute(large));
  assert.equal(result?.error?.code, 'TRANSACTION_CLOSED');
});

for (const path of ['/db/query', '/v2/pipeline']) {
  test(`READ-03 a client of ${path} that does not read stops the reader, and frees it by leaving`, async (context) => {
    const { leader, follower } = await openServerPair(context);
    for (const server of [leader, follower]) {
      leader.backend.calls.readMore = 0;
      const { socket } = await stall(context, server, path);
      await waitForBackpressure(leader);
      assert.ok(leader.backend.calls.readMore < 100, 'only the buffers of the kernel were filled');
      socket.destroy();
      await assertIdle(leader, follower);
    }
  });
}

test('READ-03 an unread result ends when it is killed, its user is removed, or time passes', async (context) => {
  let skippedMs = 0;
  const nowMs = (): number => performance.now() + skippedMs;
  const { leader, follower } = await openServerPair(context, { apiServer: { nowMs } });
  const interruptions = [
    [() => leader.apiServer.kill(leader.apiServer.queries()[0]?.id ?? ''), /permission kill/],
    [
      () => {
        skippedMs += resultIdleMs;
      },
      /was not fetched within/,
    ],
    [
      () => {
        leader.writeAuthFile(JSON.stringify([testUsers[0]]));
        leader.auth.reload();
      },
      /does not accept this user/,
    ],
  ] as const;
  for (const [interrupt, message] of interruptions) {
    const { socket } = await stall(context, follower, '/db/query', 'only-query');
    await waitForBackpressure(leader);
    interrupt();
    await assertIdle(leader);
    let end = '';
    socket.resume().on('data', (chunk: Buffer) => {
      end = (end + chunk.toString()).slice(-1000);
    });
    await eventually('the response ends', async () => end.endsWith('\r\n0\r\n\r\n'));
    assert.match(end, /"values":null,"error"/);
    assert.match(end, message);
  }
});
