// Planned transfers, also at the request of another voter.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { createCallNetwork } from '#test/cluster/peers/local-calls.ts';
import { createLeadership } from './support.ts';

const description = { version: '', apiUrl: '', applyingMs: 0, hasProfile: true };

test('a planned transfer takes the best voter that is reachable, even if none can write', async () => {
  const successorWith = async (conditions: Parameters<typeof createLeadership>[0]) => {
    const { leadership, events } = createLeadership({ catchUpMs: 3_600_000, ...conditions });
    await leadership.handOver();
    return events;
  };
  assert.deepEqual(await successorWith({ catchUpMs: 0 }), ['n4']);
  assert.deepEqual(await successorWith({ catchUpMs: 0, down: 'n4' }), ['n3']);
  assert.deepEqual(await successorWith({ unfit: ['n2', 'n3', 'n4'] }), ['n4']);
});

test('a voter that is still applying at the deadline gets the leadership only at a stop', async () => {
  const callsOf = createCallNetwork();
  const { leadership, events } = createLeadership({}, callsOf('n1'));
  const applying = { ...description, appliedIndex: 6, applyingMs: 1000 };
  callsOf('n4').serve(peerCalls.describe, () => applying);
  await assert.rejects(leadership.stepDown('n4', 1000), { code: 'not_ready' });
  await leadership.prepareToStop();
  await leadership.handOver();
  assert.deepEqual(events, ['n4']);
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

test('a planned transfer waits for the open transaction', async () => {
  const { leadership, sequencer, events } = createLeadership();
  sequencer.mayTransfer = false;
  await leadership.stepDown('n2', 0);
  await assert.rejects(leadership.stepDown('n3', 0), { code: 'not_ready' });
  assert.deepEqual(events, []);
  sequencer.mayTransfer = true;
  await leadership.handOver();
  assert.deepEqual(events, ['n2']);
});

test('stepping down fails if the successor does not take over', async () => {
  await assert.rejects(createLeadership().leadership.stepDown('n2', 60_000), {
    code: 'unreachable',
    message: 'n2 did not take over',
  });
});

test('a transfer whose target dies lasts until Raft accepts another, if a voter is left', async () => {
  const waitedMs = async (dying: readonly string[]): Promise<number> => {
    const { leadership, transport, clock, events } = createLeadership();
    let sinceTransferMs = 0;
    clock.monotonicMs = () => (sinceTransferMs += events.length === 0 ? 0 : 100);
    transport.isUp = (name) => events.length === 0 || !dying.includes(name);
    await leadership.handOver();
    return sinceTransferMs;
  };
  const electionMs = 600;
  assert.ok((await waitedMs(['n4'])) > electionMs);
  assert.ok((await waitedMs(['n2', 'n3', 'n4'])) < electionMs);
});

test('a planned transfer serves until its successor has applied the log', async (t) => {
  const callsOf = createCallNetwork();
  const { leadership, sequencer, events } = createLeadership(
    { catchUpMs: 3_600_000 },
    callsOf('n1'),
  );
  const pause = t.mock.method(sequencer, 'pause');
  const pausesWhenAsked: number[] = [];
  callsOf('n4').serve(peerCalls.describe, () => {
    pausesWhenAsked.push(pause.mock.callCount());
    return { ...description, appliedIndex: pausesWhenAsked.length < 3 ? 6 : 7 };
  });
  await leadership.handOver();
  assert.deepEqual([events, pausesWhenAsked], [['n4'], [0, 0, 0, 1]]);
});

test('a stop waits no longer than raft.catchUpMs', async () => {
  const { leadership, events } = createLeadership({ catchUpMs: 5000 });
  await leadership.prepareToStop();
  await leadership.handOver();
  assert.deepEqual(events, ['n4']);
});
