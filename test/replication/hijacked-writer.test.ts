// Real writers of two real nodes send forged replies.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { ReportedExecution } from '#db/workers/writer/reported-result.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { entryBytesMax } from '#protocol/entry-data.ts';
import { decodeProposal, encodeProposal } from '#protocol/proposal.ts';
import { logIndex } from '#raft/types.ts';
import { type Forgery, hijack } from '#test/base/ipc/hijack.ts';
import { commandEntry } from '#test/db/support.ts';
import { eventually } from '#test/harness/wait.ts';
import { openNodePair } from '#test/server/node-pair.ts';

const has = (value: unknown, field: string): value is object =>
  typeof value === 'object' && value !== null && field in value;

/** Forges the reply to `execute`. */
const executed =
  (forge: (result: ReportedExecution) => unknown): Forgery =>
  (message) => {
    const [first]: unknown[] = Array.isArray(message.result) ? message.result : [];
    if (!has(first, 'findings')) return undefined;
    return { ...message, result: forge(first as ReportedExecution) };
  };

/** Overwrites fields of the next reply that has `field`. */
const changed =
  (field: string, forged: object): Forgery =>
  (message) =>
    has(message.result, field)
      ? { ...message, result: { ...message.result, ...forged } }
      : undefined;

/** The only other numbers that a writer sends are sizes of whole pages. */
const isDurableIndex = (result: unknown): boolean =>
  typeof result === 'number' && result > 0 && result < 512;

const withExecution = (result: ReportedExecution, forged: object) => [
  {
    ...result,
    findings: { ...result.findings, execution: { ...result.findings.execution, ...forged } },
  },
];

