// The alarm for a data directory that was restored from an older copy.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LostHistory, type LostHistoryOptions } from '#consistency/lost-history.ts';
import { logIndex, nodeId } from '#raft/types.ts';
import { Alarms } from '#telemetry/alarms.ts';
import { createLogger } from '#telemetry/logger.ts';

const nodeWith = (
  role: 'leader' | 'follower',
  commitIndex: number,
  memory = { missingIndex: 0 },
) => {
  const log = createLogger('fatal', 'json', { node: 'n1', part: 'test' });
  const alarms = new Alarms(log, () => 0);
  const raft = { softState: { role: role as string }, commitIndex };
  const members = ['n1', 'n2', 'n3'];
  const options = { self: 'n1', raft, alarms, memory, members: () => members };
  const history = new LostHistory(options as unknown as LostHistoryOptions);
  return { history, raft, members, reported: () => alarms.active.map(({ message }) => message) };
};

const lostBy = (name: string) => ({
  kind: 'acknowledged-entries-lost' as const,
  node: nodeId(name),
  acknowledged: logIndex(9),
  lastIndex: logIndex(4),
});

test('a node that lost acknowledged entries stops serving until it has them again', () => {
  const { history, raft, reported } = nodeWith('follower', 4);
  assert.equal(history.onAlarm(lostBy('n1')), true);
  history.tick();
  assert.equal(history.isHere, true);
  assert.match(reported()[0] ?? '', /^this node acknowledged entries up to 9 and has them up to 4/);
  raft.commitIndex = 9;
  history.tick();
  assert.equal(history.isHere, false);
  assert.deepEqual(reported(), []);
});

test('such a node serves if it is elected, since its history becomes authoritative', () => {
  const { history, raft, reported } = nodeWith('follower', 4);
  history.onAlarm(lostBy('n1'));
  raft.softState.role = 'leader';
  history.tick();
  assert.equal(history.isHere, false);
  assert.deepEqual(reported(), []);
});

test('the leader reports such a follower until it is removed, and keeps serving', () => {
  const { history, members, reported } = nodeWith('leader', 9);
  history.onAlarm(lostBy('n3'));
  history.tick();
  assert.equal(history.isHere, false);
  assert.match(
    reported()[0] ?? '',
    /^n3 acknowledged entries up to 9 .* replication to it has stopped/,
  );
  members.pop();
  history.tick();
  assert.deepEqual(reported(), []);
});

test('a node whose committed entries conflict with the leader stops serving', () => {
  const { history, raft, reported } = nodeWith('follower', 9);
  const node = nodeId('n2');
  for (const index of [5, 6]) {
    history.onAlarm({ kind: 'committed-entry-contradicted', node, index: logIndex(index) });
  }
  history.tick();
  assert.equal(history.isHere, true);
  assert.match(reported()[0] ?? '', /^entry 5 is committed here but differs on the leader n2/);
  raft.commitIndex = 10;
  history.tick();
  assert.equal(history.isHere, false);
});

test('other Raft alarms are not handled', () => {
  const { history } = nodeWith('leader', 9);
  const alarm = { kind: 'malformed-message', node: nodeId('n2'), reason: 'x' } as const;
  assert.equal(history.onAlarm(alarm), false);
});

test('a conflict is remembered across restarts until the node becomes leader', () => {
  const memory = { missingIndex: 0 };
  const alarm = {
    kind: 'committed-entry-contradicted',
    node: nodeId('n2'),
    index: logIndex(4),
  } as const;
  nodeWith('follower', 4, memory).history.onAlarm(alarm);
  const { history, raft, reported } = nodeWith('follower', 4, memory);
  history.tick();
  assert.deepEqual([history.isHere, reported().length], [true, 1]);
  raft.softState.role = 'leader';
  history.tick();
  assert.deepEqual([nodeWith('follower', 4, memory).history.isHere, reported()], [false, []]);
});
