// Recovery of stopped nodes, with real logs and databases.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { existsSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { clusterIdFrom, nodeNameFrom, storeIdFrom } from '#base/identity/names.ts';
import { systemEffects } from '#base/io/effects.ts';
import { historyOf } from '#cluster/cdc/history.ts';
import { openConfigurationFile } from '#config/data-directory/configuration-file.ts';
import { epochOf } from '#config/data-directory/epoch.ts';
import { formatIdentity } from '#config/data-directory/identity-file.ts';
import { lastNeutralizedIndex, readDirectoryIdentity } from '#config/data-directory/node-files.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import type { Writer } from '#db/writer/writer.ts';
import { decodeClusterRecord, encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import {
  configurationCodec,
  decodeConfiguration,
  encodeConfiguration,
  membershipFrom,
} from '#protocol/configuration-codec.ts';
import { encodeLoadStep } from '#protocol/load-step.ts';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { type MemberRecord, noClusterRecord } from '#protocol/member.ts';
import { decodeProposal, encodeProposal } from '#protocol/proposal.ts';
import { type Entry, type EntryKind, logIndex, term } from '#raft/types.ts';
import { neutralize, planNeutralize } from '#server/recovery/neutralize.ts';
import { beginEpoch, planEpoch } from '#server/recovery/new-epoch.ts';
import { parsePeersFile } from '#server/recovery/peers-file.ts';
import { finishRewrite } from '#server/recovery/rewrite-log.ts';
import { openStoppedNode, type StoppedNode } from '#server/recovery/stopped-node.ts';
import { commandEntry, queryJson, readerIn, resultsText } from '#test/db/support.ts';

process.umask(0o077);

const cluster = clusterIdFrom('ab'.repeat(16));
const names = ['n1', 'n2', 'n3'] as const;

const member = (name: string): MemberRecord => ({
  name,
  storeId: name.charCodeAt(1).toString(16).repeat(16),
  keyPin: name.charCodeAt(1).toString(16).repeat(32),
  peerAddress: `${name}:4002`,
  apiUrl: `https://${name}:4001`,
});

const entry = (index: number, kind: EntryKind, data: Uint8Array, entryTerm = 1): Entry => ({
  index: logIndex(index),
  term: term(entryTerm),
  kind,
  data,
});

const firstEntry = entry(
  1,
  'configuration',
  configurationCodec.encode({
    membership: membershipFrom({
      voters: [...names],
      votersOutgoing: [],
      learners: [],
      learnersNext: [],
      autoLeave: false,
    }),
    context: encodeClusterRecord({ ...noClusterRecord, members: names.map(member) }),
  }),
);

const write = (index: number, text: string, entryTerm = 1): Entry => {
  const command = encodeCommand({
    texts: [text],
    statements: [{ text: 0, positional: [], named: [] }],
    transaction: false,
    schemaIndex: 0,
    changesSchema: false,
    user: 'u',
    requestId: 'r',
  });
  const data = encodeProposal({
    timeMs: 5000 + index,
    clusterTimeMs: 0,
    seed: Buffer.alloc(16, index),
    command,
  });
  return entry(index, 'command', data, entryTerm);
};

/** With a writer in this process, which can apply entries. */
const openWithWriter = (directory: string) =>
  openStoppedNode(directory, systemEffects, async (dataDirectory) =>
    openWriter({ dataDirectory, cluster, ...systemEffects }),
  );

/** Creates a data directory with these log entries, of which the given number are applied. */
const createDirectory = async (
  t: TestContext,
  name: (typeof names)[number],
  entries: readonly Entry[],
  applied = 1,
): Promise<string> => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-recover-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const identity = { name: nodeNameFrom(name), cluster, hasLog: false };
  const store = storeIdFrom(member(name).storeId);
  writeFileSync(join(directory, 'identity.json'), formatIdentity({ ...identity, store }));
  const node = await openWithWriter(directory);
  await node.stopped.append({
    snapshot: undefined,
    truncateFrom: undefined,
    entries,
    hardState: { term: term(9), votedFor: undefined, commitIndex: logIndex(applied) },
  });
  node.writer.apply(entries.slice(0, applied).map((one) => ({ ...one, render: 0 })));
  await node.close();
  return directory;
};

