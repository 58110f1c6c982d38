// The last step of a chunked load, when it is refused or its response is lost.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { commandKindOf } from '#protocol/command-kind.ts';
import { refusedFileResult } from '#protocol/load-errors.ts';
import { decodeLoadStep } from '#protocol/load-step.ts';
import { resultOf } from '#service/data-request.ts';
import { LoadReplication } from '#service/load.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';

test('a refused last step does not block the next load', async (t) => {
  const apiServer = await openTestApiServer(t);
  const { backend } = apiServer;
  const propose = backend.propose.bind(backend);
  let refusals = 1;
  t.mock.method(backend, 'propose', async (...[proposal]: Parameters<typeof propose>) => {
    const { command } = proposal;
    if (
      commandKindOf(command) === 'load-step' &&
      decodeLoadStep(command).kind === 'database' &&
      refusals-- > 0
    ) {
      return { kind: 'refused', code: 'disk_full', message: 'not now', applied: 'no' };
    }
    return propose(proposal);
  });
  const body = `BEGIN; CREATE TABLE t(a); INSERT INTO t VALUES('${'x'.repeat(5_000_000)}'); COMMIT`;
  const load = () => apiServer.send('POST', '/db/load?plan=copy', { user: 'admin', body });
  assert.match((await load()).text, /not now/);
  const again = await load();
  assert.equal(again.status, 200, again.text);
});

test('a load whose last reply was lost and which replicas have forgotten has an unknown outcome', async () => {
  const replies = [
    resultOf(Buffer.alloc(0), 1),
    new CodedError('leadership_lost', 'lost', { applied: 'unknown' }),
    resultOf(Buffer.alloc(0), 9, 'another load replaced it; load it again'),
    resultOf(Buffer.alloc(0), 10),
  ];
  const sending = new LoadReplication(
    { user: 'ada', requestId: 'r' },
    () => 0,
    async () => {
      const reply = replies.shift() ?? assert.fail();
      if (reply instanceof CodedError) throw reply;
      return reply;
    },
  ).send({
    baseIndex: 0,
    bytes: 1,
    digest: Buffer.alloc(32),
    read: () => Promise.resolve(Buffer.alloc(1)),
  });
  await assert.rejects(sending, { code: 'result_lost', details: { applied: 'unknown' } });
});

test('a file that the replicas refuse is a bad request, and another refusal may pass', async () => {
  for (const [json, code] of [
    [refusedFileResult, 'bad_request'],
    [Buffer.alloc(0), 'queue_full'],
  ] as const) {
    const sending = new LoadReplication(
      { user: 'ada', requestId: 'r' },
      () => 0,
      () => Promise.resolve(resultOf(json, 1, 'a reason')),
    ).send({ baseIndex: 0, bytes: 0, digest: Buffer.alloc(32), read: () => assert.fail() });
    await assert.rejects(sending, { code });
  }
});

test('SQL text whose result was lost is not reported as applied', async (t) => {
  const { send, backend } = await openTestApiServer(t);
  const lost = { code: 'result_lost', message: 'it was applied', applied: 'yes' } as const;
  backend.refuseProposals = { kind: 'refused', ...lost };
  const { text } = await send('POST', '/db/load', { user: 'admin', body: 'CREATE TABLE t(a);' });
  assert.match(text, /whether a statement failed.*"code":"result_lost".*"applied":"unknown"/);
});
