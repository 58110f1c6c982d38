// Nodes of different releases exchange these messages, so their layout is fixed.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { atOnce } from '#base/sliced.ts';
import { type DataRequest, defaultOptions } from '#http/service/data-request.ts';
import { messageOf, requestOf } from '#http/service/forwarded-request.ts';
import { RunningRequest } from '#http/service/running-requests.ts';
import { decodeForwardRequest, encodeForwardRequest, isReadOnly } from '#protocol/forward.ts';
import { encodeLoadStep, loadIdBytes } from '#protocol/load-step.ts';
import { testCaller } from './support.ts';

test("a stream's state and a load's step travel as the parameters of an empty statement", () => {
  const leaderBaton = crypto.randomUUID();
  const heldBaton = `n2.1.${'a'.repeat(22)}`;
  const load = Buffer.alloc(loadIdBytes);
  const step = { kind: 'lock', load, user: 'ada', requestId: 'r' } as const;
  const cases: readonly [DataRequest, parameters: unknown[], transactionId: string][] = [
    [{ kind: 'stream-save', baton: leaderBaton, state: '{}' }, [leaderBaton, '{}'], ''],
    [{ kind: 'stream-resume', baton: heldBaton }, [heldBaton, ''], heldBaton],
    [{ kind: 'load-step', step }, [encodeLoadStep(step)], ''],
  ];
  for (const [request, positional, transactionId] of cases) {
    const running = new RunningRequest(testCaller(), request, defaultOptions, () => 0);
    const message = messageOf(running, 'weak', 1000);
    assert.deepEqual(message.texts, ['']);
    assert.deepEqual(message.statements, [{ text: 0, positional, named: [] }]);
    assert.equal(message.transactionId, transactionId);
    const received = requestOf(atOnce(decodeForwardRequest(atOnce(encodeForwardRequest(message)))));
    assert.partialDeepStrictEqual(received, request);
  }
});

test('PEER-05 a message that the node has admitted as read-only cannot become a write', () => {
  const load = Buffer.alloc(loadIdBytes);
  const writes: readonly DataRequest[] = [
    { kind: 'load-step', step: { kind: 'lock', load, user: 'ada', requestId: 'r' } },
    { kind: 'transaction-open' },
    { kind: 'stream-save', baton: crypto.randomUUID(), state: '{}' },
    { kind: 'stream-resume', baton: crypto.randomUUID() },
  ];
  for (const request of writes) {
    const running = new RunningRequest(testCaller(), request, defaultOptions, () => 0);
    const forged = { ...messageOf(running, 'weak', 1000), transactionId: `n2.1.${'a'.repeat(22)}` };
    assert.ok(isReadOnly(forged));
    assert.throws(() => requestOf(forged), { code: 'bad_request' }, request.kind);
  }
});
