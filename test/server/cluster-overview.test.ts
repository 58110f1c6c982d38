// One node asks another over their real connection. The API servers' requests are given.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { MemberOverview } from '#cluster/peers/overview-message.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { collectOverview, serveOverview } from '#server/cluster-overview.ts';
import type { RaftNode } from '#server/raft-node.ts';
import { killAnywhere, type RequestHosts, serveKill } from '#server/running-queries.ts';
import type { RunningQuery } from '#service/backend.ts';
import type { KillResult } from '#service/running-requests.ts';
import { eventually } from '#test/harness/wait.ts';
import { openNodePair } from './node-pair.ts';

const query = (state: RunningQuery['state']): RunningQuery => ({
  id: 'a-1',
  user: 'ada',
  address: '127.0.0.1',
  kind: 'query',
  state,
  text: 'SELECT ?',
  statements: 1,
  ms: 5,
});

const hosts = (queries: readonly RunningQuery[], result: KillResult): RequestHosts => ({
  queries: () => Promise.resolve(queries),
  kill: () => Promise.resolve([result]),
});

/** The same node, whose records list n2 as a read replica. */
const withReplica = (node: RaftNode): RaftNode => {
  const all = node.members.all.map((one) => ({ ...one, readReplica: one.name === 'n2' }));
  const members = { all, record: (name: string) => all.find((one) => one.name === name) };
  return Object.create(node, { members: { value: members } }) as RaftNode;
};

test('a node answers for the cluster', async (t) => {
  const [{ raftNode: n1 }, { raftNode: n2 }] = await openNodePair(t);
  const forwarding = hosts([query('forwarded')], 'forwarded');
  const answered = (node: RaftNode) =>
    eventually('n2 responds', async () => {
      const overview = await collectOverview(node, forwarding);
      return overview.unanswered.length === 0 && overview;
    });
  const killOutcome = async (node: RaftNode, own: RequestHosts): Promise<string> => {
    const result = await killAnywhere(node, own, 'a-1');
    return result.kind === 'done' ? 'done' : result.code;
  };
  const killAnswered = (node: RaftNode, own: RequestHosts) =>
    eventually('n2 responds', async () => {
      const outcome = await killOutcome(node, own);
      return outcome !== 'unreachable' && outcome;
    });
  const report = (overview: MemberOverview): void =>
    n2.peers.calls.serve(peerCalls.overview, () => overview);

  await t.test('a member that lacks the calls is marked, and still has a lag', async () => {
    const { unanswered, queries } = await eventually('both have a lag', async () => {
      const overview = await collectOverview(n1, forwarding);
      return overview.members.filter((one) => one.lag_entries === 0).length === 2 && overview;
    });
    assert.deepEqual(unanswered, ['n2']);
    assert.deepEqual(queries, [{ ...query('forwarded'), node: 'n1' }]);
    assert.equal(await killOutcome(n1, hosts([], 'unknown')), 'unreachable');
  });

  await t.test('alarms name their member, and a forwarded request is listed once', async () => {
    serveOverview(n2, hosts([query('reading')], 'unknown'));
    n2.alarms.raise('drill_failed', 'x'.repeat(5000));
    const { alarms, queries, backups } = await answered(n1);
    const alarm = alarms.find(({ name }) => name === 'drill_failed');
    assert.deepEqual([alarm?.node, alarm?.message.length, backups], ['n2', 2000, null]);
    assert.deepEqual(queries, [{ ...query('reading'), node: 'n2' }]);
  });

  await t.test('a forwarded request with long fields does not silence its voter', async () => {
    const long = 'x'.repeat(300);
    const forged = { ...query('reading'), id: long, user: long, address: long };
    serveOverview(n2, hosts([forged], 'unknown'));
    const { queries } = await answered(n1);
    assert.equal(queries.find(({ node }) => node === 'n2')?.id.length, 256);
  });

  await t.test('a kill reports what the other member found', async () => {
    const expected = { killed: 'done', proposed: 'not_killable', unknown: 'not_found' } as const;
    for (const found of ['killed', 'proposed', 'unknown'] as const) {
      serveKill(n2, hosts([], found));
      assert.equal(await killAnswered(n1, hosts([], 'unknown')), expected[found]);
    }
  });

  await t.test('a read replica cannot vouch for backups, hide a request or ask', async () => {
    const backups = { newestMs: 1000, failure: { message: 'full', atMs: 2000 } };
    report({ alarms: [], backups, queries: [query('reading')] });
    serveKill(n2, hosts([], 'killed'));
    assert.deepEqual((await answered(n1)).backups, {
      newest: '1970-01-01T00:00:01.000Z',
      last_failure: { node: 'n2', error: 'full', at: '1970-01-01T00:00:02.000Z' },
    });
    assert.equal(await killAnswered(n1, forwarding), 'done');

    const distrusted = await answered(withReplica(n1));
    assert.deepEqual([distrusted.backups, distrusted.queries.length], [null, 2]);
    assert.equal(await killAnswered(withReplica(n1), forwarding), 'not_killable');

    serveOverview(n1, forwarding);
    const atReplica = await collectOverview(withReplica(n2), forwarding);
    assert.deepEqual([atReplica.read_replica, atReplica.unanswered], [true, ['n1']]);
  });

  await t.test('an oversized or impossible reply counts as none', async () => {
    const invalid: readonly MemberOverview[] = [
      { alarms: [], queries: Array.from({ length: 501 }, () => query('reading')) },
      { alarms: [{ name: 'a', message: 'b', sinceMs: 1e16 }], queries: [] },
    ];
    for (const overview of invalid) {
      report(overview);
      assert.deepEqual((await collectOverview(n1, forwarding)).unanswered, ['n2']);
    }
  });
});