const withStoppedNodes = async <T>(
  directories: readonly string[],
  work: (nodes: readonly StoppedNode<Writer>[]) => Promise<T>,
): Promise<T> => {
  const nodes = await Promise.all(directories.map((one) => openWithWriter(one)));
  try {
    return await work(nodes);
  } finally {
    for (const node of nodes) await node.close();
  }
};

const refused = (reason: RegExp) => (error: unknown) =>
  error instanceof CodedError && error.code === 'recovery_refused' && reason.test(error.message);

test('a neutralized entry keeps its index, term, time and user, and is applied as an error', async (t) => {
  const entries = [firstEntry, write(2, 'endless'), write(3, 'CREATE TABLE after (a)')];
  const directories = [
    await createDirectory(t, 'n1', entries),
    await createDirectory(t, 'n2', entries),
  ];
  await withStoppedNodes(directories, async (nodes) => {
    const plan = await planNeutralize(nodes, 2);
    assert.deepEqual([plan.isMajority, plan.term], [true, 1]);
    await neutralize(plan, systemEffects.files);
  });
  const chains = await withStoppedNodes(directories, async (nodes) => {
    const [one] = nodes;
    const [, neutral, last] = (await one?.stopped.log.read(logIndex(1), 1 << 20)) ?? [];
    assert.deepEqual(last, entries[2]);
    const proposal = decodeProposal(neutral?.data ?? Buffer.alloc(0));
    assert.deepEqual([neutral?.index, neutral?.term, proposal.timeMs], [2, 1, 5002]);
    const { texts, user } = decodeCommand(proposal.command);
    assert.match(texts[0] ?? '', /an operator neutralized this entry/);
    assert.equal(user, 'u');
    assert.equal(one?.stopped.log.recovered.hardState.term, 9, 'votes are kept');
    return nodes.map(({ writer }) => {
      assert.ok(neutral !== undefined && last !== undefined);
      const applied = writer.apply([neutral, last].map((each) => ({ ...each, render: 1 })));
      const outcome = applied.outcomes[0]?.outcome ?? assert.fail('no outcome');
      assert.match(resultsText(outcome), /an operator neutralized this entry/);
      return Buffer.from(applied.outcomeChain).toString('hex');
    });
  });
  assert.equal(chains[0], chains[1]);
  for (const directory of directories) {
    assert.ok(existsSync(join(directory, 'raft.before-neutralize-2')));
    assert.equal(lastNeutralizedIndex(directory, systemEffects.files), 2);
  }
});

test('an entry that is applied, missing, not a write, or different on another node is refused', async (t) => {
  const entries = [firstEntry, write(2, 'SELECT 1'), write(3, 'endless')];
  const one = await createDirectory(t, 'n1', entries, 2);
  const other = await createDirectory(t, 'n2', [...entries.slice(0, 2), write(3, 'another', 2)], 2);
  const plan = (directories: readonly string[], index: number) =>
    withStoppedNodes(directories, (nodes) => planNeutralize(nodes, index));
  await assert.rejects(plan([one], 2), refused(/holds entry 2 already/));
  await assert.rejects(plan([one], 1), refused(/is a configuration, not a write/));
  await assert.rejects(plan([one], 4), refused(/is not in the log/));
  await assert.rejects(plan([one, other], 3), refused(/is not the same/));
  assert.equal((await plan([one], 3)).isMajority, false);
});

/** Applies the rest of each log, and returns each outcome chain and query result. */
const applyAndQuery = async (t: TestContext, directories: readonly string[], query: string) => {
  const chains = await withStoppedNodes(directories, (nodes) =>
    Promise.all(
      nodes.map(async ({ writer, stopped, lastIndex }) => {
        const rest = await stopped.log.read(logIndex(writer.state.appliedIndex + 1), 1 << 20);
        const applied = writer.apply(rest.map((one) => ({ ...one, render: 0 })));
        assert.equal(applied.appliedIndex, lastIndex);
        return Buffer.from(applied.outcomeChain).toString('hex');
      }),
    ),
  );
  assert.equal(new Set(chains).size, 1);
  return directories.map((directory) => queryJson(readerIn(t, directory), [query]));
};

const neutralizeEntry = (directories: readonly string[], index: number): Promise<void> =>
  withStoppedNodes(directories, async (nodes) => {
    await neutralize(await planNeutralize(nodes, index), systemEffects.files);
  });

