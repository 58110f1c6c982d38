// Listing and killing running requests, and the redaction of their SQL.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { JobSignal } from '#protocol/backend.ts';
import type { Backend } from '#service/backend.ts';
import { redactSql, type SlowRequest } from '#service/running-requests.ts';
import { jsonOf, openTestApiServer, type TestApiServer } from '#test/http/test-api-server.ts';

const user = 'admin';

interface ListedQuery {
  readonly id: string;
  readonly user: string;
  readonly state: string;
  readonly text: string;
  readonly statements: number;
}

const listQueries = async ({ send }: TestApiServer): Promise<readonly ListedQuery[]> => {
  const response = await send('GET', '/queries', { user: 'only-status' });
  assert.equal(response.status, 200, response.text);
  return (jsonOf(response) as { readonly queries: readonly ListedQuery[] }).queries;
};

/** Waits for the only running request to reach a state. */
const waitForState = async (apiServer: TestApiServer, state: string): Promise<ListedQuery> => {
  for (;;) {
    const [query] = await listQueries(apiServer);
    if (query?.state === state) return query;
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
};

const codeOf = (text: string): string => (JSON.parse(text) as { readonly code: string }).code;

/** An API server whose reads complete when the test releases them. */
const openWithPausedReads = async (
  context: TestContext,
): Promise<{
  readonly apiServer: TestApiServer;
  readonly signals: readonly JobSignal[];
  readonly finishReads: () => void;
}> => {
  const apiServer = await openTestApiServer(context);
  const pendingReads: ((reply: Awaited<ReturnType<Backend['read']>>) => void)[] = [];
  const signals: JobSignal[] = [];
  apiServer.backend.read = (_request, signal) => {
    signals.push(signal);
    return new Promise((resolve) => pendingReads.push(resolve));
  };
  const rows = { json: Buffer.from('{}'), hasMore: false, schemaIndex: 0 } as const;
  return {
    apiServer,
    signals,
    finishReads: () => {
      for (const done of pendingReads.splice(0)) done({ ...rows, microseconds: 1 });
    },
  };
};

test('a running read is listed by request id, and killing it returns a coded error', async (context) => {
  const { apiServer, signals, finishReads } = await openWithPausedReads(context);
  const read = apiServer.send('POST', '/db/query', {
    user: 'only-query',
    body: '[["SELECT ? + 12345, \'secret\'",1],"SELECT 2"]',
  });
  const query = await waitForState(apiServer, 'reading');
  const { user: owner, text, statements } = query;
  assert.deepEqual([owner, text, statements], ['only-query', 'SELECT ? + ?, ?', 2]);
  const killResponse = await apiServer.send('DELETE', `/queries/${query.id}`, {
    user: 'only-kill',
  });
  assert.equal(killResponse.status, 200, killResponse.text);
  const response = await read;
  assert.equal(response.status, 409);
  assert.equal(codeOf(response.text), 'killed');
  assert.equal(response.headers['x-request-id'], query.id);
  assert.equal(signals[0]?.aborted, true, 'the reader job was cancelled');
  finishReads();
  assert.deepEqual(await listQueries(apiServer), []);
  const again = await apiServer.send('DELETE', `/queries/${query.id}`, { user: 'only-kill' });
  assert.equal(codeOf(again.text), 'not_found');
});

test('a write killed during authorization never reaches the log', async (context) => {
  const apiServer = await openTestApiServer(context);
  let resumeAuthorization: (() => void) | undefined;
  const { authorize } = apiServer.backend;
  apiServer.backend.authorize = (...call) =>
    new Promise((resolve) => {
      resumeAuthorization = () => resolve(authorize(...call));
    });
  const write = apiServer.send('POST', '/db/execute', { user, body: '["CREATE TABLE t(a)"]' });
  const { id } = await waitForState(apiServer, 'authorizing');
  assert.equal((await apiServer.send('DELETE', `/queries/${id}`, { user })).status, 200);
  const response = await write;
  assert.equal(response.status, 409);
  assert.match(response.text, /"code":"killed".*"applied":"no"/);
  apiServer.backend.authorize = authorize;
  resumeAuthorization?.();
  const tables = await apiServer.send('GET', '/db/query?q=SELECT+count(*)+FROM+sqlite_schema', {
    user,
  });
  assert.match(tables.text, /\[\[0\]\]/);
  assert.equal(apiServer.backend.calls.propose, 0);
});

test('the API server refuses to kill a proposed write', async (context) => {
  const apiServer = await openTestApiServer(context);
  let resumeProposal: (() => void) | undefined;
  const { propose } = apiServer.backend;
  apiServer.backend.propose = (proposal) =>
    new Promise((resolve) => {
      resumeProposal = () => resolve(propose(proposal));
    });
  const write = apiServer.send('POST', '/db/execute', { user, body: '["CREATE TABLE t(a)"]' });
  const { id } = await waitForState(apiServer, 'proposed');
  const refused = await apiServer.send('DELETE', `/queries/${id}`, { user });
  assert.equal(refused.status, 409);
  assert.match(refused.text, /"code":"not_killable".*"applied":"no"/);
  resumeProposal?.();
  assert.equal((await write).text, '{"results":[{}]}');
});

test('a forwarded request is listed on both nodes under one id, and killed on the leader', async (context) => {
  const follower = await openTestApiServer(context);
  const leaderServer = await openTestApiServer(context);
  const leader = { name: 'n2', apiUrl: 'https://127.0.0.1:4003', peerAddress: '127.0.0.1:4004' };
  follower.backend.viewOverrides = { role: 'follower', leader };
  follower.backend.leaderApiServer = leaderServer.apiServer.serveForwarded;
  leaderServer.backend.read = () => new Promise(() => {});
  const read = follower.send('GET', '/db/query?q=SELECT+1', { user });
  const onFollower = await waitForState(follower, 'forwarded');
  const onLeader = await waitForState(leaderServer, 'reading');
  assert.equal(onFollower.id, onLeader.id);
  const refused = await follower.send('DELETE', `/queries/${onFollower.id}`, { user });
  assert.equal(codeOf(refused.text), 'not_killable');
  assert.equal(
    (await leaderServer.send('DELETE', `/queries/${onFollower.id}`, { user })).status,
    200,
  );
  const response = await read;
  assert.equal(response.status, 409);
  assert.equal(codeOf(response.text), 'killed');
});

test('AUD-01 a kill is audited beforehand, with request id and user', async (context) => {
  const apiServer = await openTestApiServer(context);
  await apiServer.send('DELETE', '/queries/one-7', { user: 'only-kill' });
  await apiServer.send('DELETE', '/queries/one-7', { user: 'only-status' });
  const lines = apiServer.audited
    .filter(({ event }) => event !== 'login')
    .map(({ event, user: actor, action, code = '' }) =>
      `${event} ${actor} ${action} ${code}`.trim(),
    );
  assert.deepEqual(lines, [
    'administration only-kill DELETE /queries/one-7',
    'administered only-kill DELETE /queries/one-7 not_found',
    'denied only-status DELETE /queries/one-7 permission_denied',
  ]);
});

test('a wrong method on /queries/:id is 405 with Allow, and a longer path is 404', async (context) => {
  const { send } = await openTestApiServer(context);
  const get = await send('GET', '/queries/x', { user });
  assert.equal(get.status, 405);
  assert.equal(get.headers.allow, 'DELETE');
  assert.equal((await send('DELETE', '/queries', { user })).status, 405);
  assert.equal((await send('DELETE', '/queries/', { user })).status, 404);
  assert.equal((await send('DELETE', '/queries/x/y', { user })).status, 404);
});

test("the slow log keeps quoted names if the request's own option makes them names", async (t) => {
  const texts: string[] = [];
  let now = 0;
  const { send } = await openTestApiServer(t, {
    apiServer: {
      nowMs: () => ++now,
      slowMs: 1,
      doubleQuotedStrings: true,
      onSlow: ({ text }) => texts.push(text),
    },
  });
  const sql = 'select "name" from "sqlite_schema"';
  const requests = [{ type: 'execute', stmt: { sql } }, { type: 'close' }];
  await send('POST', '/v2/pipeline', { user, body: JSON.stringify({ requests }) });
  await send('POST', '/db/query', { user, body: JSON.stringify([sql]) });
  assert.deepEqual(texts, [sql, 'select ? from ?']);
});

test('LEAK-01 only slow requests are logged, with their values redacted', async (context) => {
  const slow: SlowRequest[] = [];
  let now = 0;
  const apiServer = await openTestApiServer(context, {
    apiServer: { nowMs: () => now, slowMs: 1000, onSlow: (query) => slow.push(query) },
  });
  const { read } = apiServer.backend;
  await apiServer.send('POST', '/db/query', { user, body: '[["SELECT ?","swordfish"]]' });
  assert.equal(slow.length, 0);
  apiServer.backend.read = (request, signal) => {
    now += 1000;
    return read(request, signal);
  };
  await apiServer.send('POST', '/db/query', {
    user,
    body: '[["SELECT \'swordfish\', ?, x\'00ff\'","swordfish"]]',
  });
  assert.equal(slow.length, 1);
  assert.equal(slow[0]?.text, 'SELECT ?, ?, ?');
  assert.equal(slow[0]?.ms, 1000);
  assert.equal(slow[0]?.user, user);
  assert.doesNotMatch(JSON.stringify(slow), /swordfish/);
  const samples = apiServer.apiServer.samples().filter(({ name }) => name.includes('slow'));
  assert.deepEqual(
    samples.map(({ value }) => value),
    [1],
  );
});

test('listed SQL is truncated and has no values, comments or control characters', () => {
  const redact = (text: string): string => redactSql(text, false);
  assert.equal(
    redact("INSERT INTO t1(a, \"b 2\") VALUES('it''s', 1.5e-3,-7, x'ab', ?1, :p2)"),
    'INSERT INTO t1(a, "b 2") VALUES(?, ?,-?, ?, ?1, :p2)',
  );
  assert.equal(redact("SELECT 1 -- 'password'\n, /* hidden */ a\u001b[31m"), 'SELECT ? , a [31m');
  assert.equal(redact("SELECT 'unterminated secret"), 'SELECT ?');
  assert.equal(redact('SELECT .5, 0xff, [1 name], `2`'), 'SELECT ?, ?, [1 name], `2`');
  assert.equal(redactSql('SELECT "secret", a', true), 'SELECT ?, a');
  assert.equal(redact('x'.repeat(300)), `${'x'.repeat(200)}…`);
  assert.equal(redact(`SELECT '${'s'.repeat(5000)}', 'behind'`), 'SELECT ?…');
  assert.equal(redact(''), '');
});
