// When the leader switches the data format.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FormatSwitch } from '#cluster/membership/format-switch.ts';
import { noClusterRecord } from '#protocol/member.ts';
import { logIndex, term } from '#raft/types.ts';
import { member } from '#test/db/snapshot/support.ts';
import { createFeed } from '#test/replication/events.ts';
import { createTasks } from '#test/replication/tasks.ts';

test('the switch waits for every member to be connected', async () => {
  const configurations = { isSwitched: false };
  const connected = new Set<string>();
  const { tasks, tick } = createTasks();
  const all = ['n1', 'n2', 'n3'].map((name) => ({ ...member, name }));
  const latest = { index: logIndex(1), term: undefined, record: noClusterRecord };
  const feed = createFeed({ appliedIndex: logIndex(1) });
  const formatSwitch = new FormatSwitch({
    self: 'n1',
    raft: { softState: { role: 'leader', term: term(2), leader: undefined }, termAt: term },
    members: { all, latest },
    records: {
      busy: false,
      edit: async (edit) => {
        latest.record = edit(latest.record);
      },
    },
    configurations,
    tasks,
    transport: { isUp: (name) => connected.has(name) },
    feed,
    supervisor: { current: undefined },
    log: { info: () => undefined },
  });
  const assertState = async (waitsFor: readonly string[], format?: number): Promise<void> => {
    await tick(1000);
    assert.deepEqual(formatSwitch.status().waiting_for, waitsFor);
    assert.equal(latest.record.dataFormat, format);
  };
  // An entry of an earlier term is not applied.
  connected.add('n2').add('n3');
  await assertState([]);
  feed.appliedIndex = logIndex(2);
  connected.delete('n2');
  await assertState(['n2']);
  connected.add('n2');
  await assertState([], 3);
});
