// Rotates each CA twice under write load. Certificates from the old CA are rejected afterwards.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, type TestContext, test } from 'node:test';
import { type ConnectionOptions, connect } from 'node:tls';
import { promisify } from 'node:util';
import { eventually, retryDuringElection } from '#test/e2e/support/cluster.ts';
import { FormedCluster } from '#test/e2e/support/formed-cluster.ts';
import { certsProgram } from '#test/programs.ts';
import { peerDialOptions } from '#tls/tls-options.ts';

const allNodes = [0, 1, 2] as const;
const reloadMessage = 'reloaded the changed certificate files';

let cluster: FormedCluster;
let pids: readonly number[] = [];

before(async () => {
  cluster = await FormedCluster.prepare();
  const [second = '', third = ''] = await cluster.init(['n2', 'n3']);
  for (const run of [cluster.join(1, second), cluster.join(2, third)]) {
    await run.waitForOutput(/is a member/);
  }
  pids = await Promise.all(allNodes.map(async (at) => (await cluster.status(at)).processes.node));
  await cluster.execute(0, 'CREATE TABLE t (node INTEGER, n INTEGER)');
});
after(() => cluster.remove());

const certs = (at: number, ...name: readonly string[]): string =>
  join(cluster.data(at), 'certs', ...name);

const runCertsTool = async (...args: readonly string[]): Promise<void> => {
  const authority = ['--authority', join(cluster.data(0), 'authority')];
  await promisify(execFile)(process.execPath, [certsProgram, ...args, ...authority]);
};

/** A CA, the node certificate that it issues, and that certificate's name in the log. */
type RotatedCa = { readonly kind: 'peer' | 'client'; readonly leaf: 'peer' | 'https' };
const peerCa: RotatedCa = { kind: 'peer', leaf: 'peer' };
const clientCa: RotatedCa = { kind: 'client', leaf: 'https' };

const rotate = (kind: string): Promise<void> => {
  const directories = allNodes.flatMap((at) => ['--directory', certs(at)]);
  // The client CA also issues the administrator's certificate, whose directory has no CA file.
  const confirmed = kind === 'client' ? ['--confirm', 'user:admin'] : [];
  return runCertsTool('rotate', '--kind', kind, ...directories, ...confirmed);
};

/** How often node `at` has reloaded its certificates. */
const countReloads = (at: number, { leaf }: RotatedCa): number =>
  readFileSync(join(cluster.data(at), 'node.log'), 'utf8')
    .split('\n')
    .filter((line) => line.includes(reloadMessage) && line.includes(`"certificate":"${leaf}"`))
    .length;

/** Changes a node's files and waits until they are in use. */
const updateFiles = async (
  at: number,
  ca: RotatedCa,
  writeFiles: () => Promise<void>,
): Promise<void> => {
  const before = countReloads(at, ca);
  await writeFiles();
  process.kill(pids[at] ?? 0, 'SIGHUP');
  await eventually('new files are in use', () => Promise.resolve(countReloads(at, ca) > before));
};

/**
 * Runs each stage of a rotation on one node at a time. It awaits `settle` before each change, so
 * that the retry of a failed write is not hit by the next change.
 */
const replaceAuthority = async (ca: RotatedCa, settle: () => Promise<unknown>): Promise<void> => {
  const next = async (at: number, writeFiles: () => Promise<void>): Promise<void> => {
    await settle();
    await updateFiles(at, ca, writeFiles);
  };
  const trust = `${ca.kind}-ca.crt`;
  const from = join(cluster.data(0), 'authority', trust);
  await rotate(ca.kind);
  for (const at of allNodes) await next(at, () => copyFile(from, certs(at, trust)));
  await rotate(ca.kind);
  for (const at of allNodes)
    await next(at, () => runCertsTool('renew', certs(at, `${ca.leaf}.crt`)));
  if (ca === clientCa) await runCertsTool('renew', join(cluster.data(0), 'admin.crt'));
  await rotate(ca.kind);
  for (const at of allNodes) await next(at, () => copyFile(from, certs(at, trust)));
};

