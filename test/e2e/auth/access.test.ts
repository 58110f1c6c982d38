// Authentication and permissions on every route, including requests that a follower forwards, and
// a short password-guessing attack with tools/traffic/guess.ts.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { hashPassword } from '#security/auth/hash-password.ts';
import { Cluster } from '#test/harness/cluster.ts';
import type { RequestOptions } from '#test/harness/request.ts';
import { retryDuringElection } from '#test/harness/retry.ts';
import { eventually, timeoutMs } from '#test/harness/wait.ts';

const password = 'a password of the tests';
const users = ['query', 'execute', 'status', 'ready', 'leader-ops'] as const;
/** A separate user for wrong passwords, so that its throttling does not delay the others. */
const throttledUser = 'mistaken';
let cluster: Cluster;

before(async () => {
  // Guessing must not cause an election, although a stalled machine may.
  cluster = await Cluster.startSteady();
  const hash = hashPassword(password, 10);
  const file = JSON.parse(readFileSync(cluster.file.auth, 'utf8')) as unknown[];
  for (const name of users) file.push({ username: name, password: hash, perms: [name] });
  file.push({ username: throttledUser, password: hash, perms: ['all'] });
  writeFileSync(cluster.file.auth, JSON.stringify(file));
  for (const { pid } of cluster.file.nodes) process.kill(pid, 'SIGHUP');
  for (let at = 0; at < 3; at++) {
    await eventually('the users are loaded', async () => {
      const response = await cluster.request(at, '/whoami', { user: { name: 'query', password } });
      return response.status === 200;
    });
  }
  await cluster.execute(0, ['CREATE TABLE t (a)']);
});
after(() => cluster.remove());

const json = JSON.stringify;
const routes: readonly {
  readonly path: string;
  readonly options: RequestOptions;
  readonly needs: readonly (typeof users)[number][];
}[] = [
  { path: '/db/query?q=SELECT%201', options: {}, needs: ['query'] },
  { path: '/db/query', options: { body: json(['SELECT 1']) }, needs: ['query'] },
  {
    path: '/db/execute',
    options: { body: json(['INSERT INTO t VALUES (1)']) },
    needs: ['execute'],
  },
  { path: '/db/request', options: { body: json(['SELECT 1']) }, needs: ['query', 'execute'] },
  { path: '/status', options: {}, needs: ['status'] },
  { path: '/nodes', options: {}, needs: ['status'] },
  { path: '/leader', options: {}, needs: ['leader-ops'] },
];

test('AZ-01 missing or wrong credentials are rejected on every route and node', async () => {
  for (let at = 0; at < 3; at++) {
    for (const { path, options } of routes) {
      const anonymous = await cluster.request(at, path, { ...options, user: undefined });
      assert.equal(anonymous.status, 401, path);
      assert.match(anonymous.text, /"code":"unauthenticated"/);
      assert.equal(anonymous.headers['x-rqlite-version'], undefined);
    }
  }
  for (const { path, options } of routes) {
    const user = { name: throttledUser, password: 'wrong' };
    const wrong = await cluster.request(0, path, { ...options, user });
    assert.ok(wrong.status === 401 || wrong.status === 429, `${path}: ${wrong.status}`);
  }
});

test('AZ-01 each permission allows exactly its routes, on every node', async () => {
  for (let at = 0; at < 3; at++) {
    for (const { path, options, needs } of routes) {
      for (const name of users) {
        const user = { name, password };
        const response = await retryDuringElection(() =>
          cluster.request(at, path, { ...options, user }),
        );
        const allowed = needs.length === 1 && needs[0] === name;
        assert.equal(
          response.status,
          allowed ? 200 : 403,
          `${name} ${path} on ${at}: ${response.text}`,
        );
        if (!allowed) assert.match(response.text, /"code":"permission_denied"/);
      }
    }
  }
});

test('/readyz without credentials reveals only readiness', async () => {
  const ready = (options: RequestOptions) =>
    eventually('the node is ready', async () => {
      const response = await cluster.request(0, '/readyz', options);
      return response.status === 200 && response;
    });
  assert.equal((await ready({ user: undefined })).text, 'ready');
  const authenticated = await ready({});
  assert.match(authenticated.text, /^\[\+\]node ok\n\[\+\]leader ok\n\[\+\]store ok\n/);
});

test('64-bit integers, BLOBs, NULL and Unicode round-trip through any node', async () => {
  await cluster.execute(1, ['CREATE TABLE v (i INTEGER, b BLOB, n, t TEXT, r REAL)']);
  const body =
    '[["INSERT INTO v VALUES (?, ?, ?, ?, ?)", 9223372036854775807, [0, 255, 16], null, "né \\u0000 🚀 \\"", 1.0]]';
  const written = await retryDuringElection(() => cluster.request(2, '/db/execute', { body }));
  assert.equal(written.text, '{"results":[{"last_insert_id":1,"rows_affected":1}]}');
  for (let at = 0; at < 3; at++) {
    const path = '/db/query?level=strong&q=SELECT%20*%20FROM%20v';
    const response = await retryDuringElection(() => cluster.request(at, path));
    assert.equal(
      response.text,
      '{"results":[{"columns":["i","b","n","t","r"],"types":["integer","blob","","text","real"],' +
        '"values":[[9223372036854775807,"AP8Q",null,"né \\u0000 🚀 \\"",1]]}]}',
    );
  }
});

