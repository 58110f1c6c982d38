// Calls between nodes: their errors, and messages that do not match their schemas.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { createCallNetwork } from './local-calls.ts';

const timeoutMs = 1000;

test('method numbers are unique', () => {
  const numbers = Object.values(peerCalls).map(({ method }) => method);
  assert.equal(new Set(numbers).size, numbers.length);
});

test("a handler's error is thrown at the caller, with its code and details", async () => {
  const callsOf = createCallNetwork();
  const details = { hint: 'Wait.', applied: 'unknown' } as const;
  callsOf('n2').serve(peerCalls.leave, (_request, from) => {
    throw new CodedError('timeout', `${from} is too early`, details);
  });
  await assert.rejects(callsOf('n1').call('n2', peerCalls.leave, null, timeoutMs), {
    code: 'timeout',
    message: 'n1 is too early',
    details,
  });
});

test('a call without a leader or a handler fails, and was not applied', async () => {
  const calls = createCallNetwork()('n1');
  for (const [to, code] of [
    [undefined, 'no_leader'],
    ['n2', 'unreachable'],
  ] as const) {
    const call = calls.call(to, peerCalls.leave, null, timeoutMs);
    await assert.rejects(call, { code, details: { applied: 'no' } });
  }
});

test('a malformed request never reaches its handler, nor a malformed reply its caller', async () => {
  const callsOf = createCallNetwork();
  callsOf('n2').serve(peerCalls.requestSnapshot, () => assert.fail());
  for (const request of ['', '{', '-1', '"7"', '{"index":7}']) {
    const bytes = Buffer.from(request);
    const reply = await callsOf('n1').callBytes('n2', peerCalls.requestSnapshot, bytes, timeoutMs);
    assert.match(reply.toString(), /"bad_request"/, request);
  }
  for (const reply of ['', 'null', '{}', '{"reply":-1}', '{"reply":null}', '{"error":{}}']) {
    callsOf('n2').serveBytes(peerCalls.readIndex, async () => Buffer.from(reply));
    const call = callsOf('n1').call('n2', peerCalls.readIndex, null, timeoutMs);
    await assert.rejects(call, { code: 'unreachable', details: { applied: 'unknown' } }, reply);
  }
});
