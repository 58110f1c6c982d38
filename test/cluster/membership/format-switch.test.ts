// When the leader switches the data format, and which peers a node admits afterwards.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FormatSwitch } from '#cluster/membership/format-switch.ts';
import { PeerFormats } from '#cluster/peers/peer-formats.ts';
import { nodeNameFrom } from '#identity/names.ts';
import { noClusterRecord } from '#protocol/member.ts';
import { logIndex, term } from '#raft/types.ts';
import { member } from '#test/db/snapshot/support.ts';
import { createFeed } from '#test/replication/events.ts';

test('the switch waits for every member to be connected with a release that supports it', () => {
  const configurations = { isSwitched: false };
  const formats = new PeerFormats(() => configurations.isSwitched);
  const connected = new Set<string>();
  const connect = (name: string, dataFormat: number) => {
    connected.add(name);
    return formats.admit({ name: nodeNameFrom(name), dataFormat }, { kind: 'admitted' });
  };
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
    formats,
    transport: { isUp: (name) => connected.has(name) },
    feed,
    supervisor: { current: undefined },
    log: { info: () => undefined, warn: () => undefined },
  });
  const assertWaitsFor = (...names: readonly string[]): void => {
    formatSwitch.poll();
    assert.deepEqual(formatSwitch.status().waiting_for, names);
    assert.equal(latest.record.dataFormat, names.length === 0 ? 3 : undefined);
  };
  connect('n2', 3);
  assert.equal(connect('n3', 0).kind, 'admitted');
  assertWaitsFor('n3');
  connected.delete('n2');
  connect('n3', 3);
  assertWaitsFor('n2');
  connect('n2', 0);
  assertWaitsFor('n2');
  connect('n2', 3);
  formatSwitch.poll();
  assert.equal(latest.record.dataFormat, undefined, 'an entry of an earlier term is not applied');
  feed.appliedIndex = logIndex(2);
  assertWaitsFor();

  configurations.isSwitched = true;
  assert.equal(connect('n2', 3).kind, 'admitted');
  assert.match(JSON.stringify(connect('n2', 0)), /refused.*data format 3.*upgrade n2/);
});
