// Rolling restarts behind real load balancers, with the configurations from config/.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { hashPassword } from '#auth/hash-password.ts';
import { Cluster, eventually, steadyElectionMs } from '#test/e2e/support/cluster.ts';
import { sendRequest } from '#test/e2e/support/request.ts';
import { killAndWait, killPid, startNode } from '#test/e2e/support/run-node.ts';
import { newUser, setUsers } from '#test/e2e/support/token-users.ts';
import { codesOf, execute } from '#test/http/hrana/client.ts';
import { closeStream, openStream, SocketClient } from '#test/http/hrana/socket-client.ts';
import { root } from '#test/source-text.ts';
import { requires } from './programs.ts';

const proxyAddress = '127.0.0.2';
const streamModule = '/usr/lib/nginx/modules/ngx_stream_module.so';
const writeIntervalMs = 200;

test('rolling restarts behind load balancers', requires('haproxy', 'nginx'), async (t) => {
  const proxied = `http:\n  proxyProtocolFrom: ${proxyAddress}\n`;
  const cluster = await Cluster.startEdited(
    (text) => `${text.replace('http:\n', proxied)}raft:\n  electionMs: ${steadyElectionMs}\n`,
    ['--no-restart'],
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

  const port = cluster.portBase + 50;
  const localCopy = (name: string, prefix = ''): string => {
    const path = join(cluster.directory, 'balancer.conf');
    const text = readFileSync(join(root, 'config', name), 'utf8')
      .replace('192.0.2.10:4001', `127.0.0.1:${port}`)
      .replace('192.0.2.10', proxyAddress)
      .replace(/192\.0\.2\.(\d):4001/g, (_, n) => `127.0.0.1:${cluster.portBase + 10 * (n - 1)}`)
      .replace('/etc/haproxy/stockade-ca.crt', ca);
    assert.doesNotMatch(text, /192\.0\.2/);
    writeFileSync(path, prefix + text);
    return path;
  };
  const balancers: Record<string, () => ChildProcess> = {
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

  for (const [name, start] of Object.entries(balancers)) {
    await t.test(`${name}: every acknowledged write is stored once`, async (subtest) => {
      const balancer = start();
      const agent = new Agent({ ca: readFileSync(ca), keepAlive: true });
      subtest.after(() => killAndWait(balancer, 'SIGTERM'));
      await eventually('the load balancer forwards', async () => {
        assert.equal(balancer.exitCode, null);
        const response = await sendRequest(agent, port, '/readyz', {}).catch(() => undefined);
        return response?.status === 200;
      });

      const user = { name: 'admin', password: cluster.password };
      const acknowledged: string[] = [];
      const failures: string[] = [];
      const stop = new AbortController();
      // Each returns why it failed, or an empty string.
      const writeByRequest = async (key: string): Promise<string> => {
        const body = JSON.stringify([['INSERT INTO t VALUES (?)', key]]);
        const text = await sendRequest(agent, port, '/db/execute', { body, user }).then(
          (response) => response.text,
          String,
        );
        return text.includes('"rows_affected":1') ? '' : text;
      };
      let socket: SocketClient | undefined;
      const writeBySocket = async (key: string): Promise<string> => {
        if (socket === undefined || socket.socket.readyState > socket.socket.OPEN) {
          socket = new SocketClient(port, { ca: readFileSync(ca) });
          await socket.hello(application.bearer.slice('Bearer '.length));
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
      const ways = [writeBySocket, writeByRequest, writeByRequest];
      const writers = ways.map(async (write, client) => {
        for (let row = 0; !stop.signal.aborted; row++) {
          const key = `${name} ${client} ${row}`;
          const failure = await write(key);
          if (failure === '') acknowledged.push(key);
          else failures.push(failure);
          await setTimeout(writeIntervalMs);
        }
      });
      const waitForWrites = (start = acknowledged.length) =>
        eventually('every client writes', async () =>
          ways.every(
            (_, client) =>
              acknowledged.slice(start).filter((key) => key.startsWith(`${name} ${client} `))
                .length >= 3,
          ),
        );
      try {
        for (const [at, { config, pid }] of nodes.entries()) {
          await waitForWrites();
          await killPid(running[at]?.pid ?? pid, 'SIGTERM');
          await waitForWrites();
          running[at] = startNode(t, config);
          await waitUntilReady(at);
        }
      } finally {
        stop.abort();
        await Promise.all(writers);
        agent.destroy();
        socket?.socket.terminate();
      }

      subtest.diagnostic(`${acknowledged.length} acknowledged, ${failures.length} failed`);
      for (const failure of new Set(failures)) subtest.diagnostic(failure);
      const stored = (await cluster.query(0, 'SELECT key FROM t', 'strong')).flat();
      assert.equal(new Set(stored).size, stored.length);
      assert.deepEqual(
        acknowledged.filter((key) => !stored.includes(key)),
        [],
      );
    });
  }
  await Promise.all(running.map((node) => killAndWait(node, 'SIGKILL')));
});
