// Runs history.ts against the real API server, sequencer and writer, in this process.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openTestApiServer } from '#test/http/test-api-server.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { History, type Send, schema } from './history.ts';

test('concurrent transactions give the results of running one by one in the order of the log', async (t) => {
  const server = await openTestApiServer(t, { foreignKeys: true });
  const send: Send = async (method, path, statements, key) => {
    const body = statements === undefined ? '' : JSON.stringify(statements);
    const headers = key === undefined ? {} : { 'idempotency-key': key };
    return JSON.parse((await server.send(method, path, { user: 'admin', body, headers })).text);
  };
  await send('POST', '/db/execute', schema);
  const history = new History(send);
  const { counts } = history;
  const goesOn = (): boolean =>
    counts.commits < (isFullSize ? 10_000 : 350) || counts.conflicts < 20;
  await Promise.all([1, 2, 3, 4, 5, 6].map((seed) => history.runClient(seed, goesOn)));
  t.diagnostic(JSON.stringify(counts));
  await history.check(
    async (sql) => (await send('POST', '/db/query', [sql]))?.results?.[0]?.values ?? [],
  );
  assert.equal(counts.lost, 0);
});
