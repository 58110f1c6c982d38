// Plants a canary row, token and password, then searches for them in recorded peer traffic, logs,
// process arguments, environments and data files. Also checks file modes under an open umask.
import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { tokenFrom, tokenText } from '#cluster/join/token.ts';
import { eventually } from '#test/e2e/support/cluster.ts';
import { contentOf, FormedCluster } from '#test/e2e/support/formed-cluster.ts';
import { processTreeOf } from '#test/e2e/support/process-tree.ts';
import type { Running } from '#test/e2e/support/running.ts';

const row = 'canary-row-4f1d9c27aa5e';
let cluster: FormedCluster;
let token = '';
let nodes: readonly Running[] = [];
const openMask = 0;
let maskBefore = 0;

/** A loopback proxy that records the traffic in both directions. */
class Tap {
  readonly kept: Buffer[] = [];
  readonly #server: Server;

  constructor(target: number) {
    this.#server = createServer((near) => {
      const far = connect(target, '127.0.0.1');
      near.on('data', (chunk) => this.kept.push(chunk));
      far.on('data', (chunk) => this.kept.push(chunk));
      for (const socket of [near, far]) socket.on('error', () => undefined);
      near.pipe(far).pipe(near);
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
    return Buffer.concat(this.kept);
  }
}

const proxies: Tap[] = [];
const proxyTo = async (port: number): Promise<{ proxy: Tap; address: string }> => {
  const proxy = new Tap(port);
  proxies.push(proxy);
  return { proxy, address: await proxy.listen() };
};

const password = (): string => readFileSync(join(cluster.data(0), 'admin.password'), 'utf8').trim();

/** The encodings in which a secret could leak. */
const formsOf = (secret: Buffer | string): readonly string[] => {
  const bytes = Buffer.from(secret);
  return ['latin1', 'hex', 'base64', 'base64url'].map((form) =>
    bytes.toString(form as 'latin1' | 'hex' | 'base64' | 'base64url').replace(/=+$/, ''),
  );
};

/** The values that must not leak. */
const secrets = (): readonly string[] => [
  ...formsOf(Buffer.from(tokenFrom(token).seed)),
  token,
  ...formsOf(password()),
  ...formsOf(`admin:${password()}`),
  'PRIVATE KEY',
];

const assertNone = (where: string, content: string, wanted: readonly string[]): void => {
  for (const secret of wanted) assert.ok(!content.includes(secret), `a canary in ${where}`);
};

before(async () => {
  maskBefore = process.umask(openMask);
  cluster = await FormedCluster.prepare();
  [token = ''] = await cluster.init(['n2']);
  const { proxy, address } = await proxyTo(cluster.portBase + 2);
  const through = tokenText({ ...tokenFrom(token), addresses: [address] });
  await cluster.join(1, through).waitForOutput(/n2 is a member/);
  assert.ok(proxy.bytes.length > 1000, 'the join passed through the proxy');
  await cluster.stopAll();
  const starting: Running[] = [];
  for (const at of [0, 1]) {
    const peer = await proxyTo(cluster.portBase + 10 * at + 1);
    const config = join(cluster.data(at), 'node.yaml');
    const advertise = ['--peer.advertise', peer.address];
    starting.push(cluster.start(['run', '--config', config, ...advertise]));
  }
  nodes = starting;
  for (const node of nodes) await node.waitForOutput(/serving/);
});
after(async () => {
  process.umask(maskBefore);
  for (const proxy of proxies) proxy.close();
  await cluster.remove();
});

const filesUnder = (directory: string): readonly string[] =>
  readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));

test('TLS-01 peer and join traffic reveals no row, token or password', async () => {
  await cluster.execute(0, 'CREATE TABLE t (a)');
  // Writing to both nodes covers forwarding and replication.
  for (const at of [0, 1]) {
    const text = await cluster.execute(at, `INSERT INTO t VALUES ('${row}')`);
    assert.match(text, /"rows_affected":1/);
  }
  for (const at of [0, 1]) assert.match(await cluster.query(at, 'SELECT a FROM t'), /canary-row/);
  // Large writes prove that the data passed through the proxies. The first may bypass them, until
  // the new addresses are committed.
  const received = (): number => proxies.reduce((sum, proxy) => sum + proxy.bytes.length, 0);
  const before = received();
  const large = row.repeat(20_000);
  await eventually('a large row passed through', async () => {
    await cluster.execute(0, `INSERT INTO t VALUES ('${large}')`);
    return received() > before + large.length;
  });
  for (const proxy of proxies) {
    assertNone('the traffic', proxy.bytes.toString('latin1'), [...secrets(), ...formsOf(row)]);
  }
});

