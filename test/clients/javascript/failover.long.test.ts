// Real ORMs and the client on three nodes, through each kind of fault, and through an upgrade. The
// ORMs' calls take both functions and both transports in turn.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { requiresCommit, requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { javascriptWays } from '#test/e2e/sql/ways/javascript-ways.ts';
import { startScripts } from '#test/e2e/sql/ways/scripts-in-parts.ts';
import { has } from '#test/e2e/sql/ways/way.ts';
import {
  checkoutOfCommit,
  previousRelease,
  programOfCommit,
} from '#test/e2e/support/old-release.ts';
import { canIdentifyPeers, PeerProxy } from '#test/e2e/support/peer-proxy.ts';
import { processTreeOf, sendSignal } from '#test/e2e/support/process-tree.ts';
import { routeThroughProxy } from '#test/e2e/support/proxied-cluster.ts';
import { type Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { installWithPrisma } from '#test/orms/install.ts';
import { createEntriesSql, selectEntriesSql, Traffic } from '#test/orms/traffic.ts';
import { isFullSize } from '#test/support/full-size.ts';
import type { ConnectionEvent } from '../../../clients/javascript/src/index.ts';
import { startCallers } from './callers.ts';
import { allNodes, prepareNodes, runNodes, stopNode } from './nodes.ts';
import { countSocketCallsAt, functions, optionsOf } from './support.ts';

const needsProxy = requiresThat(canIdentifyPeers, 'the proxy needs Linux');
const needsRelease = needsProxy.skip ? needsProxy : requiresCommit(previousRelease);

/** The number of the application on `Scene.network`. */
const application = 3;

interface Scene {
  readonly cluster: Cluster;
  /** Between the nodes. */
  readonly links: PeerProxy;
  /** Between the application and the nodes. */
  readonly network: PeerProxy;
  readonly traffic: Traffic;
}

/** @param commit of the nodes, and of the client that makes half of the calls */
const startScene = async (t: TestContext, commit?: string): Promise<Scene> => {
  await installWithPrisma();
  const cluster = await prepareNodes(t);
  const links = await routeThroughProxy(cluster);
  t.after(() => links.close());
  await runNodes(cluster, allNodes, commit && programOfCommit(commit));
  await cluster.execute(0, [createEntriesSql]);
  const ports = allNodes.map((at) => cluster.portBase + 10 * at);
  const network = await PeerProxy.listen(ports, () => [0, 0, 0, traffic.pid]);
  const traffic: Traffic = new Traffic({
    ...optionsOf(cluster),
    urls: allNodes.map((at) => `https://127.0.0.1:${network.portOf(at)}`),
    orms: ['drizzle', 'kysely', 'prisma'],
    pauseMs: isFullSize ? 100 : 250,
    otherCheckout: commit && checkoutOfCommit(commit),
  });
  t.after(() => traffic.kill());
  t.after(() => network.close());
  await waitForProgress(traffic);
  return { cluster, links, network, traffic };
};

const waitForProgress = (traffic: Traffic) =>
  eventually('each ORM succeeds in each way', traffic.progress());

const isolate = (proxy: PeerProxy, at: number, others: readonly number[]): void => {
  for (const other of others) {
    proxy.stall(at, other);
    proxy.stall(other, at);
  }
};

/** Holds all responses until a write is stored that its caller does not know of, and drops them. */
const cutResponses = async ({ cluster, network, traffic }: Scene): Promise<void> => {
  for (const at of allNodes) network.stall(at, application);
  let polls = 0;
  await eventually('a response to a write is held', async () => {
    const [newest] = await cluster.query(0, 'SELECT call FROM Entry ORDER BY id DESC LIMIT 1');
    const isUnreported = !traffic.calls.some(({ call }) => call === newest?.[0]);
    // All loops may be waiting for something else, such as the writer or a handshake.
    return isUnreported || ++polls === 20;
  });
  network.resetRandomly(1);
  network.heal();
};

/** A fault lasts until the application has got past it, so that it cannot just be waited out. */
const faults: Readonly<Record<string, (scene: Scene, leader: number) => Promise<unknown>>> = {
  'the leader is killed': async ({ cluster, traffic }, leader) => {
    await stopNode(cluster, leader, 'SIGKILL');
    await waitForProgress(traffic);
    await runNodes(cluster, [leader]);
  },
  'the leader is stopped': async ({ cluster, traffic }, leader) => {
    const pids = processTreeOf(cluster.node(leader).pid);
    for (const pid of pids) sendSignal(pid, 'SIGSTOP');
    await waitForProgress(traffic).finally(() => {
      for (const pid of pids) sendSignal(pid, 'SIGCONT');
    });
  },
  'the leader is cut off from its peers': ({ links, traffic }, leader) => {
    isolate(links, leader, allNodes);
    return waitForProgress(traffic);
  },
  'the leader is cut off from the application': ({ network, traffic }, leader) => {
    isolate(network, leader, [application]);
    return waitForProgress(traffic);
  },
  'responses are cut off': cutResponses,
  'each node is restarted': async ({ cluster }) => {
    for (const at of allNodes) {
      await stopNode(cluster, at, 'SIGTERM');
      await runNodes(cluster, [at]);
    }
  },
};

/** Stops the traffic, and compares what it was told with each replica. */
const assertTruthful = async ({ cluster, traffic }: Scene): Promise<void> => {
  await traffic.stop();
  for (const at of allNodes)
    assert.deepEqual(traffic.faultsIn(await cluster.queryReplica(at, selectEntriesSql)), []);
};

/** The failures other than those of a transaction that can be run again. */
const unexpectedOf = (calls: Traffic['calls']): Traffic['calls'] =>
  calls.filter(
    ({ way, code }) =>
      code !== undefined && !(way === 'transaction' && /^TRANSACTION_(CLOSED|TIMEOUT)$/.test(code)),
  );

test('only open transactions fail, and each write happens once', needsProxy, async (t) => {
  const scene = await startScene(t);
  const { cluster, links, network, traffic } = scene;
  const scripts = await startScripts(t, cluster, javascriptWays.filter(has('no rows')));
  for (let round = 0; round < (isFullSize ? 5 : 1); round++) {
    for (const [name, inject] of Object.entries(faults)) {
      const { length } = traffic.calls;
      await Promise.all([inject(scene, (await cluster.waitForLeader()).at), scripts.revoke()]);
      links.heal();
      network.heal();
      await waitUntilReady(cluster, ...allNodes);
      await waitForProgress(traffic);
      const longestMs = Math.max(...traffic.calls.slice(length).map(({ ms }) => ms));
      t.diagnostic(`${name}: the longest call took ${longestMs} ms`);
    }
  }
  const socketCalls = await Promise.all(allNodes.map((at) => countSocketCallsAt(cluster, at)));
  assert.ok(socketCalls.some((count) => count > 0));
  await scripts.stopAndCheck();
  await assertTruthful(scene);
  t.diagnostic(traffic.describe());
  assert.deepEqual(unexpectedOf(traffic.calls), []);
});

test('the same holds in the previous release, and in an upgrade', needsRelease, async (t) => {
  const scene = await startScene(t, previousRelease);
  const { cluster, traffic } = scene;
  const loseResponses = async (): Promise<void> => {
    await cutResponses(scene);
    await waitForProgress(traffic);
  };
  await loseResponses();
  // An old node leads new ones, and then a new node leads an old one.
  for (const at of allNodes) {
    await stopNode(cluster, at, 'SIGTERM');
    await runNodes(cluster, [at]);
    await cluster.transferTo(1);
    await loseResponses();
  }
  await assertTruthful(scene);
  t.diagnostic(traffic.describe());
  assert.deepEqual(unexpectedOf(traffic.calls), []);
});

const checkFullRate = async (t: TestContext, cluster: Cluster): Promise<void> => {
  const loops = 64;
  const events: ConnectionEvent[] = [];
  const db = functions.createClient({
    ...optionsOf(cluster),
    concurrency: loops,
    onEvent: (event) => events.push(event),
  });
  await db.execute('CREATE TABLE t (id INTEGER PRIMARY KEY, call INT, drawn TEXT)');
  const sql = 'INSERT INTO t VALUES (NULL, ?, hex(randomblob(300))) RETURNING *';
  const results: unknown[][] = [];
  let calls = 0;
  let callsMax = Infinity;
  const write = async (): Promise<void> => {
    while (calls < callsMax) {
      const { rows } = await db.execute({ sql, args: [calls++] });
      results.push(Object.values(rows[0] ?? {}));
    }
  };
  const writing = Promise.all(Array.from({ length: loops }, write));
  t.after(() => {
    callsMax = 0;
  });
  // At full size, the results exceed what the cluster keeps for one user.
  for (let goal = 500; goal <= (isFullSize ? 60_000 : 500); goal += 500)
    await Promise.race([writing, eventually('writes succeed', async () => results.length > goal)]);
  const { at: leader } = await cluster.waitForLeader();
  await stopNode(cluster, leader, 'SIGKILL');
  // A follower may serve the first writes, until the client looks for the leader again.
  const isReported = async (): Promise<boolean> => {
    const { at: successor } = await cluster.waitForLeader((leader + 1) % 3);
    const lastChange = events.findLast(({ kind }) => kind === 'leader');
    return lastChange?.url === optionsOf(cluster).urls[successor];
  };
  await Promise.race([writing, eventually('the client reports the new leader', isReported)]);
  callsMax = calls + 200;
  await writing;

  assert.deepEqual(
    await cluster.query((leader + 1) % 3, 'SELECT * FROM t ORDER BY id', 'strong'),
    results.toSorted(([one], [other]) => Number(one) - Number(other)),
  );
};

test('three nodes that a client reaches directly', async (t) => {
  const cluster = await prepareNodes(t);
  await runNodes(cluster, allNodes);

  await t.test('a rolling restart under 16 busy callers fails no call', async (subtest) => {
    const callers = await startCallers(subtest, optionsOf(cluster));
    for (const at of allNodes) {
      await cluster.transferTo(at);
      const callsBefore = await countSocketCallsAt(cluster, at);
      await eventually(
        'sockets are in use',
        async () => (await countSocketCallsAt(cluster, at)) > callsBefore + 50,
      );
      await stopNode(cluster, at, 'SIGTERM');
      await runNodes(cluster, [at]);
    }
    await callers.stopAndCheck();
  });

  await t.test(
    'at the full rate of writes, each gets its 600 bytes through a failover',
    (subtest) => checkFullRate(subtest, cluster),
  );
});
