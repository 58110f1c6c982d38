// Rotates each CA twice under write load. Certificates from the old CA are rejected afterwards.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, type TestContext, test } from 'node:test';
import { type ConnectionOptions, connect } from 'node:tls';
import { promisify } from 'node:util';
import { eventually, waitForLeader } from '#test/e2e/support/cluster.ts';
import { FormedCluster } from '#test/e2e/support/formed-cluster.ts';
import { certsProgram } from '#test/programs.ts';
import { peerDialOptions } from '#tls/tls-options.ts';

const three = [0, 1, 2] as const;
const taken = 'reloaded the changed certificate files';

let cluster: FormedCluster;
let pids: readonly number[] = [];

before(async () => {
  cluster = await FormedCluster.prepare();
  const [second = '', third = ''] = await cluster.init(['n2', 'n3']);
  for (const run of [cluster.join(1, second), cluster.join(2, third)]) {
    await run.waitForOutput(/is a member/);
  }
  pids = await Promise.all(three.map(async (at) => (await cluster.status(at)).processes.node));
  await cluster.execute(0, 'CREATE TABLE t (node INTEGER, n INTEGER)');
});
after(() => cluster.remove());

const certs = (at: number, ...name: readonly string[]): string =>
  join(cluster.data(at), 'certs', ...name);

const tool = async (...args: readonly string[]): Promise<void> => {
  const authority = ['--authority', join(cluster.data(0), 'authority')];
  await promisify(execFile)(process.execPath, [certsProgram, ...args, ...authority]);
};

/** A CA, the node certificate that it issues, and that certificate's name in the log. */
type Replaced = { readonly kind: 'peer' | 'client'; readonly leaf: 'peer' | 'https' };
const peers: Replaced = { kind: 'peer', leaf: 'peer' };
const clients: Replaced = { kind: 'client', leaf: 'https' };

const rotate = (kind: string): Promise<void> => {
  const directories = three.flatMap((at) => ['--directory', certs(at)]);
  // The client CA also issues the administrator's certificate, whose directory has no CA file.
  const confirmed = kind === 'client' ? ['--confirm', 'user:admin'] : [];
  return tool('rotate', '--kind', kind, ...directories, ...confirmed);
};

/** How often node `at` has reloaded its certificates. */
const takenBy = (at: number, { leaf }: Replaced): number =>
  readFileSync(join(cluster.data(at), 'node.log'), 'utf8')
    .split('\n')
    .filter((line) => line.includes(taken) && line.includes(`"certificate":"${leaf}"`)).length;

/** Changes a node's files and waits until they are in use. */
const change = async (at: number, what: Replaced, make: () => Promise<void>): Promise<void> => {
  const before = takenBy(at, what);
  await make();
  process.kill(pids[at] ?? 0, 'SIGHUP');
  await eventually('new files are in use', () => Promise.resolve(takenBy(at, what) > before));
};

/**
 * Runs each stage of a rotation on one node at a time. It awaits `settle` before each change, so
 * that the retry of a failed write is not hit by the next change.
 */
const replaceAuthority = async (what: Replaced, settle: () => Promise<unknown>): Promise<void> => {
  const next = async (at: number, make: () => Promise<void>): Promise<void> => {
    await settle();
    await change(at, what, make);
  };
  const trust = `${what.kind}-ca.crt`;
  const from = join(cluster.data(0), 'authority', trust);
  await rotate(what.kind);
  for (const at of three) await next(at, () => copyFile(from, certs(at, trust)));
  await rotate(what.kind);
  for (const at of three) await next(at, () => tool('renew', certs(at, `${what.leaf}.crt`)));
  if (what === clients) await tool('renew', join(cluster.data(0), 'admin.crt'));
  await rotate(what.kind);
  for (const at of three) await next(at, () => copyFile(from, certs(at, trust)));
};

/** The clients' retry delay. Peers reconnect within 2 s. */
const retryMs = 5000;

