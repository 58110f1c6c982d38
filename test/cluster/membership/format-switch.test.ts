// When the leader switches the data format.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FormatSwitch } from '#cluster/membership/format-switch.ts';
import { noClusterRecord } from '#protocol/member.ts';
import { logIndex, term } from '#raft/types.ts';
import { createFeed } from '#test/replication/events.ts';
import { createTasks } from '#test/replication/tasks.ts';

test('the switch waits until the leader has applied the entries of earlier terms', async () => {
  const configurations = { isSwitched: false };
  const { tasks, tick } = createTasks();
  const latest = { index: logIndex(1), term: undefined, record: noClusterRecord };
  const feed = createFeed({ appliedIndex: logIndex(1) });
  new FormatSwitch({
    raft: { softState: { role: 'leader', term: term(2), leader: undefined }, termAt: term },
    members: { latest },
    records: {
      busy: false,
      edit: async (edit) => {
        latest.record = edit(latest.record);
      },
    },
    configurations,
    tasks,
    feed,
    supervisor: { current: undefined },
    log: { info: () => undefined },
  });
  await tick(1000);
  assert.equal(latest.record.dataFormat, undefined);
  feed.appliedIndex = logIndex(2);
  await tick(1000);
  assert.equal(latest.record.dataFormat, 3);
});
