// Which replicas count as one witness, across chains of snapshots, restarts and leaders.
import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { nodeNameFrom } from '#base/identity/names.ts';
import { Comparison } from '#cluster/consistency/comparison.ts';
import { Witnesses, type WitnessesOptions } from '#cluster/consistency/witnesses.ts';
import { PeerCalls } from '#cluster/peers/peer-calls.ts';
import { generationsDirectory, writeCurrent } from '#db/storage/database-files.ts';
import { effects, temporaryDirectory } from '#test/db/support.ts';

/** Members whose calls are delivered in this process. Names that begin with r are read replicas. */
const openMembers = (t: TestContext, names: readonly string[]) => {
  const state = { term: 0, leader: '', down: new Set<string>() };
  const directories = new Map(names.map((name) => [name, temporaryDirectory(t)]));
  const nodes = new Map<string, { witnesses: Witnesses; calls: PeerCalls }>();
  const nodeOf = (name: string) => nodes.get(name) ?? assert.fail();
  const start = (self: string, generation = '00000001'): void => {
    const directory = directories.get(self) ?? assert.fail();
    mkdirSync(generationsDirectory(directory), { recursive: true });
    writeCurrent(generationsDirectory(directory), generation, effects);
    const calls = new PeerCalls({
      call: (to, method, payload, _deadlineMs, onReply) =>
        void nodeOf(to)
          .calls.dispatch(nodeNameFrom(self), method, Buffer.from(payload))
          .then((reply) => onReply({ kind: 'reply', payload: Buffer.from(reply) })),
    });
    const options = {
      self,
      directory,
      raft: { softState: state, commitIndex: 100 },
      members: { all: names.map((name) => ({ name, readReplica: name.startsWith('r') })) },
      transport: { isUp: (name: string) => !state.down.has(name) },
      calls,
      effects,
      log: { error: assert.fail },
    };
    nodes.set(self, { witnesses: new Witnesses(options as unknown as WitnessesOptions), calls });
  };
  for (const name of names) start(name);
  /** Returns the new leader, once it has heard and told all connected members. */
  const elect = async (name: string): Promise<Witnesses> => {
    Object.assign(state, { term: state.term + 1, leader: name });
    const { witnesses } = nodeOf(name);
    await witnesses.exchange();
    await witnesses.exchange();
    return witnesses;
  };
  return { state, start, elect, at: (name: string) => nodeOf(name).witnesses };
};

const three = ['a', 'b', 'c'];

test('a sender and its receiver count as one, unless they differ', async (t) => {
  const leader = await openMembers(t, three).elect('a');
  assert.equal(leader.outnumber(['a', 'c'], ['b']), true);
  assert.equal(leader.unconfirmedIndex(three), undefined);
  leader.recordCopy('a', 'c', 10);
  assert.equal(leader.outnumber(['a', 'c'], ['b']), false);
  assert.equal(leader.outnumber(['a', 'b'], ['c']), true);
  assert.equal(leader.outnumber(['b', 'c'], ['a']), true);
  assert.equal(leader.unconfirmedIndex(three), 10);
  assert.equal(leader.unconfirmedIndex(['a', 'b']), undefined, 'a learner needs no check');
});

test('only a check after the snapshot separates them, also on a node that missed it', async (t) => {
  const { state, elect, at } = openMembers(t, three);
  for (const name of ['a', 'c']) at(name).recordCopy('a', 'c', 10);
  state.down.add('c');
  const leader = await elect('a');
  leader.confirm(10);
  assert.equal(leader.unconfirmedIndex(three), 10);
  leader.confirm(11);
  state.down.clear();
  assert.equal((await elect('c')).outnumber(['a', 'c'], ['b']), true);
});

test('a chain of copies outlives restarts, leaders and the node in its middle', async (t) => {
  const names = [...three, 'middle'];
  const { state, start, elect, at } = openMembers(t, names);
  at('a').recordCopy('a', 'middle', 10);
  at('c').recordCopy('middle', 'c', 20);
  at('c').recordDiverged('c', 20);
  for (const name of names) start(name);
  state.down.add('middle');
  const leader = await elect('b');
  assert.equal(leader.outnumber(['a', 'c'], ['b']), false);
  assert.deepEqual(at('a').diverged, [{ name: 'c', index: 20 }]);
});

test('a member that has not answered, or one with an unrecorded snapshot, adds no witness', async (t) => {
  const { state, start, elect } = openMembers(t, three);
  state.down.add('c');
  const leader = await elect('a');
  assert.equal(leader.outnumber(['a', 'c'], ['b']), false);
  assert.equal(leader.outnumber(['a', 'b'], ['c']), true);
  state.down.clear();
  start('c', 'i10t1');
  await leader.exchange();
  assert.equal(leader.outnumber(['b', 'c'], ['a']), false);
  assert.equal(leader.unconfirmedIndex(three), 10);
  leader.confirm(11);
  await leader.exchange();
  start('c', 'i10t1');
  assert.equal((await elect('c')).outnumber(['b', 'c'], ['a']), true);
});

test('a read replica cannot confirm copies', async (t) => {
  const { elect, at } = openMembers(t, [...three, 'r']);
  for (const name of ['a', 'r']) at(name).recordCopy('a', 'c', 10);
  at('r').confirm(11);
  assert.equal((await elect('a')).outnumber(['a', 'c'], ['b']), false);
});

test('a copy does not outvote the outcomes of another replica either', async (t) => {
  const leader = await openMembers(t, three).elect('a');
  const comparison = new Comparison();
  comparison.own.add({ index: 12, chain: 'wrong' });
  for (const [name, chain] of Object.entries({ b: 'right', c: 'wrong' })) {
    const marks = [{ index: 12, chain }];
    comparison.record(name, { appliedIndex: 12, marks, quarantined: false });
  }
  const result = () => comparison.result('a', three, three, (x, y) => leader.outnumber(x, y));
  assert.equal(result().kind, 'followers-differ');
  leader.recordCopy('a', 'c', 10);
  assert.equal(result().kind, 'no-majority');
});

test('the finding of a content check outlasts its leader and restarts, until a later check', async (t) => {
  const { state, start, elect, at } = openMembers(t, three);
  (await elect('a')).recordFinding('b differs', 50);
  await at('a').exchange();
  state.down.add('a');
  start('c');
  assert.equal((await elect('c')).finding, 'b differs');
  at('c').recordFinding('', 40);
  await at('c').exchange();
  state.down.clear();
  assert.equal((await elect('a')).finding, '');
});