/** Writes through one node. Each write may be retried once, when there is a leader. */
const startWrites = (at: number) => {
  const failed: string[] = [];
  const count = { done: 0, retried: 0, waiting: false };
  let stopped = false;
  const write = async (n: number, isSecond: boolean): Promise<string | undefined> => {
    const body = JSON.stringify([`INSERT INTO t VALUES (${at}, ${n})`]);
    const ask = () => cluster.request(at, '/db/execute', body);
    const text = await (isSecond ? waitForLeader(ask) : ask()).then(
      (response) => response.text,
      (error: unknown) => String(error),
    );
    return /"rows_affected":1/.test(text) ? undefined : text;
  };
  const loop = (async () => {
    for (let n = 0; !stopped; n++) {
      let fault = await write(n, false);
      if (fault !== undefined) {
        count.retried += 1;
        count.waiting = true;
        await new Promise((resolve) => setTimeout(resolve, retryMs));
        fault = await write(n, true);
        count.waiting = false;
      }
      if (fault === undefined) count.done += 1;
      else failed.push(fault);
    }
  })();
  const stop = async () => {
    stopped = true;
    await loop;
    return failed;
  };
  return { count, stop };
};

/** Rotates a CA twice under load and checks that each write was applied exactly once. */
const replaceTwice = async (t: TestContext, what: Replaced): Promise<void> => {
  await cluster.execute(0, 'DELETE FROM t');
  const { raft } = (await cluster.status(0)).store;
  const loads = three.map(startWrites);
  t.after(() => Promise.all(loads.map((load) => load.stop())));
  const settle = () =>
    eventually('no retry is pending', () =>
      Promise.resolve(loads.every(({ count }) => !count.waiting)),
    );
  await replaceAuthority(what, settle);
  await replaceAuthority(what, settle);
  const failed = await Promise.all(loads.map((load) => load.stop()));
  const counts = loads.map(({ count }) => `${count.done} (${count.retried} tried again)`);
  const { store } = await cluster.status(0);
  t.diagnostic(
    `writes through n1, n2, n3: ${counts.join(', ')}; term ${raft.term} to ${store.raft.term}`,
  );
  assert.deepEqual(failed, [[], [], []]);
  for (const [at, { count }] of loads.entries()) {
    const sql = `SELECT count(DISTINCT n) FROM t WHERE node = ${at}`;
    assert.match(await cluster.query(at, sql), new RegExp(`\\[\\[${count.done}\\]\\]`));
  }
  const trusted = readFileSync(certs(2, `${what.kind}-ca.crt`), 'utf8');
  assert.equal(trusted.match(/BEGIN CERT/g)?.length, 1);
};

/** The outcome of a connection: an error code, `closed`, or that data was received. */
const ending = (options: ConnectionOptions): Promise<string> =>
  new Promise((resolve) => {
    const socket = connect({ ...options, host: '127.0.0.1' });
    socket.on('data', () => resolve('let in'));
    socket.on('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? ''));
    socket.on('close', () => resolve('closed'));
  });

test('ROLL-01 TLS-04 the peer CA is replaced twice in a row under write load: no write fails beyond one retry', async (t) => {
  const old = {
    certificate: readFileSync(certs(1, 'peer.crt'), 'utf8'),
    key: readFileSync(certs(1, 'peer.key'), 'utf8'),
  };
  await replaceTwice(t, peers);
  for (const at of three) {
    const ca = readFileSync(certs(at, 'peer-ca.crt'), 'utf8');
    const port = cluster.portBase + 10 * at + 1;
    const ended = await ending({ ...peerDialOptions({ ...old, ca }), port });
    assert.match(ended, /UNKNOWN_CA|ECONNRESET|closed/, `the first CA's certificate at n${at + 1}`);
  }
});

test('ROLL-01 the client CA is replaced twice under write load with at most one retry per write, and the first CA no longer verifies', async (t) => {
  const first = readFileSync(certs(0, 'client-ca.crt'), 'utf8');
  await replaceTwice(t, clients);
  for (const at of three) {
    const port = cluster.portBase + 10 * at;
    const ended = await ending({ ca: first, port, ALPNProtocols: ['http/1.1'] });
    assert.match(
      ended,
      /SELF_SIGNED_CERT_IN_CHAIN|UNABLE_TO_/,
      `n${at + 1} with a client that trusts only the first CA`,
    );
  }
});