test('a statement error is returned as a result, and a bad request as a coded 400', async () => {
  const missingTable = { body: json(['INSERT INTO nowhere VALUES (1)']) };
  const wrong = await retryDuringElection(() => cluster.request(0, '/db/execute', missingTable));
  assert.equal(wrong.text, '{"results":[{"error":"no such table: nowhere"}]}');
  for (const body of ['', '{', '[]', '[1]', '{"a":1}', '[["SELECT ?", {"a":{}}]]', '"x"']) {
    const response = await cluster.request(0, '/db/execute', { body });
    assert.equal(response.status, 400, body);
    assert.match(response.text, /"code":"bad_request","requestId":"[^"]+","applied":"no"/);
  }
  const attach = { body: json(["ATTACH 'x' AS y"]) };
  const forbidden = await retryDuringElection(() => cluster.request(1, '/db/execute', attach));
  assert.equal(forbidden.status, 400);
  assert.match(forbidden.text, /"code":"statement_refused"/);
});

test('/status reports the engine and the sizes of the database and its log', async () => {
  const part = (await cluster.request(0, '/status?key=store.sqlite3')).json as Record<
    string,
    unknown
  >;
  const { version, size, wal_size: walSize } = part;
  assert.match(String(version), /^3\.\d+\.\d+$/);
  assert.ok(Number(size) >= 4096 && Number(walSize) >= 0, JSON.stringify(part));
});

test('AUD-01 /status and /metrics report the state and growth of the audit log', async () => {
  const countAuditLines = async (): Promise<number> => {
    const { text } = await cluster.request(0, '/metrics');
    assert.match(text, /^stockade_audit_failing 0$/m);
    return Number(/^stockade_audit_lines_total (\d+)$/m.exec(text)?.[1]);
  };
  const before = await countAuditLines();
  await cluster.request(0, '/auth/reload', { method: 'POST' });
  await eventually('the new audit line is counted', async () => (await countAuditLines()) > before);
  const { audit } = (await cluster.request(0, '/status')).json as {
    readonly audit: Readonly<Record<string, unknown>>;
  };
  assert.deepEqual(Object.keys(audit), ['state', 'on_failure', 'lines', 'hash', 'waiting', 'lost']);
  assert.equal(audit['state'], 'kept');
  assert.match(String(audit['hash']), /^[0-9a-f]{64}$/);
});

test('HOST-01 a node rejects requests for a host that is not its own', async () => {
  const response = await cluster.request(0, '/whoami', { headers: { host: '192.0.2.1:4001' } });
  assert.equal(response.status, 400);
  assert.match(response.text, /http\.allowHosts/);
});

const guessProgram = fileURLToPath(new URL('../../../tools/traffic/guess.ts', import.meta.url));

interface GuessReport {
  readonly guesses: number;
  readonly compared: number;
  readonly unknownNames: number;
  readonly throttled: number;
  readonly failed: number;
  readonly known: { readonly requests: number; readonly refused: number };
  readonly newClient: { readonly status: number };
  readonly terms: readonly [number, number];
}

test('BF-01 DOS-10 DOS-11 a thousand wrong passwords a second are throttled without an election or locking out valid users', async (t) => {
  const { ca, admin, nodes } = cluster.file;
  const leader = nodes[(await cluster.waitForLeader()).at] ?? assert.fail();
  const output = await new Promise<string>((resolve) => {
    const args = ['--url', leader.url, '--ca', ca, '--user', admin.user];
    const load = ['--password-file', admin.passwordFile, '--rate', '1000', '--seconds', '4'];
    const child = spawn(process.execPath, [guessProgram, ...args, ...load], { timeout: timeoutMs });
    let text = '';
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk: Buffer) => {
        text += chunk.toString();
      });
    }
    child.on('close', () => resolve(text));
  });
  t.diagnostic(output.replaceAll(/\s+/g, ' '));
  const report = JSON.parse(output) as GuessReport;
  const [before, after] = report.terms;
  assert.ok(before > 0);
  assert.equal(after, before, 'there was no election');
  assert.equal(report.known.refused, 0, 'the logged-in user was served');
  assert.ok(report.known.requests > 0);
  assert.equal(report.newClient.status, 200, 'a new login from another address succeeded');
  assert.ok(report.guesses > 100, `too little load: ${report.guesses} guesses`);
  // Five are free; then one every four seconds, until the waiting guesses have timed out.
  assert.ok(report.compared <= 40, `${report.compared} guesses were compared`);
  assert.equal(
    report.compared + report.unknownNames + report.throttled + report.failed,
    report.guesses,
  );
  assert.equal(report.failed, 0);
});
