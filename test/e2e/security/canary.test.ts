// Plants a canary row, token and password, then searches for them in recorded peer traffic, logs,
// process arguments, environments and data files. Also checks file modes under an open umask.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { formatJoinToken, parseJoinToken } from '#cluster/join/token.ts';
import { requires, requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { processTreeOf } from '#test/e2e/support/process-tree.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import type { RunningCommand } from '#test/harness/command.ts';
import { readFileIfExists } from '#test/harness/files.ts';
import { initAndAdmit, prepareEmptyCluster, startJoin } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

const row = 'canary-row-4f1d9c27aa5e';
let cluster: Cluster;
let token = '';
let nodes: readonly RunningCommand[] = [];
const openMask = 0;
let maskBefore = 0;

/** A loopback proxy that records the traffic in both directions. */
class RecordingProxy {
  readonly chunks: Buffer[] = [];
  readonly #server: Server;

  constructor(target: number) {
    this.#server = createServer((client) => {
      const upstream = connect(target, '127.0.0.1');
      client.on('data', (chunk: Buffer) => this.chunks.push(chunk));
      upstream.on('data', (chunk: Buffer) => this.chunks.push(chunk));
      for (const socket of [client, upstream]) socket.on('error', () => undefined);
      client.pipe(upstream).pipe(client);
    });
  }

  async listen(): Promise<string> {
    await new Promise<void>((resolve) => this.#server.listen(0, '127.0.0.1', resolve));
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.close();
  }

  get bytes(): Buffer {
    return Buffer.concat(this.chunks);
  }
}

const proxies: RecordingProxy[] = [];
const proxyTo = async (port: number): Promise<{ proxy: RecordingProxy; address: string }> => {
  const proxy = new RecordingProxy(port);
  proxies.push(proxy);
  return { proxy, address: await proxy.listen() };
};

const password = (): string =>
  readFileSync(cluster.node(0).pathOf('admin.password'), 'utf8').trim();

/** The encodings in which a secret could leak. */
const encodingsOf = (secret: Buffer | string): readonly string[] => {
  const bytes = Buffer.from(secret);
  return ['latin1', 'hex', 'base64', 'base64url'].map((form) =>
    bytes.toString(form as 'latin1' | 'hex' | 'base64' | 'base64url').replace(/=+$/, ''),
  );
};

/** The values that must not leak. */
const secrets = (): readonly string[] => [
  ...encodingsOf(Buffer.from(parseJoinToken(token).seed)),
  token,
  ...encodingsOf(password()),
  ...encodingsOf(`admin:${password()}`),
  'PRIVATE KEY',
];

const assertNoCanary = (where: string, content: string, canaries: readonly string[]): void => {
  for (const secret of canaries) assert.ok(!content.includes(secret), `a canary in ${where}`);
};

before(async () => {
  maskBefore = process.umask(openMask);
  cluster = await prepareEmptyCluster();
  [token = ''] = await initAndAdmit(cluster, ['n2']);
  const { proxy, address } = await proxyTo(cluster.portBase + 2);
  const proxiedToken = formatJoinToken({ ...parseJoinToken(token), addresses: [address] });
  await startJoin(cluster.node(1), proxiedToken).waitForOutput(/n2 is a member/);
  assert.ok(proxy.bytes.length > 1000, 'the join passed through the proxy');
  await cluster.stop();
  const starting: RunningCommand[] = [];
  for (const at of [0, 1]) {
    const peer = await proxyTo(cluster.portBase + 10 * at + 1);
    starting.push(cluster.node(at).start('--peer.advertise', peer.address));
  }
  nodes = starting;
  for (const node of nodes) await node.waitForOutput(/serving/);
});
after(async () => {
  process.umask(maskBefore);
  for (const proxy of proxies) proxy.close();
  await cluster.remove();
});

const listFiles = (directory: string): readonly string[] =>
  readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));

test('TLS-01 peer and join traffic reveals no row, token or password', async () => {
  await cluster.execute(0, ['CREATE TABLE t (a)']);
  // Writing to both nodes covers forwarding and replication.
  for (const at of [0, 1]) {
    const { text } = await cluster.tryExecute(at, [`INSERT INTO t VALUES ('${row}')`]);
    assert.match(text, /"rows_affected":1/);
  }
  for (const at of [0, 1])
    assert.match(
      (await cluster.tryQuery(at, 'SELECT a FROM t', 'linearizable')).text,
      /canary-row/,
    );
  // Large writes prove that the data passed through the proxies. The first may bypass them, until
  // the new addresses are committed.
  const received = (): number => proxies.reduce((sum, proxy) => sum + proxy.bytes.length, 0);
  const before = received();
  const large = row.repeat(20_000);
  await eventually('a large row passed through', async () => {
    await cluster.tryExecute(0, [`INSERT INTO t VALUES ('${large}')`]);
    return received() > before + large.length;
  });
  for (const proxy of proxies) {
    assertNoCanary('the traffic', proxy.bytes.toString('latin1'), [
      ...secrets(),
      ...encodingsOf(row),
    ]);
  }
});

