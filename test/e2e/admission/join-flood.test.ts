// Floods the open join listener from many addresses with idle connections, non-TLS bytes and
// malformed requests.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { connect, type Socket } from 'node:net';
import { after, before, test } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { eventually } from '#test/e2e/support/cluster.ts';
import { FormedCluster } from '#test/e2e/support/formed-cluster.ts';

const connections = 1200;
const concurrency = 90;

let cluster: FormedCluster;
let n3Token = '';

before(async () => {
  cluster = await FormedCluster.prepare();
  const [second = '', third = ''] = await cluster.init(['n2', 'n3'], ['--ttl', '60m']);
  n3Token = third;
  await cluster.join(1, second).waitForOutput(/^n2 is a member/m);
  await eventually('both nodes are voters', async () => {
    const { nodes } = (await cluster.status(0)).store;
    return nodes.length === 2 && nodes.every(({ suffrage }) => suffrage === 'voter');
  });
  await cluster.makeSteady([0, 1]);
  await cluster.execute(0, 'CREATE TABLE t (n INTEGER)');
});
after(() => cluster.remove());

/** Opens one hostile connection from a unique address, and resolves when it closes. */
const attack = (number: number): Promise<void> =>
  new Promise((resolve) => {
    const to = {
      host: '127.0.0.1',
      port: cluster.portBase + 2,
      localAddress: `127.0.${1 + (number % 60)}.1`,
    };
    let socket: Socket;
    if (number % 3 === 2) {
      const secure = connectTls({
        ...to,
        ALPNProtocols: ['stockade-join/1'],
        // An attacker does not verify the server.
        rejectUnauthorized: false,
      });
      secure.on('secureConnect', () => secure.write(randomBytes(20_000)));
      socket = secure;
    } else {
      socket = connect(to);
      if (number % 3 === 1) socket.on('connect', () => socket.write(randomBytes(2000)));
    }
    // Idle connections close shortly before the node would time them out.
    const idleTimer = setTimeout(() => socket.destroy(), 1000);
    socket.on('error', () => undefined);
    socket.on('data', () => undefined);
    socket.on('close', () => {
      clearTimeout(idleTimer);
      resolve();
    });
  });

const readMetric = async (at: number, name: string): Promise<number> => {
  const { text } = await cluster.request(at, '/metrics');
  const line = text.split('\n').find((candidate) => candidate.startsWith(`${name} `));
  return Number(line?.split(' ')[1] ?? Number.NaN);
};

/** The number of election campaigns on both nodes. */
const countCampaigns = async (): Promise<number> =>
  (await readMetric(0, 'stockade_raft_campaigns_total')) +
  (await readMetric(1, 'stockade_raft_campaigns_total'));

/** Floods during writes. Returns the number of writes and the leader's longest silence. */
const floodDuringWrites = async (): Promise<{
  readonly writes: number;
  readonly silenceSeconds: number;
}> => {
  let next = 0;
  const attackers = Array.from({ length: concurrency }, async () => {
    while (next < connections) {
      next += 1;
      await attack(next);
    }
  });
  let flooding = true;
  const flood = Promise.all(attackers).then(() => {
    flooding = false;
  });
  let writes = 0;
  let silenceSeconds = 0;
  while (flooding) {
    assert.match(await cluster.execute(0, `INSERT INTO t VALUES (${writes})`), /rows_affected/);
    writes += 1;
    silenceSeconds = Math.max(
      silenceSeconds,
      ...(
        await Promise.all(
          [0, 1].map((at) => readMetric(at, 'stockade_raft_leader_contact_seconds')),
        )
      ).filter(Number.isFinite),
    );
  }
  await flood;
  return { writes, silenceSeconds };
};

test('a flood of the join listener causes no election, blocks no write, and a node can join afterwards', async (t) => {
  const campaigns = await countCampaigns();
  const { writes, silenceSeconds } = await floodDuringWrites();
  t.diagnostic(
    `${writes} writes; the leader was silent for ${silenceSeconds.toFixed(2)} s at most`,
  );
  assert.ok(writes > 0);
  assert.equal(await countCampaigns(), campaigns);
  // Retry: the listener may not have noticed yet that the flood has ended.
  await eventually('the joining node is admitted', () =>
    cluster
      .join(2, n3Token)
      .waitForOutput(/^n3 is a member/m)
      .catch(() => undefined),
  );
});
