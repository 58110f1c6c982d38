// Rolling restarts behind real load balancers, with the configurations from config/. At full size,
// the nodes begin with the previous release, so the first restarts are an upgrade.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type TestContext, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { connect } from 'node:tls';
import { withLocalNode } from '#cli/cluster/admin-client.ts';
import { sections } from '#config/settings.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import { startCallers } from '#test/clients/javascript/callers.ts';
import {
  balancerPortOf,
  behindBalancer,
  localBalancerConfig,
} from '#test/e2e/support/balancer-config.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { processTreeOf } from '#test/e2e/support/process-tree.ts';
import { killAndWait, killPid, startNode } from '#test/e2e/support/run-node.ts';
import { newUser, setUsers } from '#test/e2e/support/token-users.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { sendRequest } from '#test/harness/request.ts';
import { eventually } from '#test/harness/wait.ts';
import { codesOf, execute } from '#test/http/hrana/client.ts';
import { closeStream, openStream, SocketClient } from '#test/http/hrana/socket-client.ts';
import { clients, install } from '#test/orms/install.ts';
import { root } from '#test/structure/source-text.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { secondsUntilProbe } from '#test/support/tcp-keepalive.ts';
import { requires } from './programs.ts';

const streamModule = '/usr/lib/nginx/modules/ngx_stream_module.so';
const writeIntervalMs = 200;
/** Those of test/orms/clients/busy.mjs, and the WebSocket. */
const callKinds = 7;
/**
 * A stop spares only the requests that need less than the drain. The clients keep the writer busy,
 * so on a machine that also runs other tests, a transaction can wait longer than the default.
 */
const drainMs = isFullSize ? Number(sections.node.drainMs.schema.default) : 20_000;

interface Call {
  readonly kind: string;
  readonly key: string;
  readonly error: string;
  readonly ms: number;
}