test('LEAK-06 logs, /status and data files contain no secrets, and logs contain no rows', async () => {
  const logs = [
    ...nodes.map((node) => node.stderr + node.stdout),
    ...[0, 1].map((at) => readFileSync(cluster.node(at).pathOf('node.log'), 'utf8')),
  ];
  for (const log of logs) assertNoCanary('a log', log, [...secrets(), ...encodingsOf(row)]);
  for (const at of [0, 1]) {
    const { status, text } = await cluster.request(at, '/status');
    assert.equal(status, 200);
    assertNoCanary('/status', text, [...secrets(), row]);
  }
  const data = [0, 1].flatMap((at) => listFiles(cluster.node(at).data));
  const contents = data.map(readFileIfExists);
  assert.ok(
    contents.some((content) => content.includes(row)),
    'control: the search finds the row in the data files',
  );
  // The only private key in a data directory is the renewal key, which must not be a TLS key.
  const tlsKeys = [0, 1]
    .flatMap((at) => listFiles(cluster.node(at).pathOf('certs')))
    .filter((path) => path.endsWith('.key'))
    .map((path) => readFileIfExists(path).split('\n')[2] ?? '');
  const allButRenewalKey = [...secrets().filter((one) => one !== 'PRIVATE KEY'), ...tlsKeys];
  for (const [at, path] of data.entries()) {
    const forbidden = path.endsWith('key-history.json') ? allButRenewalKey : secrets();
    assertNoCanary(path, contents[at] ?? '', forbidden);
  }
});

test('LEAK-06 a backup contains rows but no secrets', async () => {
  let text = '';
  // Searching blocks this process and its proxies, which may have caused an election.
  await eventually('the leader returns a backup', async () => {
    const leader = (await cluster.status(0)).store.leader.node_id;
    const response = await cluster.request(leader === 'n1' ? 0 : 1, '/db/backup?fmt=sql');
    text = response.text;
    return response.status === 200;
  });
  assert.ok(text.includes(row));
  assertNoCanary('the backup', text, secrets());
});

/** Reads a /proc file. Empty if the process has exited, as short-lived jobs do. */
const readProcFile = (pid: number, name: string): string => {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'latin1');
  } catch {
    return '';
  }
};

test(
  'LEAK-06 no process shows a secret or a row in its arguments or environment',
  requiresThat(process.platform === 'linux', 'needs /proc'),
  async () => {
    const status = JSON.parse((await cluster.request(0, '/status')).text) as {
      processes: { node: number };
    };
    const processTree = processTreeOf(status.processes.node);
    assert.ok(
      processTree.length >= 3,
      `node, writer and API server at least: ${processTree.length}`,
    );
    for (const pid of processTree) {
      for (const name of ['cmdline', 'environ']) {
        const content = readProcFile(pid, name);
        assertNoCanary(`/proc/${pid}/${name}`, content, [...secrets(), row]);
      }
    }
  },
);

test(
  'LEAK-06 PERM-07 every process of a node has core dumps disabled and a private umask',
  requires('/usr/bin/prlimit'),
  async () => {
    const { processes } = JSON.parse((await cluster.request(0, '/status')).text) as {
      processes: { node: number };
    };
    let masked = 0;
    for (const pid of processTreeOf(processes.node)) {
      const limits = readProcFile(pid, 'limits');
      if (limits !== '') assert.match(limits, /^Max core file size +0 +0 /m, `process ${pid}`);
      // A process that has just exited is still listed, without a umask.
      const umask = /^Umask:\t(.*)$/m.exec(readProcFile(pid, 'status'))?.[1];
      if (umask === undefined) continue;
      assert.equal(umask, '0077', `process ${pid}`);
      masked += 1;
    }
    assert.ok(masked >= 3, `node, writer and API server at least: ${masked}`);
  },
);

test('PERM-05 PERM-06 PERM-07 PERM-08 under an open umask every file of a node is 0600 and every directory 0700, certificates aside', () => {
  for (const at of [0, 1]) {
    const entries = readdirSync(cluster.node(at).directory, {
      recursive: true,
      withFileTypes: true,
    });
    for (const entry of entries) {
      const path = join(entry.parentPath, entry.name);
      // A running node may have removed the file.
      const stats = statSync(path, { throwIfNoEntry: false });
      if (stats === undefined) continue;
      const mode = stats.mode & 0o777;
      const isPublic = entry.isFile() && /\.(?:crt|crl)$/.test(entry.name);
      assert.equal(mode & (isPublic ? 0o022 : 0o077), 0, `${path} has mode ${mode.toString(8)}`);
    }
  }
});