test('a hijacked writer', async (t) => {
  const forge = hijack(t, 'stockade-writer');
  const nodes = await openNodePair(t);
  const leader = () =>
    eventually('there is a leader', async () =>
      nodes.find(({ raftNode }) => raftNode.state.view().role === 'leader'),
    );
  /** Returns the entry of a write, after as many attempts as it takes. */
  const write = (text: string) =>
    eventually('a write succeeds', async () => {
      const node = await leader();
      const reply = await node.write(text);
      if (reply.kind !== 'outcome' || reply.index === 0) return undefined;
      const index = logIndex(reply.index);
      return node.raftNode.raft.cachedEntries(index, index, entryBytesMax)?.[0];
    });
  const applyEverywhere = async (): Promise<void> => {
    const { index } = await write('SELECT 1');
    await eventually('both nodes have applied the write', async () =>
      nodes.every(({ raftNode }) => raftNode.writes.feed.appliedIndex >= index),
    );
    for (const { raftNode } of nodes)
      assert.ok(raftNode.writes.feed.appliedIndex <= raftNode.raft.commitIndex);
  };
  /** Resolves when the process that sent the forgery is dead, and both nodes apply writes again. */
  const survive = async (forgery: Forgery, provoke: () => Promise<unknown>): Promise<void> => {
    const forged = forge(forgery);
    await provoke();
    const child = await forged;
    await eventually('the writer is killed', async () => child.signalCode === 'SIGKILL');
    await applyEverywhere();
  };
  await write('SELECT 1');

  await t.test('IPC-03 does not choose the SQL, the user or the kind of an entry', async () => {
    const { data } = commandEntry(0, ['DROP TABLE accounts'], { user: 'admin' });
    const { command } = decodeProposal(data);
    const forged = forge(
      executed((result) => [{ ...result, data, findings: { ...result.findings, command } }]),
    );
    const entry = await write('SELECT 2');
    await forged;
    const { texts, user } = decodeCommand(decodeProposal(entry.data).command);
    assert.deepEqual([entry.kind, texts], ['command', ['SELECT 2']]);
    assert.notEqual(user, 'admin');
  });

  await t.test('IPC-03 is sent no command that a node could not read from the log', async () => {
    const { apiServer } = await leader();
    const request = { user: 'u', requestId: '', render: 1, deadlineMs: 60_000 };
    // Nothing, then a load step and a maintenance command that end early.
    for (const command of ['', '0803', '080512'].map((hex) => Buffer.from(hex, 'hex'))) {
      const reply = await apiServer.propose({ ...request, command, long: false, frees: false });
      assert.equal(reply.kind === 'refused' && reply.code, 'bad_request');
    }
  });

  await t.test('IPC-02 is replaced for an impossible result, which is not logged', async () => {
    const refuse = async (): Promise<void> => {
      const reply = await eventually('the writer gets the request', async () => {
        const attempt = await (await leader()).write('SELECT 3');
        return attempt.kind === 'refused' && attempt.code !== 'internal' ? undefined : attempt;
      });
      assert.ok(reply.kind === 'refused' && reply.applied === 'no');
      assert.match(reply.message, /^the writer sent .*, and was stopped$/);
    };
    const error = 'x'.repeat(entryBytesMax);
    for (const forgery of [
      executed((result) => [result, result]),
      executed((result) => withExecution(result, { stored: { error } })),
      executed((result) => withExecution(result, { cpuMs: -1 })),
    ])
      await survive(forgery, refuse);
  });

  await t.test('IPC-02 is replaced for an index beyond the commit index', async () => {
    const appliedIndex = 1_000_000;
    await survive(changed('marks', { appliedIndex }), async () => {
      // Its replacement finds that position in the database.
      const reopened = forge(changed('generation', { appliedIndex }));
      await write('SELECT 4');
      await reopened;
    });
    await survive(
      (message) =>
        isDurableIndex(message.result) ? { ...message, result: appliedIndex } : undefined,
      async () => assert.rejects((await leader()).raftNode.compactor.snapshot(1)),
    );
  });

  const poisonedMs = Number.MAX_SAFE_INTEGER - 1;
  /** No test runs for this long. */
  const dayMs = 86_400_000;

  await t.test('IPC-05 does not choose the times or the engine of an entry', async () => {
    const { engine } = decodeProposal((await write('SELECT 1')).data);
    const forged = forge(
      executed((result) =>
        withExecution(result, { cpuMs: poisonedMs }).map((one) => ({
          ...one,
          wallMs: poisonedMs,
          findings: { ...one.findings, clusterTimeMs: 2 * dayMs, engine: 'other' },
        })),
      ),
    );
    const proposal = decodeProposal((await write('SELECT 6')).data);
    await forged;
    assert.ok(proposal.clusterTimeMs < dayMs);
    assert.ok((proposal.execution?.cpuMs ?? dayMs) < dayMs);
    assert.equal(proposal.engine, engine);
  });

  await t.test('IPC-05 cannot leave a cluster time for its replacement', async () => {
    const before = decodeProposal((await write('SELECT 1')).data).clusterTimeMs;
    const { raftNode, supervisor } = await leader();
    const { database } = currentDatabaseFiles(raftNode.config.node.data, systemFiles);
    {
      using engine = openEngine(database, { readonly: false, busyTimeoutMs: 60_000 });
      engine.execute(`UPDATE _stockade_meta SET cluster_time_ms = ${2 * dayMs}`);
    }
    process.kill(supervisor.pid, 'SIGKILL');
    const { clusterTimeMs } = decodeProposal((await write('SELECT 7')).data);
    assert.ok(before <= clusterTimeMs && clusterTimeMs < dayMs, String(clusterTimeMs));
  });

  await t.test(
    'IPC-05 a time that an earlier release let into the log stops no write',
    async () => {
      const { data } = commandEntry(0, ['SELECT 8']);
      const { raft, driver } = (await leader()).raftNode;
      const poisoned = encodeProposal({ ...decodeProposal(data), clusterTimeMs: poisonedMs });
      assert.equal(raft.propose(poisoned).kind, 'accepted');
      driver.drain();
      assert.ok(decodeProposal((await write('SELECT 9')).data).clusterTimeMs < dayMs);
      await applyEverywhere();
    },
  );

  await t.test('IPC-02 cannot stop its node by reporting wrong settings', async () => {
    const request = { code: 'config_invalid', message: 'forged', hint: '', isDamaged: false };
    const forged = forge(({ result }) =>
      has(result, 'marks') ? { method: 'failed', request } : undefined,
    );
    const written = write('SELECT 5');
    (await forged).kill('SIGKILL');
    await written;
    await applyEverywhere();
  });
});
