// A COMMIT on `/v3/socket` whose socket is cut: another node tells its true outcome.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { endless, runningAt } from '#test/e2e/support/token-users.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { CallClient } from '#test/http/hrana/call-client.ts';
import { beginWith, execute } from '#test/http/hrana/client.ts';
import { Call, type Post, transactionClosed } from '#test/http/hrana/repeatable-client.ts';

process.umask(0o077);

interface Cut {
  readonly name: string;
  /** Undefined if either outcome is right. */
  readonly isCommitted?: boolean;
  /** `whenEnded` resolves once the transaction no longer holds the writer. */
  readonly run: (client: CallClient, commit: Call, whenEnded: () => Promise<void>) => unknown;
}

const cuts: readonly Cut[] = [
  { name: 'before COMMIT, and repeated at once', run: ({ socket }) => socket.terminate() },
  {
    name: 'before COMMIT',
    isCommitted: false,
    run: ({ socket }, _commit, whenEnded) => {
      socket.terminate();
      return whenEnded();
    },
  },
  {
    name: 'within its frame',
    isCommitted: false,
    run: ({ raw }, _commit, whenEnded) => {
      raw.end(Buffer.from([0x81, 0x80 | 100, 0, 0, 0, 0, 0x7b]));
      return whenEnded();
    },
  },
  {
    name: 'behind COMMIT, and repeated at once',
    run: (client, commit) => {
      void commit.first(client.post);
      client.socket.terminate();
    },
  },
  {
    name: 'behind COMMIT',
    isCommitted: true,
    run: (client, commit, whenEnded) => {
      void commit.first(client.post);
      client.raw.end();
      return whenEnded();
    },
  },
  {
    name: 'before the reply is read',
    isCommitted: true,
    run: async (client, commit, whenEnded) => {
      client.socket.pause();
      void commit.first(client.post);
      await whenEnded();
      client.socket.terminate();
    },
  },
];

const start = async (t: TestContext) => {
  const cluster = await Cluster.startSteady(['--no-restart']);
  t.after(() => cluster.remove());
  await cluster.transferTo(0);
  await cluster.execute(0, ['CREATE TABLE t(id INTEGER PRIMARY KEY)']);
  const token = readFileSync(join(cluster.directory, 'application.token'), 'utf8').trim();
  const authorization = `Bearer ${token}`;
  const connect = (at: number): CallClient => {
    const { port } = new URL(cluster.file.nodes[at]?.url ?? '');
    const options = { ca: readFileSync(cluster.file.ca), headers: { authorization } };
    const client = new CallClient(Number(port), options);
    t.after(() => client.socket.terminate());
    return client;
  };
  const socketTo = async (at: number): Promise<CallClient> => {
    const client = connect(at);
    assert.equal(await client.opened, 'open');
    return client;
  };
  const httpsTo =
    (at: number): Post =>
    (body, headers) =>
      cluster.request(at, '/v3/repeatable', {
        user: undefined,
        body,
        headers: { ...headers, authorization },
      });
  let id = 0;
  const begin = async ({ post }: CallClient): Promise<Call> => {
    const call = new Call([beginWith(`INSERT INTO t VALUES (${++id})`)], { staysOpen: true });
    const { codes, baton } = await call.first(post);
    assert.equal(codes, 'ok');
    return new Call([execute('COMMIT')], { baton });
  };
  const hasRow = async (): Promise<boolean> =>
    (await cluster.query(0, `SELECT 1 FROM t WHERE id = ${id}`, 'strong')).length === 1;
  // Any write waits for the writer.
  const whenEnded = async () => void (await cluster.execute(0, ['DELETE FROM t WHERE 0']));

  /** Cuts a socket to the node `at` at each point, once for each way to ask for the outcome. */
  const cutEverywhere = async (at: number, others: readonly Post[]): Promise<void> => {
    for (const { name, isCommitted, run } of cuts) {
      for (const post of others) {
        const client = await socketTo(at);
        const commit = await begin(client);
        await run(client, commit, whenEnded);
        const outcome = await eventually('the outcome is known', async () => {
          const { codes } = await commit.repeat(post);
          return !codes.endsWith('retry') && codes;
        });
        const isApplied = await hasRow();
        assert.equal(outcome, isApplied ? 'ok ok' : transactionClosed, name);
        assert.equal(isApplied, isCommitted ?? isApplied, name);
      }
    }
  };
  return { cluster, socketTo, httpsTo, begin, hasRow, cutEverywhere };
};

const assertNoneExpired = async (cluster: Cluster, leader: number): Promise<void> => {
  const { text } = await cluster.request(leader, '/metrics');
  assert.match(text, /transactions_total\{result="expired"\} 0$/m);
};

test('a COMMIT that is cut at any point has its true outcome at another node, by either transport', async (t) => {
  const { cluster, socketTo, httpsTo, cutEverywhere } = await start(t);
  await cutEverywhere(0, [(await socketTo(1)).post, httpsTo(2)]);
  await cutEverywhere(1, [(await socketTo(0)).post, httpsTo(2)]);

  const client = await socketTo(1);
  const { baton } = await new Call([execute('BEGIN')], { staysOpen: true }).first(client.post);
  const step = execute(`INSERT INTO t VALUES ((${endless}))`);
  void new Call([step], { baton, staysOpen: true }).first(client.post);
  await eventually('the step runs', async () =>
    (await runningAt(cluster, 0)).some(({ state }) => /proposed|executing/.test(state)),
  );
  client.socket.terminate();
  await cluster.execute(0, ['DELETE FROM t WHERE 0']);
  const { text } = await cluster.request(0, '/metrics');
  assert.match(text, /transactions_total\{result="killed"\} 0$/m);
  await assertNoneExpired(cluster, 0);
  await assertReplicasMatch(cluster);
});

test(
  'the previous release tells the outcome as any node, also while it leads',
  requiresCommit(previousRelease),
  async (t) => {
    const { cluster, socketTo, httpsTo, cutEverywhere } = await start(t);
    const { pid, config } = cluster.file.nodes[2] ?? assert.fail();
    await killPid(pid, 'SIGINT');
    startNode(t, config, 'ignore', programOfCommit(previousRelease));
    await waitUntilReady(cluster, 2);
    await cutEverywhere(0, [httpsTo(2)]);

    await cluster.transferTo(2);
    await cutEverywhere(0, [(await socketTo(1)).post, httpsTo(2)]);
    await assertNoneExpired(cluster, 2);
    await assertReplicasMatch(cluster);
  },
);