test('the last step of a load and maintenance entries can be neutralized and have no effect', async (t) => {
  const payload = decodeProposal(
    commandEntry(2, ['CREATE TABLE u (b)'], { transaction: true }).data,
  ).command;
  const common = { load: Buffer.alloc(16, 1), user: 'u', requestId: 'r' };
  const digest = createHash('sha256').update(payload).digest();
  const entries = [
    encodeLoadStep({ ...common, kind: 'chunk', bytes: 0, data: payload }),
    encodeLoadStep({ ...common, kind: 'database', bytes: payload.length, digest, baseIndex: 0 }),
    encodeMaintenance('optimize'),
  ].map((command, at) =>
    entry(
      at + 2,
      'command',
      encodeProposal({ timeMs: 1, clusterTimeMs: 0, seed: Buffer.alloc(16), command }),
    ),
  );
  const directory = await createDirectory(t, 'n1', [firstEntry, ...entries], 2);
  for (const index of [3, 3, 4, 4]) await neutralizeEntry([directory], index);
  const [tables] = await applyAndQuery(t, [directory], 'SELECT count(*) FROM sqlite_schema');
  assert.match(tables ?? '', /"values":\[\[0\]\]/);
});

test('the next run completes a rewrite that was interrupted between its renames', async (t) => {
  const directory = await createDirectory(t, 'n1', [firstEntry, write(2, 'endless')]);
  renameSync(join(directory, 'raft'), join(directory, 'raft.ready'));
  finishRewrite(directory, systemEffects.files);
  await withStoppedNodes([directory], async ([node]) => {
    assert.equal(node?.lastIndex, 2);
    return Promise.resolve();
  });
});

test('a new epoch appends the same members to each log, preserves log order and excludes the rest', async (t) => {
  const short = await createDirectory(t, 'n1', [firstEntry, write(2, 'SELECT 1')]);
  const long = await createDirectory(t, 'n3', [
    firstEntry,
    write(2, 'SELECT 1'),
    write(3, 'SELECT 2'),
  ]);
  const survivors = [
    { name: 'n1', voter: true },
    { name: 'n3', voter: true, peerAddress: 'elsewhere:9' },
  ];
  const begin = () =>
    withStoppedNodes([short, long], async (nodes) => {
      const plans = nodes.map((node) => planEpoch(node, node.identity.name, survivors));
      for (const [at, plan] of plans.entries()) {
        const node = nodes[at];
        if (node !== undefined) await beginEpoch(node.stopped, node.stopped.log.recovered, plan);
      }
      return plans;
    });
  const plans = await begin();
  assert.deepEqual(
    plans.map(({ epoch, fenced, isDone }) => [epoch, fenced, isDone]),
    [
      [1, ['n2'], false],
      [1, ['n2'], false],
    ],
  );
  assert.equal(plans[0]?.entry.term, plans[1]?.entry.term);
  assert.deepEqual(plans[0]?.entry.data, plans[1]?.entry.data);
  assert.ok(
    (await begin()).every(({ isDone }) => isDone),
    'repeating the recovery does nothing',
  );
  await withStoppedNodes([short, long], async (nodes) => {
    assert.deepEqual(
      nodes.map(({ lastIndex }) => lastIndex),
      [3, 4],
    );
    for (const { membership, record, stopped } of nodes) {
      assert.deepEqual(membership.voters, ['n1', 'n3']);
      assert.deepEqual(
        record.members.map(({ name, peerAddress }) => [name, peerAddress]),
        [
          ['n1', 'n1:4002'],
          ['n3', 'elsewhere:9'],
        ],
      );
      const { storeId, keyPin } = member('n2');
      assert.deepEqual(record.tombstones, [{ name: 'n2', storeId, keyPin }]);
      const { hardState } = stopped.log.recovered;
      assert.ok(epochOf(hardState.term) === 1 && hardState.commitIndex === 1);
    }
    return Promise.resolve();
  });
});

