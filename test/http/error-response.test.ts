// Error statuses and bodies.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { CodedError, type ErrorCode, errorDescriptions } from '#base/errors.ts';
import { errorResponseFrom, renderErrorBody, statusOf } from '#http/error-response.ts';

test('response statuses match docs/reference/errors.md', () => {
  const page = readFileSync(new URL('../../docs/reference/errors.md', import.meta.url), 'utf8');
  const rows = [...page.matchAll(/^\| `([a-z_]+)` \| (\d+|none) \|/gm)];
  assert.equal(rows.length, Object.keys(errorDescriptions).length);
  for (const [, code, status] of rows) {
    const expected = status === 'none' ? 500 : Number(status);
    assert.equal(statusOf(code as ErrorCode), expected, code);
  }
});

test('an uncoded error is not described to clients', () => {
  const response = errorResponseFrom(new TypeError('x of undefined'));
  assert.equal(response.code, 'internal');
  assert.doesNotMatch(response.message, /undefined/);
});

test('an error body has the hint, `applied` and the request id', () => {
  const error = new CodedError('queue_full', 'Full', { hint: 'Wait', applied: 'no' });
  assert.equal(
    renderErrorBody(errorResponseFrom(error), 'id-1').toString(),
    '{"error":"Full. Wait","code":"queue_full","requestId":"id-1","applied":"no"}',
  );
});