test('LEAK-06 logs, /status and data files contain no secrets, and logs contain no rows', async () => {
  const logs = [
    ...nodes.map((node) => node.stderr + node.stdout),
    ...[0, 1].map((at) => readFileSync(join(cluster.data(at), 'node.log'), 'utf8')),
  ];
  for (const log of logs) assertNone('a log', log, [...secrets(), ...formsOf(row)]);
  for (const at of [0, 1]) {
    const { status, text } = await cluster.request(at, '/status');
    assert.equal(status, 200);
    assertNone('/status', text, [...secrets(), row]);
  }
  const data = [0, 1].flatMap((at) => filesUnder(join(cluster.data(at), 'data')));
  const contents = data.map(contentOf);
  assert.ok(
    contents.some((content) => content.includes(row)),
    'control: the search finds the row in the data files',
  );
  // The only private key in a data directory is the renewal key, which must not be a TLS key.
  const tlsKeys = [0, 1]
    .flatMap((at) => filesUnder(join(cluster.data(at), 'certs')))
    .filter((path) => path.endsWith('.key'))
    .map((path) => contentOf(path).split('\n')[2] ?? '');
  const allButRenewalKey = [...secrets().filter((one) => one !== 'PRIVATE KEY'), ...tlsKeys];
  for (const [at, path] of data.entries()) {
    const forbidden = path.endsWith('key-history.json') ? allButRenewalKey : secrets();
    assertNone(path, contents[at] ?? '', forbidden);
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
  assertNone('the backup', text, secrets());
});

/** Reads a /proc file. Empty if the process has exited, as short-lived jobs do. */
const outputOf = (pid: number, name: string): string => {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'latin1');
  } catch {
    return '';
  }
};

test('LEAK-06 no process shows a secret or a row in its arguments or environment', async (t) => {
  if (process.platform !== 'linux') {
    t.skip('needs /proc');
    return;
  }
  const status = JSON.parse((await cluster.request(0, '/status')).text) as {
    processes: { node: number };
  };
  const family = processTreeOf(status.processes.node);
  assert.ok(family.length >= 3, `node, writer and API server at least: ${family.length}`);
  for (const pid of family) {
    for (const name of ['cmdline', 'environ']) {
      const content = outputOf(pid, name);
      assertNone(`/proc/${pid}/${name}`, content, [...secrets(), row]);
    }
  }
});

test('LEAK-06 PERM-07 every process of a node has core dumps disabled and a private umask', async (t) => {
  if (process.platform !== 'linux' || !existsSync('/usr/bin/prlimit')) {
    t.skip('needs /proc and prlimit');
    return;
  }
  const { processes } = JSON.parse((await cluster.request(0, '/status')).text) as {
    processes: { node: number };
  };
  const family = processTreeOf(processes.node);
  assert.ok(family.length >= 3, `node, writer and API server at least: ${family.length}`);
  for (const pid of family) {
    const limits = outputOf(pid, 'limits');
    if (limits !== '') assert.match(limits, /^Max core file size +0 +0 /m, `process ${pid}`);
    const status = outputOf(pid, 'status');
    if (status !== '') assert.match(status, /^Umask:\t0077$/m, `process ${pid}`);
  }
});

test('PERM-05 PERM-06 PERM-07 PERM-08 under an open umask every file of a node is 0600 and every directory 0700, certificates aside', () => {
  for (const at of [0, 1]) {
    const entries = readdirSync(cluster.data(at), { recursive: true, withFileTypes: true });
    for (const entry of entries) {
      const path = join(entry.parentPath, entry.name);
      // A running node may have removed the file.
      const found = statSync(path, { throwIfNoEntry: false });
      if (found === undefined) continue;
      const mode = found.mode & 0o777;
      const isPublic = entry.isFile() && /\.(?:crt|crl)$/.test(entry.name);
      assert.equal(mode & (isPublic ? 0o022 : 0o077), 0, `${path} has mode ${mode.toString(8)}`);
    }
  }
});
