// Single requests that could block the API server or its queue, or leak information.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { CodedError } from '#base/errors.ts';
import { prettyJson } from '#http/go-json.ts';
import { firstPlaceholder, withPlaceholders } from '#http/json-scan.ts';
import { WriteQueue } from '#http/queue/write-queue.ts';
import { queueDefaults } from '#test/config/support.ts';
import { testCaller } from '#test/service/support.ts';
import { openTestApiServer } from './test-api-server.ts';

test('pretty output matches JSON.stringify, and a large result stays compact', async (t) => {
  await fc.assert(
    fc.property(
      fc.jsonValue(),
      (value) => prettyJson(JSON.stringify(value)) === JSON.stringify(value, undefined, 4),
    ),
  );
  const { send } = await openTestApiServer(t);
  const response = await send('GET', '/db/query?pretty&q=SELECT+hex(zeroblob(5000000))', {
    user: 'admin',
  });
  assert.match(response.text.slice(0, 30), /^\{"results":\[\{"columns"/);
});

test('number placeholders preserve the validity and meaning of JSON', async () => {
  const parse = (text: string, numbers?: readonly string[]): unknown => {
    try {
      return JSON.parse(text, (_key, value: unknown) =>
        numbers && typeof value === 'number' && Math.abs(value) >= firstPlaceholder
          ? Number(numbers[Math.abs(value) - firstPlaceholder])
          : value,
      );
    } catch {
      return 'no JSON';
    }
  };
  const part = fc.constantFrom(
    ...'1 0 .0 e 3 - , , " \\ true 1000000000000000 999999999999999 .99'.split(' '),
  );
  const texts = fc.oneof(
    fc.json(),
    fc.array(part, { maxLength: 6 }).map((parts) => `[${parts.join('')}]`),
  );
  await fc.assert(
    fc.property(texts, fc.constantFrom(1, -1), (source, sign) => {
      const numbers: string[] = [];
      const keep = (literal: string) => sign * (firstPlaceholder + numbers.push(literal) - 1);
      const text = withPlaceholders(source, keep);
      assert.deepEqual(parse(text, numbers), parse(source));
    }),
    { numRuns: 10_000 },
  );
});

test('a full queue of refused writes drains', async () => {
  const depth = 10_000;
  const queue = new WriteQueue({
    ...queueDefaults,
    depth,
    batch: depth,
    firstSequence: 1n,
    nowMs: () => 0,
    onFailure: () => undefined,
    data: { run: () => Promise.reject(new CodedError('permission_denied', 'no')) },
  });
  const write = { caller: testCaller(), texts: [], statements: [], atomic: true, bytes: 1 };
  await Promise.all(Array.from({ length: depth }, async () => (await queue.push(write)).written));
  assert.equal(queue.failuresTotal, depth);
});

test('only administrators are shown why a queued statement failed', async (t) => {
  const { send } = await openTestApiServer(t);
  await send('POST', '/db/execute?queue&wait', { user: 'admin', body: `["VALUES (1 'secret')"]` });
  const queueStatusFor = async (user: string) =>
    (await send('GET', '/status?key=http.queue', { user })).text;
  assert.match(await queueStatusFor('admin'), /secret/);
  assert.doesNotMatch(await queueStatusFor('only-status'), /secret/);
});

test('a load with a refused statement applies nothing', async (t) => {
  const { send } = await openTestApiServer(t);
  const body = "BEGIN; CREATE TABLE k(a); COMMIT; ATTACH 'x' AS y";
  const response = await send('POST', '/db/load', {
    user: 'admin',
    body,
    headers: { 'Content-Type': 'text/plain' },
  });
  assert.match(response.text, /"applied":"no"/);
  const after = await send('GET', '/db/query?q=SELECT+*+FROM+k', { user: 'admin' });
  assert.match(after.text, /no such table: k/);
});

test('an unauthenticated client cannot put a long path into the logs', async (t) => {
  const { send, denials, audited } = await openTestApiServer(t);
  await send('DELETE', `/queries/a#${'a'.repeat(5000)}`);
  assert.equal(denials.length, 1);
  assert.ok(JSON.stringify([denials, audited]).length < 1000);
});
