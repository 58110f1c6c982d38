// The alarm for a data directory that was restored from an older copy.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Alarms } from '#base/telemetry/alarms.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { LostHistory, type LostHistoryOptions } from '#cluster/consistency/lost-history.ts';
import { logIndex, nodeId } from '#raft/types.ts';

const createNode = (
  role: 'leader' | 'follower',
  commitIndex: number,
  storedState = { missingIndex: 0 },
) => {
  const log = createLogger('fatal', 'json', { node: 'n1', part: 'test' });
  const alarms = new Alarms(log, () => 0);
  const lostLogs = new Set(['n3']);
  const hasLostLog = (name: string) => lostLogs.has(name);
  const raft = { softState: { role: role as string }, commitIndex, hasLostLog };
  const options = { self: 'n1', raft, alarms, storedState };
  const history = new LostHistory(options as unknown as LostHistoryOptions);
  return {
    history,
    raft,
    lostLogs,
    alarmMessages: () => alarms.active.map(({ message }) => message),
  };
};

const lostEntriesAlarm = (name: string) => ({
  kind: 'acknowledged-entries-lost' as const,
  node: nodeId(name),
  acknowledged: logIndex(9),
  lastIndex: logIndex(4),
});

test('a node that lost acknowledged entries stops serving until it has them again', () => {
  const { history, raft, alarmMessages } = createNode('follower', 4);
  assert.equal(history.onAlarm(lostEntriesAlarm('n1')), true);
  history.tick();
  assert.equal(history.affectsThisNode, true);
  assert.match(
    alarmMessages()[0] ?? '',
    /^this node acknowledged entries up to 9 and has them up to 4/,
  );
  raft.commitIndex = 9;
  history.tick();
  assert.equal(history.affectsThisNode, false);
  assert.deepEqual(alarmMessages(), []);
});

test('a node that lost entries serves if it is elected, since its history becomes authoritative', () => {
  const { history, raft, alarmMessages } = createNode('follower', 4);
  history.onAlarm(lostEntriesAlarm('n1'));
  raft.softState.role = 'leader';
  history.tick();
  assert.equal(history.affectsThisNode, false);
  assert.deepEqual(alarmMessages(), []);
});

test('the leader reports a follower for as long as it lacks entries, and keeps serving', () => {
  const { history, lostLogs, alarmMessages } = createNode('leader', 9);
  history.onAlarm(lostEntriesAlarm('n3'));
  history.tick();
  assert.equal(history.affectsThisNode, false);
  assert.match(
    alarmMessages()[0] ?? '',
    /^n3 acknowledged entries up to 9 .* replication to it has stopped/,
  );
  lostLogs.clear();
  history.tick();
  assert.deepEqual(alarmMessages(), []);
});

test('a node whose committed entries conflict with the leader stops serving', () => {
  const { history, raft, alarmMessages } = createNode('follower', 9);
  const node = nodeId('n2');
  for (const index of [5, 6]) {
    history.onAlarm({ kind: 'committed-entry-contradicted', node, index: logIndex(index) });
  }
  history.tick();
  assert.equal(history.affectsThisNode, true);
  assert.match(alarmMessages()[0] ?? '', /^entry 5 is committed here but differs on the leader n2/);
  raft.commitIndex = 10;
  history.tick();
  assert.equal(history.affectsThisNode, false);
});

test('other Raft alarms are not handled', () => {
  const { history } = createNode('leader', 9);
  const alarm = { kind: 'malformed-message', node: nodeId('n2'), reason: 'x' } as const;
  assert.equal(history.onAlarm(alarm), false);
});

test('a conflict is remembered across restarts until the node becomes leader', () => {
  const storedState = { missingIndex: 0 };
  const alarm = {
    kind: 'committed-entry-contradicted',
    node: nodeId('n2'),
    index: logIndex(4),
  } as const;
  createNode('follower', 4, storedState).history.onAlarm(alarm);
  const { history, raft, alarmMessages } = createNode('follower', 4, storedState);
  history.tick();
  assert.deepEqual([history.affectsThisNode, alarmMessages().length], [true, 1]);
  raft.softState.role = 'leader';
  history.tick();
  assert.deepEqual(
    [createNode('follower', 4, storedState).history.affectsThisNode, alarmMessages()],
    [false, []],
  );
});
