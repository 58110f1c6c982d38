// Nodes of different releases exchange these messages, so their layout is fixed.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { atOnce } from '#base/sliced.ts';
import { decodeForwardRequest, encodeForwardRequest, isReadOnly } from '#protocol/forward.ts';
import { encodeLoadStep, loadIdBytes } from '#protocol/load-step.ts';
import {
  type DataReply,
  type DataRequest,
  defaultOptions,
  resultOf,
} from '#service/data-request.ts';
import { flattenReply, messageOf, requestOf, unflattenReply } from '#service/forwarded-request.ts';
import { RunningRequest } from '#service/running-requests.ts';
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

test('replies travel as the texts that every release sends and expects', () => {
  const opened = { kind: 'opened', id: 'a', idleMs: 1, totalMs: 2, blockMs: 3 } as const;
  const openedText = '{"id":"a","idle_ms":1,"total_ms":2,"block_ms":3}';
  const ending = { ...resultOf(Buffer.from('{}\n')), hasEndedTransaction: true };
  const ended = 'the statement ended its transaction';
  const cases: readonly [DataRequest['kind'], DataReply, json: string, error?: string][] = [
    ['transaction-open', opened, openedText],
    ['transaction-open', { ...opened, first: ending }, `${openedText}\n{}\n`, ended],
    ['read-begin', { ...opened, blockMs: undefined }, '{"id":"a","idle_ms":1,"total_ms":2}'],
    ['transaction-run', ending, '{}\n', ended],
    ['transaction-commit', { kind: 'committed', index: 0 }, '{"state":"committed","raft_index":0}'],
    ['transaction-commit', { kind: 'committed' }, '{"state":"committed"}'],
    ['transaction-rollback', { kind: 'rolled-back' }, '{"state":"rolled_back"}'],
    ['stream-resume', { kind: 'stream', state: '{"é":1}' }, '{"é":1}'],
    ['describe', { kind: 'described', description: 'no such table' }, '"no such table"'],
  ];
  const withoutAbsent = (reply: object): unknown => JSON.parse(JSON.stringify(reply));
  for (const [kind, reply, json, error = ''] of cases) {
    const flat = flattenReply(reply, { ...defaultOptions, isStream: true });
    assert.deepEqual([Buffer.from(flat.json).toString(), flat.error], [json, error]);
    const received = { ...resultOf(Buffer.from(json), 0, error), servedBy: 'n2' };
    const expected = withoutAbsent({ ...reply, servedBy: 'n2' });
    assert.deepEqual(withoutAbsent(unflattenReply(kind, received)), expected);
  }
  assert.equal(flattenReply(ending, defaultOptions).error, '');
});