test('rolling restarts behind load balancers', requires('haproxy', 'nginx'), async (t) => {
  await install(clients);
  // No call may fail, but an unplanned election would fail an open transaction.
  const cluster = await Cluster.startEdited(
    (text) =>
      `${behindBalancer(text)}node.drainMs: ${drainMs}\n` +
      `raft:\n  electionMs: ${isFullSize ? 600 : steadyElectionMs}\n`,
    ['--no-restart'],
    isFullSize ? programOfCommit(previousRelease) : undefined,
  );
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t (key TEXT)']);
  const { nodes, ca } = cluster.file;
  // Its address rule shows that a WebSocket gets the client's address, not the proxy's.
  const application = newUser('application', { perms: ['all'], allow_from: ['127.0.0.1'] });
  await setUsers(cluster, [
    { ...application.entry, password: hashPassword(application.entry.password, 10) },
  ]);
  /** The nodes that this test has started, in place of those of `stockade up`. */
  const running: ChildProcess[] = [];
  const waitUntilReady = (at: number) =>
    eventually(`node ${at} is ready`, async () => {
      const response = await cluster.request(at, '/readyz').catch(() => undefined);
      return response?.status === 200;
    });

  const port = balancerPortOf(cluster.portBase);
  const localCopy = (name: string, prefix = ''): string => {
    const path = join(cluster.directory, 'balancer.conf');
    const shipped = readFileSync(join(root, 'config', name), 'utf8');
    writeFileSync(path, prefix + localBalancerConfig(shipped, cluster.portBase, ca));
    return path;
  };
  const balancers = {
    HAProxy: () =>
      spawn('haproxy', ['-db', '-f', localCopy('haproxy/haproxy.cfg')], { stdio: 'ignore' }),
    nginx: () => {
      const load = existsSync(streamModule) ? `load_module ${streamModule};` : '';
      const main = `${load} daemon off; pid ${cluster.directory}/nginx.pid; events {}\n`;
      return spawn('nginx', ['-e', 'stderr', '-c', localCopy('nginx/stockade.conf', main)], {
        stdio: 'ignore',
      });
    },
  };

  const startBalancer = async (context: TestContext, name: keyof typeof balancers) => {
    const balancer = balancers[name]();
    context.after(() => killAndWait(balancer, 'SIGTERM'));
    const agent = new Agent({ ca: readFileSync(ca) });
    await eventually('the load balancer forwards', async () => {
      assert.equal(balancer.exitCode, null);
      const response = await sendRequest(agent, port, '/readyz', {}).catch(() => undefined);
      return response?.status === 200;
    });
  };
  const token = application.bearer.slice('Bearer '.length);

  for (const name of ['HAProxy', 'nginx'] as const) {
    await t.test(`${name} probes an idle client within a minute`, async (subtest) => {
      await startBalancer(subtest, name);
      const idle = connect({ host: '127.0.0.1', port, ca: readFileSync(ca) });
      await once(idle, 'secureConnect');
      const clientPort = idle.localPort ?? assert.fail();
      await eventually('a probe is due', async () => secondsUntilProbe(port, clientPort) <= 60);
      idle.destroy();
    });

    await t.test(`${name}: no HTTPS call fails, and each write is stored once`, async (subtest) => {
      await startBalancer(subtest, name);
      const calls: Call[] = [];
      const busy = spawn(
        process.execPath,
        ['busy.mjs', `https://127.0.0.1:${port}`, name, isFullSize ? '5' : '100'],
        {
          cwd: clients,
          env: { NODE_EXTRA_CA_CERTS: ca, DATABASE_TOKEN: token },
          stdio: ['pipe', 'pipe', 'inherit'],
        },
      );
      const exited = once(busy, 'close');
      createInterface(busy.stdout).on('line', (line) => calls.push(JSON.parse(line)));
      let socket: SocketClient | undefined;
      const writeBySocket = async (key: string): Promise<string> => {
        if (socket === undefined || socket.socket.readyState > socket.socket.OPEN) {
          socket = new SocketClient(port, { ca: readFileSync(ca) });
          await socket.hello(token);
        }
        const transaction = ['BEGIN', `INSERT INTO t VALUES ('${key}')`, 'COMMIT'];
        const results = await socket.send(
          1,
          openStream,
          ...transaction.map((sql) => execute(sql)),
          closeStream,
        );
        return codesOf(results).find((code) => code !== 'ok') ?? '';
      };
      const writing = (async () => {
        for (let row = 0; busy.stdin.writable; row++) {
          const key = `${name} socket ${row}`;
          calls.push({ kind: 'socket', key, error: await writeBySocket(key), ms: 0 });
          await setTimeout(writeIntervalMs);
        }
      })();
      const waitForWrites = (start = calls.length) =>
        eventually('every client writes', async () => {
          assert.equal(busy.exitCode, null);
          const recent = calls
            .slice(start)
            .filter(({ kind, error }) => kind !== 'socket' || !error);
          return new Set(recent.map(({ kind }) => kind)).size === callKinds;
        });
      const login = { urls: `https://127.0.0.1:${port}`, token, ca };
      const callers = name === 'HAProxy' ? await startCallers(subtest, login) : undefined;
      let longestStopMs = 0;
      const rounds = isFullSize && name === 'HAProxy' ? 10 : 1;
      try {
        for (let round = 0; round < rounds; round++) {
          for (const [at, { config, pid }] of nodes.entries()) {
            await waitForWrites();
            cluster.disconnect();
            const startMs = performance.now();
            await killPid(running[at]?.pid ?? pid, 'SIGTERM');
            longestStopMs = Math.max(longestStopMs, performance.now() - startMs);
            await waitForWrites();
            running[at] = startNode(t, config);
            await waitUntilReady(at);
            // In an upgrade, each release leads while the other follows.
            if (!isFullSize || round > 0) continue;
            for (const leader of [at, nodes.length - 1]) {
              await cluster.transferTo(leader);
              await waitForWrites();
            }
          }
          for (const { data } of nodes.slice(1)) {
            await withLocalNode(data, (node) => node.transfer(''));
            await waitForWrites();
          }
        }
      } finally {
        busy.stdin.end();
        await Promise.all([writing, exited]);
        socket?.socket.terminate();
      }

      await callers?.stopAndCheck();
      const failures = calls.filter(({ error }) => error !== '');
      const longestMs = calls.reduce((longest, { ms }) => Math.max(longest, ms), 0);
      subtest.diagnostic(
        `${rounds} rolling restarts, ${2 * rounds} transfers, ${calls.length} calls, ${failures.length} failed; ` +
          `longest wait ${longestMs.toFixed(0)} ms, longest stop ${longestStopMs.toFixed(0)} ms`,
      );
      for (const { kind, error } of failures) subtest.diagnostic(`${kind}: ${error}`);
      // A request may cross the close of a WebSocket or, without health checks, that of the port.
      const crossesClose = ({ kind, error }: Call): boolean =>
        kind === 'socket' || (name === 'nginx' && /before secure TLS|ECONNRESET/.test(error));
      assert.deepEqual(
        failures.filter((call) => !crossesClose(call)),
        [],
      );
      const stored = (await cluster.query(0, 'SELECT key FROM t', 'strong')).flat();
      const keys = new Set(stored);
      assert.equal(keys.size, stored.length);
      assert.deepEqual(
        calls.filter(({ key, error }) => error === '' && !keys.has(key)),
        [],
      );
    });
  }

  const user = { name: 'admin', password: cluster.password };

  await t.test(
    'HAProxy prefers the leader, keeps connections when that changes, and falls back',
    async (subtest) => {
      await startBalancer(subtest, 'HAProxy');
      const nodeOf = async (agent = new Agent({ ca: readFileSync(ca) })) =>
        (await sendRequest(agent, port, '/status?key=store.node_id', { user })).json;
      const waitUntilPreferred = (at: number) =>
        eventually(`all new connections reach node ${at}`, async () => {
          await cluster.transferTo(at);
          const names = await Promise.all(Array.from({ length: 6 }, () => nodeOf()));
          return names.every((name) => name === `n${at + 1}`);
        });
      const lasting = new Agent({ ca: readFileSync(ca), keepAlive: true });
      subtest.after(() => lasting.destroy());
      await waitUntilPreferred(0);
      const first = await nodeOf(lasting);
      await waitUntilPreferred(2);
      assert.equal(await nodeOf(lasting), first);

      const { config, pid } = nodes[2] ?? assert.fail();
      const processes = processTreeOf(running[2]?.pid ?? pid);
      spawnSync('sh', ['-c', `kill -KILL ${processes.join(' ')}`]);
      await eventually('its port is closed', () =>
        cluster.request(2, '/readyz').then(
          () => false,
          (error) => /ECONNREFUSED/.test(String(error)),
        ),
      );
      assert.match(String(await nodeOf()), /^n[12]$/);
      running[2] = startNode(t, config);
      await waitUntilReady(2);
    },
  );

  await t.test(
    'HAProxy cuts off a silent node, but not one that has no leader or drains',
    async (subtest) => {
      await startBalancer(subtest, 'HAProxy');
      /** Opens an idle connection to a node. */
      const connectTo = (name: string) =>
        eventually(`a connection reaches ${name}`, async () => {
          const agent = new Agent({ ca: readFileSync(ca), keepAlive: true });
          const { json } = await sendRequest(agent, port, '/status?key=store.node_id', { user });
          return json === name && Object.values(agent.freeSockets)[0]?.[0];
        });
      await cluster.transferTo(0);
      const kept = await connectTo('n1');
      await cluster.transferTo(1);
      const cut = await connectTo('n2');
      const silent = running.slice(1).flatMap(({ pid }) => processTreeOf(pid ?? assert.fail()));
      const signalAll = (signal: string) =>
        spawnSync('sh', ['-c', `kill -${signal} ${silent.join(' ')}`]);
      subtest.after(() => signalAll('CONT'));
      signalAll('STOP');
      let startMs = performance.now();
      await eventually('the client is freed', async () => cut.destroyed);
      subtest.diagnostic(`freed after ${(performance.now() - startMs).toFixed(0)} ms`);

      await eventually(
        'n1 has no leader',
        async () => (await cluster.request(0, '/readyz')).status === 503,
      );
      await eventually('new clients reach it', () => connectTo('n1').catch(() => undefined));
      startMs = performance.now();
      running[0]?.kill('SIGTERM');
      await eventually('the idle connection is closed', async () => kept.destroyed);
      const lastedMs = performance.now() - startMs;
      assert.ok(lastedMs >= 2000 + drainMs, 'it lasts for the notice and the drain');
    },
  );
  await Promise.all(running.map((node) => killAndWait(node, 'SIGKILL')));
});
