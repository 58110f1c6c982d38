// The choice of the next leader, and transfers that another voter requests.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { createCallNetwork } from '#test/cluster/peers/local-calls.ts';
import { createLeadership } from './support.ts';

test('the successor has the longest log, and is reachable, not stalled and eligible', () => {
  assert.equal(createLeadership().leadership.successor(), 'n4');
  assert.equal(createLeadership({ down: 'n4' }).leadership.successor(), 'n3');
  assert.equal(createLeadership({ stalled: 'n4' }).leadership.successor(), 'n3');
  assert.equal(
    createLeadership().leadership.successor((name) => name === 'n2'),
    'n2',
  );
  assert.equal(
    createLeadership().leadership.successor(() => false),
    undefined,
  );
});

test("a peer's request for leadership is checked like an operator's", async () => {
  const callsOf = createCallNetwork();
  const { leadership, events } = createLeadership({ down: 'n3' }, callsOf('n1'));
  const request = (to: string) => callsOf('n2').call('n1', peerCalls.transferLeadership, to, 1000);
  await assert.rejects(request('n3'), { code: 'unreachable', message: 'n3 cannot be reached' });
  await assert.rejects(request('n9'), { code: 'bad_request' });
  assert.deepEqual(events, []);
  await request('n2');
  await leadership.handOver();
  await request('');
  assert.deepEqual(events, ['n2', 'n4']);
});

test('a planned transfer waits for the open transaction, and one for a fault does not', async () => {
  const { leadership, sequencer, events } = createLeadership();
  sequencer.mayTransfer = false;
  await leadership.stepDown('n2', 0);
  await assert.rejects(leadership.stepDown('n3', 0), { code: 'not_ready' });
  await leadership.resign();
  assert.deepEqual(events, ['n4']);
  sequencer.mayTransfer = true;
  await leadership.handOver();
  assert.deepEqual(events, ['n4', 'n2']);
});

test('stepping down fails if the successor does not take over', async () => {
  await assert.rejects(createLeadership().leadership.stepDown('n2', 60_000), {
    code: 'unreachable',
    message: 'n2 did not take over',
  });
});

test('a planned transfer serves until a voter has applied the log, and chooses that one', async (t) => {
  const callsOf = createCallNetwork();
  const { leadership, sequencer, events } = createLeadership(
    { catchUpMs: 3_600_000 },
    callsOf('n1'),
  );
  const pause = t.mock.method(sequencer, 'pause');
  const pausesWhenAsked: number[] = [];
  callsOf('n2').serve(peerCalls.describe, () => {
    pausesWhenAsked.push(pause.mock.callCount());
    return { version: '', apiUrl: '', appliedIndex: pausesWhenAsked.length < 3 ? 6 : 7 };
  });
  await leadership.handOver();
  assert.deepEqual([events, pausesWhenAsked], [['n2'], [0, 0, 0, 1]]);
});

test('a stop waits no longer than raft.catchUpMs', async () => {
  const { leadership, events } = createLeadership({ catchUpMs: 5000 });
  await leadership.prepareToStop();
  await leadership.handOver();
  assert.deepEqual(events, ['n4']);
});
