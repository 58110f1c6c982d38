// A denied node or certificate is disconnected immediately, in both directions, while writes
// continue.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { dirname, join } from 'node:path';
import { after, before, type TestContext, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { CodedError } from '#base/errors.ts';
import { clusterIdFrom, nodeNameFrom, storeIdFrom } from '#base/identity/names.ts';
import { openAdminClient } from '#cli/cluster/admin-client.ts';
import type { Transport } from '#replication/transport/transport.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { RunningCommand, stockade } from '#test/harness/command.ts';
import { retryDuringElection } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';
import { allowEverything, openTransport } from '#test/replication/transport/nodes.ts';

/** The target time from the command to the last closed connection. */
const evictionMsMax = 1000;

let cluster: Cluster;
let third: RunningCommand | undefined;

before(async () => {
  // A long election timeout tells an eviction from an election.
  cluster = await Cluster.startSteady(['--no-restart']);
  await cluster.execute(0, ['CREATE TABLE t (a)']);
});
after(async () => {
  await third?.stop();
  await cluster.remove();
});

const node = (at: number) => {
  const found = cluster.file.nodes[at];
  assert.ok(found !== undefined);
  return found;
};

const deny = (from: number, ...args: readonly string[]) =>
  stockade(['deny', ...args, '--data', dirname(node(from).data)]);

/** Like the command, but without the cost of starting a process. */
const denyNow = async (from: number, name: string): Promise<void> => {
  const client = await openAdminClient(node(from).data);
  try {
    await client.node.deny({
      deny: [{ name, serial: '', issuer: '' }],
      lift: [],
      reason: 'stolen',
    });
  } finally {
    // Refused requests are retried, so leaked connections would exhaust the admin socket.
    client.close();
  }
};

/**
 * Denies a node and returns the time of the accepted request (epoch ms). It retries, because the
 * request is refused while a recently reconnected member still counts as down.
 */
const denyWhenReady = (from: number, name: string): Promise<number> =>
  eventually('the denial is accepted', () => {
    const startMs = Date.now();
    return denyNow(from, name).then(
      () => startMs,
      (error: unknown) => {
        if (error instanceof CodedError && error.code === 'not_ready') return undefined;
        throw error;
      },
    );
  });

/**
 * A stalled machine misses the target time occasionally, so that is retried. An eviction that takes
 * an election timeout did not work, and fails the test at once.
 */
const assertEvictedInTime = (t: TestContext, evict: () => Promise<number>): Promise<boolean> =>
  eventually(`an eviction in less than ${evictionMsMax} ms`, async () => {
    const tookMs = await evict();
    t.diagnostic(`evicted in ${tookMs.toFixed(0)} ms`);
    assert.ok(tookMs < steadyElectionMs, `an eviction took ${tookMs} ms`);
    return tookMs < evictionMsMax;
  });

const lift = async (from: number, name: string): Promise<void> => {
  const lifted = await deny(from, name, '--lift');
  assert.equal(lifted.code, 0, lifted.stderr);
};

/** Writes through one node until it is stopped; each write may be tried a second time. */
const startWrites = (at: number) => {
  const failed: string[] = [];
  let done = 0;
  let stopped = false;
  const insert = { body: JSON.stringify(['INSERT INTO t VALUES (1)']) };
  const loop = (async () => {
    while (!stopped) {
      let response = await cluster.request(at, '/db/execute', insert);
      if (response.status !== 200)
        response = await retryDuringElection(() => cluster.request(at, '/db/execute', insert));
      if (response.status === 200) done += 1;
      else failed.push(response.text);
      await delay(25);
    }
  })();
  return {
    done: () => done,
    stop: async () => {
      stopped = true;
      await loop;
      return failed;
    },
  };
};

/** An attacker with the third node's key, store id and address. */
const impersonateN3 = async (received: string[]): Promise<Transport> => {
  const certs = join(dirname(node(2).data), 'certs');
  const read = (name: string): string => readFileSync(join(certs, name), 'utf8');
  const material = {
    certificate: read('peer.crt'),
    key: read('peer.key'),
    ca: read('peer-ca.crt'),
  };
  const identity = JSON.parse(readFileSync(join(node(2).data, 'identity.json'), 'utf8')) as {
    cluster: string;
    store: string;
  };
  const attacker = await openTransport({
    cluster: clusterIdFrom(identity.cluster),
    self: nodeNameFrom('n3'),
    storeId: storeIdFrom(identity.store),
    engine: '',
    advertise: '',
    listenHost: '127.0.0.1',
    listenPort: cluster.portBase + 21,
    material: () => material,
    denied: () => undefined,
    admit: () => ({ kind: 'admitted' }),
    policy: allowEverything,
    onMessages: () => undefined,
    onCall: () => undefined,
    onSnapshot: (_from, _snapshot, incoming) => incoming.refuse('not wanted'),
    onLink: (name, up, reason) => received.push(`${name} ${up ? 'up' : 'down'}: ${reason}`),
    onRefused: () => undefined,
    monotonicMs: () => performance.now(),
    wallMs: () => Date.now(),
    random: () => Math.random(),
  });
  attacker.setPeers(
    new Map([
      [nodeNameFrom('n1'), node(0).peer],
      [nodeNameFrom('n2'), node(1).peer],
    ]),
  );
  return attacker;
};

const startThird = async (): Promise<void> => {
  third = new RunningCommand(['run', '--config', node(2).config]);
  await third.waitForOutput(/serving/);
};

const isReachable = async (from: number, name: string): Promise<boolean> => {
  const { text } = await cluster.request(from, '/nodes');
  return new RegExp(`"id":"${name}"[^}]*"reachable":true`).test(text);
};

/** The logged time (epoch ms) at which a node disconnected another. */
const disconnectTimeOf = (at: number, name: string): number | undefined => {
  const log =
    at === 2 && third !== undefined
      ? third.stderr
      : readFileSync(join(dirname(node(at).data), 'node.log'), 'utf8');
  // The last element is empty or an incomplete line.
  const lines = log.split('\n').slice(0, -1);
  const line = lines.findLast((text) => text.includes(`"peer":"${name}","up":false`));
  return line === undefined ? undefined : Date.parse((JSON.parse(line) as { time: string }).time);
};

test('REV-01 REV-02 an attacker with a node key is disconnected everywhere within a second, and writes continue', async (t) => {
  process.kill(node(2).pid, 'SIGKILL');
  const received: string[] = [];
  const attacker = await eventually('the port of n3 is free', () =>
    impersonateN3(received).catch(() => undefined),
  );
  try {
    const others = [nodeNameFrom('n1'), nodeNameFrom('n2')];
    const load = startWrites(0);
    t.after(() => load.stop());
    await eventually('writes run', () => Promise.resolve(load.done() > 10));
    let isDenied = false;
    await assertEvictedInTime(t, async () => {
      if (isDenied) await lift(0, 'n3');
      await eventually('the attacker is connected in both directions', () =>
        Promise.resolve(others.every((name) => attacker.isUp(name))),
      );
      const startMs = await denyWhenReady(0, 'n3');
      isDenied = true;
      await eventually('all its connections are closed', () =>
        Promise.resolve(others.every((name) => !attacker.isUp(name))),
      );
      return Date.now() - startMs;
    });
    // The attacker keeps reconnecting and is given the reason each time.
    await eventually('it is refused again', () =>
      Promise.resolve(
        others.every((name) =>
          received.some((line) =>
            line.startsWith(
              `${name} down: refused by the peer: denied: node n3 is on the deny-list`,
            ),
          ),
        ),
      ),
    );
    assert.ok(others.every((name) => !attacker.isUp(name)));
    const before = load.done();
    await eventually('writes continue', () => Promise.resolve(load.done() > before + 10));
    assert.deepEqual(await load.stop(), []);
  } finally {
    await attacker.close();
  }
});

test('a node refuses to deny itself, or to deny a node that the quorum needs', async () => {
  const second = await deny(0, 'n2');
  assert.equal(second.code, 4);
  assert.match(second.stderr, /denying n2 would lose the quorum: of the 3 voters 2 must respond/);
  const own = await deny(0, 'n1');
  assert.equal(own.code, 1);
  assert.match(own.stderr, /n1 is the local node/);
  const other = await deny(1, 'nope');
  assert.match(other.stderr, /there is no member nope\n {2}The members are n1, n2, n3\./);
  // With n3 denied, denying another member by certificate or serial would also lose the quorum.
  const certs = (at: number): string => join(dirname(node(at).data), 'certs');
  const peer = (at: number): string => join(certs(at), 'peer.crt');
  const serial = (at: number): string => new X509Certificate(readFileSync(peer(at))).serialNumber;
  for (const args of [
    ['--certificate', peer(1)],
    ['--serial', serial(1)],
  ]) {
    const refused = await deny(0, ...args);
    assert.equal(refused.code, 4, args.join(' '));
    assert.match(refused.stderr, /denying n2 would lose the quorum/);
  }
  for (const args of [
    ['--certificate', peer(0)],
    ['--serial', serial(0)],
  ]) {
    assert.match((await deny(0, ...args)).stderr, /n1 is the local node/);
  }
  for (const [name, expectedError] of [
    ['peer-ca.crt', /is the certificate of an authority: denying it would have no effect/],
    ['https.crt', /names no node and no user/],
  ] as const) {
    const refused = await deny(0, '--certificate', join(certs(0), name));
    assert.equal(refused.code, 78, name);
    assert.match(refused.stderr, expectedError);
  }
  const notDenied = await deny(0, '--lift', 'n2');
  assert.match(
    notDenied.stderr,
    /n2 is not denied\n {2}List the entries with: stockade deny --list/,
  );
});

test('a denied node is listed, and reconnects when the denial is lifted', async () => {
  const listed = await deny(1, '--list');
  assert.match(listed.stdout, /^n3 {2}\d{4}-\S+Z {2}stolen\n$/);
  const nodeList = await stockade(['nodes', '--data', dirname(node(1).data)]);
  assert.match(nodeList.stdout, /^n3 +voter +denied /m);
  const status = (await cluster.request(1, '/status')).json as { store: { denied: unknown } };
  assert.match(
    JSON.stringify(status.store.denied),
    /^\[\{"name":"n3","since":"\S+","reason":"stolen"\}\]$/,
  );
  const lifted = await deny(1, 'n3', '--lift');
  assert.equal(lifted.stdout, 'n3 is no longer denied\n', lifted.stderr);
  await startThird();
  for (const at of [0, 1]) await eventually('n3 has reconnected', () => isReachable(at, 'n3'));
});

test("one member's certificate can be denied and restored, but not a second one's", async () => {
  const peer = (at: number): string => join(dirname(node(at).data), 'certs', 'peer.crt');
  assert.equal((await deny(0, '--certificate', peer(2))).code, 0);
  const { stdout } = await stockade(['nodes', '--data', dirname(node(0).data)]);
  assert.match(stdout, /^n3 +voter +denied /m);
  for (const args of [['n2'], ['--certificate', peer(1)]]) {
    const refused = await deny(0, ...args);
    assert.match(refused.stderr, /denying n2 would lose the quorum/, args.join(' '));
  }
  assert.equal((await deny(0, '--certificate', peer(2), '--lift')).code, 0);
  for (const at of [0, 1]) await eventually('n3 has reconnected', () => isReachable(at, 'n3'));
});

/** Denies and restores the leader. Returns how long the others took to disconnect it. */
const evictLeader = async (t: TestContext): Promise<number> => {
  const leader = await cluster.waitForLeader();
  const name = `n${leader.at + 1}`;
  const from = leader.at === 0 ? 1 : 0;
  const rest = [0, 1, 2].filter((at) => at !== leader.at);
  const load = startWrites(from);
  t.after(() => load.stop());
  await eventually('writes run', () => Promise.resolve(load.done() > 10));
  const startMs = await denyWhenReady(from, name);
  const disconnectTimes = await eventually('its connections are closed', () => {
    const times = rest.map((at) => disconnectTimeOf(at, name) ?? 0);
    return Promise.resolve(times.every((time) => time >= startMs) && times);
  });
  const before = load.done();
  await eventually('writes continue', () => Promise.resolve(load.done() > before + 10));
  assert.deepEqual(await load.stop(), []);
  await lift(from, name);
  for (const at of rest) await eventually('it has reconnected', () => isReachable(at, name));
  return Math.max(...disconnectTimes) - startMs;
};

test('REV-04 denying the leader moves leadership within a second, and writes continue', async (t) => {
  await assertEvictedInTime(t, () => evictLeader(t));
});

/** A connection with the administrator's certificate that stays open. */
const connectWithCertificate = (at: number) => {
  const { certificate, key } = cluster.file.admin;
  const agent = new Agent({
    ca: readFileSync(cluster.file.ca),
    cert: readFileSync(certificate),
    key: readFileSync(key),
    keepAlive: true,
    maxSockets: 1,
  });
  let open = 0;
  const whoami = (): Promise<number> =>
    new Promise((resolve, reject) => {
      const outgoing = request(
        { agent, host: '127.0.0.1', port: cluster.portBase + 10 * at, path: '/whoami' },
        (response) => {
          response.resume().on('end', () => resolve(response.statusCode ?? 0));
        },
      );
      outgoing.once('socket', (socket) => {
        if (socket.listenerCount('close', onClose) > 0) return;
        open += 1;
        socket.once('close', onClose);
      });
      outgoing.on('error', reject);
      outgoing.end();
    });
  const onClose = (): void => {
    open -= 1;
  };
  return { request: whoami, open: () => open, close: () => agent.destroy() };
};

test("TLS-12 REV-01 REV-02 REV-03 denying a user's certificate closes its connections on every node and rejects new ones", async (t) => {
  const connections = [0, 1, 2].map(connectWithCertificate);
  for (const connection of connections) assert.equal(await connection.request(), 200);
  const startMs = performance.now();
  const denied = await deny(1, '--certificate', cluster.file.admin.certificate);
  assert.equal(denied.code, 0, denied.stderr);
  await eventually('all connections are closed', () =>
    Promise.resolve(connections.every((connection) => connection.open() === 0)),
  );
  t.diagnostic(`cut in ${(performance.now() - startMs).toFixed(0)} ms, a process start included`);
  // The agents offer their cached TLS sessions, which must not be resumed.
  for (const connection of connections) {
    assert.equal(await connection.request(), 401);
    connection.close();
  }
  assert.equal((await cluster.request(0, '/whoami')).status, 200, 'the password still works');
});
