// The limits on handshakes and connections, as the operator of one node meets them.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, before, type TestContext, test } from 'node:test';
import type { Cluster } from '#test/harness/cluster.ts';
import { initFirst, prepareEmptyCluster } from '#test/harness/join.ts';
import { serving } from '#test/harness/node.ts';
import { sendRequest } from '#test/harness/request.ts';
import { chainShapes } from '#test/security/tls/costly-handshakes.ts';

let cluster: Cluster;

before(async () => {
  cluster = await prepareEmptyCluster();
  await initFirst(cluster);
});
after(() => cluster.remove());

/** Runs the node after a shell command. Returns a function that waits for a line of its log. */
const start = async (t: TestContext, shell: string, runtimeOptions: readonly string[] = []) => {
  const wrapper = ['sh', '-c', `${shell}; exec "$0" "$@"`];
  const run = cluster.node(0).startWith({ wrapper, runtimeOptions });
  t.after(() => run.stop());
  await run.waitForOutput(serving);
  return (pattern: RegExp) => run.waitForOutput(pattern);
};

const readyz = (identity: object = {}) =>
  sendRequest(
    new Agent({ rejectUnauthorized: false, ...identity }),
    cluster.portBase,
    '/readyz',
    {},
  );

test('DOS-15 DOS-17 the limits follow tls.chainBytes and ulimit -n, and the log names them', async (t) => {
  const logged = await start(t, 'ulimit -n 256; export STOCKADE_TLS_CHAIN_BYTES=32768');
  assert.doesNotMatch((await cluster.request(0, '/status')).text, /handshakes_unbounded/);
  assert.equal((await readyz(chainShapes.extensions(30_000))).status, 401);
  await assert.rejects(readyz(chainShapes.extensions(40_000)));
  await logged(/exceeds 32768 bytes: shorten it, or raise tls\.chainBytes/);

  await logged(/"openFiles":256,"connections":192.*ulimit -n/);
  const sockets = Array.from({ length: 300 }, () => connect(cluster.portBase, '127.0.0.1'));
  t.after(() => sockets.map((socket) => socket.destroy()));
  await Promise.all(sockets.map((socket) => once(socket.on('error', String), 'connect')));
  assert.match((await readyz()).text, /ready/);
});

test('DOS-15 without koffi a node serves, and raises an alarm', async (t) => {
  const preload = join(cluster.directory, 'no-koffi.cjs');
  writeFileSync(
    preload,
    `require('node:module').registerHooks({
      resolve: (name, context, next) => next(name === 'koffi' ? 'missing' : name, context),
    });`,
  );
  await start(t, ':', ['--require', preload]);
  assert.match((await cluster.request(0, '/status')).text, /handshakes_unbounded/);
});