test("a new epoch lifts only the denials of its voters' names and certificates", async (t) => {
  const denial = { name: '', serial: '', issuer: '', deniedMs: 1, reason: '' };
  const { keyPin } = member('n3');
  const others = [
    { ...denial, serial: 'A2' },
    { ...denial, name: 'n2' },
    { ...denial, serial: 'A3', keyPin: member('n2').keyPin },
  ];
  const denied = [{ ...denial, name: 'n1' }, { ...denial, serial: 'A1', keyPin }, ...others];
  const members = names.map(member);
  const { membership } = configurationCodec.decode(firstEntry.data);
  const context = encodeClusterRecord({ ...noClusterRecord, members, denied });
  const denyingEntry = entry(
    1,
    'configuration',
    configurationCodec.encode({ membership, context }),
  );
  const directory = await createDirectory(t, 'n1', [denyingEntry]);
  const survivors = names.map((name) => ({ name, voter: name !== 'n2' }));
  await withStoppedNodes([directory], async ([node]) => {
    assert.ok(node !== undefined);
    const plan = planEpoch(node, 'n1', survivors);
    assert.deepEqual(plan.lifted, ['n1', 'A1']);
    await beginEpoch(node.stopped, node.stopped.log.recovered, plan);
  });
  await withStoppedNodes([directory], ([node]) => {
    assert.deepEqual(node?.record.denied, others);
    return Promise.resolve();
  });
});

test('recoveries from different survivors give the changes different histories', async (t) => {
  const directory = await createDirectory(t, 'n1', [firstEntry]);
  await withStoppedNodes([directory], ([node]) => {
    assert.ok(node !== undefined);
    const histories = new Set([historyOf(node.record, node.lastTerm)]);
    for (const name of names) {
      const recovery = planEpoch(node, name, [{ name, voter: true }]).entry;
      const { context } = configurationCodec.decode(recovery.data);
      histories.add(historyOf(decodeClusterRecord(context), recovery.term));
    }
    assert.equal(histories.size, 1 + names.length);
    return Promise.resolve();
  });
});

test('a new epoch without voters, without this node or with a non-member is refused', async (t) => {
  const directory = await createDirectory(t, 'n1', [firstEntry]);
  await withStoppedNodes([directory], ([node]) => {
    assert.ok(node !== undefined);
    const plan = (...voters: readonly string[]) =>
      planEpoch(
        node,
        'n1',
        voters.map((name) => ({ name, voter: true })),
      );
    assert.throws(() => plan(), refused(/there is no voter/));
    assert.throws(() => plan('n2'), refused(/not among the survivors/));
    assert.throws(() => plan('n1', 'n9'), refused(/n9 is not a member/));
    return Promise.resolve();
  });
});

test("peers.json is parsed in rqlite's format, and errors name the problem", () => {
  const read = (text: string) => parsePeersFile('peers.json', text);
  assert.deepEqual(
    read('[{"id":"n1","address":"h:1","non_voter":false},{"id":"n2","address":"[::1]:2"}]'),
    [
      { name: 'n1', voter: true, peerAddress: 'h:1' },
      { name: 'n2', voter: true, peerAddress: '[::1]:2' },
    ],
  );
  assert.equal(read('[{"id":"n1","address":"h:1","non_voter":true}]')[0]?.voter, false);
  for (const [text, reason] of [
    ['[', /line 1: .*missing/],
    ['[{"id":"n1","address":"h:1","nonvoter":true}]', /"nonvoter"/],
    ['[]', /an array of 1 or more items/],
    ['[{"address":"h:1"}]', /"id" is missing/],
    ['[{"id":"n1","address":"h"}]', /"address" must be host:port/],
    ['[{"id":"n1","address":"h:1","non_voter":"no"}]', /"non_voter" must be true or false/],
    ['[{"id":"n1","address":"h:1"},{"id":"n1","address":"h:2"}]', /twice/],
  ] as const) {
    assert.throws(() => read(text), reason, text);
  }
});

test('in data format 3, recovery takes the members from their file, which a rewrite keeps', async (t) => {
  const directory = await createDirectory(t, 'n1', [firstEntry, write(2, 'endless')], 1);
  const identity = readDirectoryIdentity(directory, systemEffects.files);
  const { context, ...membership } = decodeConfiguration(firstEntry.data);
  const record = { ...decodeClusterRecord(context), users: 'only in the file' };
  const data = encodeConfiguration({ ...membership, context: encodeClusterRecord(record) });
  openConfigurationFile(directory, identity, systemEffects).write([{ ...firstEntry, data }]);
  await neutralizeEntry([directory], 2);
  const users = await withStoppedNodes([directory], async ([node]) => node?.record.users);
  assert.equal(users, 'only in the file');
});
