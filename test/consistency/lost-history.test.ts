// A data directory that was put back from an older copy: who says so, and until when.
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
  return { history, raft, members, reported: () => alarms.standing.map(({ message }) => message) };
};

const lostBy = (name: string) => ({
  kind: 'acknowledged-entries-lost' as const,
  node: nodeId(name),
  acknowledged: logIndex(9),
  lastIndex: logIndex(4),
});

test('a node whose directory forgot what it acknowledged serves no more until it has it again', () => {
  const { history, raft, reported } = nodeWith('follower', 4);
  assert.equal(history.heard(lostBy('n1')), true);
  history.tick();
  assert.equal(history.isHere, true);
  assert.match(reported()[0] ?? '', /^this node acknowledged entries up to 9 and has them up to 4/);
  raft.commitIndex = 9;
  history.tick();
  assert.equal(history.isHere, false);
  assert.deepEqual(reported(), []);
});

test('a node that was elected all the same serves: what it has is what all go on from', () => {
  const { history, raft, reported } = nodeWith('follower', 4);
  history.heard(lostBy('n1'));
  raft.softState.role = 'leader';
  history.tick();
  assert.equal(history.isHere, false);
  assert.deepEqual(reported(), []);
});

test('its leader names it, and serves on, until it is removed', () => {
  const { history, members, reported } = nodeWith('leader', 9);
  history.heard(lostBy('n3'));
  history.tick();
  assert.equal(history.isHere, false);
  assert.match(reported()[0] ?? '', /^n3 acknowledged entries up to 9 .* replication to it has stopped/);
  members.pop();
  history.tick();
  assert.deepEqual(reported(), []);
});

test('a node whose committed entries are contradicted by the leader serves no more', () => {
  const { history, raft, reported } = nodeWith('follower', 9);
  const node = nodeId('n2');
  for (const index of [5, 6]) {
    history.heard({ kind: 'committed-entry-contradicted', node, index: logIndex(index) });
  }
  history.tick();
  assert.equal(history.isHere, true);
  assert.match(reported()[0] ?? '', /^entry 5 is committed here but differs on the leader n2/);
  raft.commitIndex = 10;
  history.tick();
  assert.equal(history.isHere, false);
});

test('what else the core sees is told by others', () => {
  const { history } = nodeWith('leader', 9);
  const alarm = { kind: 'malformed-message', node: nodeId('n2'), reason: 'x' } as const;
  assert.equal(history.heard(alarm), false);
});

test('a contradiction is remembered behind a restart, until this node leads', () => {
  const memory = { missingIndex: 0 };
  const alarm = {
    kind: 'committed-entry-contradicted',
    node: nodeId('n2'),
    index: logIndex(4),
  } as const;
  nodeWith('follower', 4, memory).history.heard(alarm);
  const { history, raft, reported } = nodeWith('follower', 4, memory);
  history.tick();
  assert.deepEqual([history.isHere, reported().length], [true, 1]);
  raft.softState.role = 'leader';
  history.tick();
  assert.deepEqual([nodeWith('follower', 4, memory).history.isHere, reported()], [false, []]);
});