/** The clients' retry delay. Peers reconnect within 2 s. */
const retryMs = 5000;

/** Writes through one node. Each write may be retried once, when there is a leader. */
const startWrites = (at: number) => {
  const failed: string[] = [];
  const count = { done: 0, retried: 0, waiting: false };
  let stopped = false;
  const write = async (n: number, isRetry: boolean): Promise<string | undefined> => {
    const body = JSON.stringify([`INSERT INTO t VALUES (${at}, ${n})`]);
    const send = () => cluster.request(at, '/db/execute', body);
    const text = await (isRetry ? retryDuringElection(send) : send()).then(
      (response) => response.text,
      (error: unknown) => String(error),
    );
    return /"rows_affected":1/.test(text) ? undefined : text;
  };
  const loop = (async () => {
    for (let n = 0; !stopped; n++) {
      let failure = await write(n, false);
      if (failure !== undefined) {
        count.retried += 1;
        count.waiting = true;
        await new Promise((resolve) => setTimeout(resolve, retryMs));
        failure = await write(n, true);
        count.waiting = false;
      }
      if (failure === undefined) count.done += 1;
      else failed.push(failure);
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
const replaceTwice = async (t: TestContext, ca: RotatedCa): Promise<void> => {
  await cluster.execute(0, 'DELETE FROM t');
  const { raft } = (await cluster.status(0)).store;
  const loads = allNodes.map(startWrites);
  t.after(() => Promise.all(loads.map((load) => load.stop())));
  const settle = () =>
    eventually('no retry is pending', () =>
      Promise.resolve(loads.every(({ count }) => !count.waiting)),
    );
  await replaceAuthority(ca, settle);
  await replaceAuthority(ca, settle);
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
  const trusted = readFileSync(certs(2, `${ca.kind}-ca.crt`), 'utf8');
  assert.equal(trusted.match(/BEGIN CERT/g)?.length, 1);
};

/** The outcome of a connection: an error code, `closed`, or that data was received. */
const tryConnect = (options: ConnectionOptions): Promise<string> =>
  new Promise((resolve) => {
    const socket = connect({ ...options, host: '127.0.0.1' });
    socket.on('data', () => resolve('admitted'));
    socket.on('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? ''));
    socket.on('close', () => resolve('closed'));
  });

test('ROLL-01 TLS-04 the peer CA is replaced twice in a row under write load: no write fails beyond one retry', async (t) => {
  const old = {
    certificate: readFileSync(certs(1, 'peer.crt'), 'utf8'),
    key: readFileSync(certs(1, 'peer.key'), 'utf8'),
  };
  await replaceTwice(t, peerCa);
  for (const at of allNodes) {
    const ca = readFileSync(certs(at, 'peer-ca.crt'), 'utf8');
    const port = cluster.portBase + 10 * at + 1;
    const outcome = await tryConnect({ ...peerDialOptions({ ...old, ca }), port });
    assert.match(
      outcome,
      /UNKNOWN_CA|ECONNRESET|closed/,
      `the first CA's certificate at n${at + 1}`,
    );
  }
});

test('ROLL-01 the client CA is replaced twice under write load with at most one retry per write, and the first CA no longer verifies', async (t) => {
  const first = readFileSync(certs(0, 'client-ca.crt'), 'utf8');
  await replaceTwice(t, clientCa);
  for (const at of allNodes) {
    const port = cluster.portBase + 10 * at;
    const outcome = await tryConnect({ ca: first, port, ALPNProtocols: ['http/1.1'] });
    assert.match(
      outcome,
      /SELF_SIGNED_CERT_IN_CHAIN|UNABLE_TO_/,
      `n${at + 1} with a client that trusts only the first CA`,
    );
  }
});
