// `stockade check` reports all problems at once, and `stockade run` refuses the same problems.
import assert from 'node:assert/strict';
import {
  chmodSync,
  copyFileSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { requireSafeEnvironment } from '#server/environment.ts';
import { type CommandResult, RunningCommand } from '#test/harness/command.ts';
import { freePortBase } from '#test/harness/ports.ts';

let root = '';
let directory = '';
let port = 0;

const config = (): string => join(directory, 'node.yaml');
const nodePath = (...path: readonly string[]): string => join(directory, ...path);
/** Runs `stockade` without inheriting the environment. */
const stockade = async (
  args: readonly string[],
  environment: Readonly<Record<string, string>> = {},
): Promise<CommandResult> => {
  const running = new RunningCommand(args, { environment });
  const code = await running.waitForExit();
  return { code, stdout: running.stdout, stderr: running.stderr };
};
const check = (...extraArgs: readonly string[]) =>
  stockade(['check', '--config', config(), ...extraArgs]);
/** Asserts that `run` refuses to start, and returns its output. */
const assertRunRefused = async (): Promise<string> => {
  const { code, stderr } = await stockade(['run', '--config', config()]);
  assert.equal(code, 78, stderr);
  return stderr;
};

before(async () => {
  root = mkdtempSync(join(tmpdir(), 'stockade-check-'));
  directory = join(root, 'n1');
  port = await freePortBase(1);
  const ports = ['--http-port', String(port), '--peer-port', String(port + 1)];
  const args = ['init', '--name', 'n1', '--advertise', '127.0.0.1', ...ports, '--data', directory];
  const initResult = await stockade([...args, '--no-backups']);
  assert.equal(initResult.code, 0, initResult.stderr);
});
after(() => rmSync(root, { recursive: true, force: true }));

test('a valid node passes every check with a strict posture and exit code 0', async () => {
  const { code, stdout } = await check();
  assert.equal(code, 0, stdout);
  assert.doesNotMatch(stdout, /WRONG|SOON|LOOSENED|CA keys +none/);
  for (const line of [
    /^ok +settings /m,
    /^ok +data directory +node n1 of cluster [0-9a-f]{32}$/m,
    /^ok +peer certificate +chain, dates, name, purposes and key are valid/m,
    /^ok +certificate expiry +certificate peer expires in \d+(\.\d)? days$/m,
    /^ok +ca\.directory +this node has the CA keys, in /m,
    /^ok +auth file +1 users/m,
    /^ok +peer\.listen +127\.0\.0\.1:\d+ is free$/m,
    /^strict +peer port +127\.0\.0\.1:\d+, this machine only: TLS 1\.3 with a certificate of the peer CA required$/m,
  ]) {
    assert.match(stdout, line);
  }
});

test('recover does not modify the directory of a node that has never run', async () => {
  const before = readdirSync(nodePath('data'));
  const { stderr } = await stockade(['recover', directory]);
  assert.match(stderr, /has never run/);
  assert.deepEqual(readdirSync(nodePath('data')), before);
});

test('PERM-01 check and run reject a key that others can read, and suggest the fix', async () => {
  for (const [key, mode] of [
    ['certs/peer.key', 0o644],
    ['certs/https.key', 0o604],
  ] as const) {
    chmodSync(nodePath(key), mode);
    const { code, stdout } = await check();
    assert.equal(code, 78);
    const reason = new RegExp(`${key} has mode 0${mode.toString(8)}: other users can access it`);
    assert.match(stdout, /^WRONG +(?:peer|HTTPS) certificate /m);
    assert.match(stdout, reason);
    assert.match(stdout, new RegExp(`^ +chmod 0600 .*${key}$`, 'm'));
    assert.match(await assertRunRefused(), reason);
    chmodSync(nodePath(key), 0o600);
  }
});

test('PERM-04 check and run reject an auth file or data directory that others can read', async () => {
  for (const [path, mode, correctMode] of [
    ['auth.json', 0o644, 0o600],
    ['data', 0o755, 0o700],
  ] as const) {
    chmodSync(nodePath(path), mode);
    assert.match((await check()).stdout, /^WRONG .*other users can access it/m, path);
    assert.match(await assertRunRefused(), /other users can access it/, path);
    chmodSync(nodePath(path), correctMode);
  }
});

test('check and run reject a CA key next to the certificates, encrypted or not', async () => {
  const stray = nodePath('certs', 'stray.key');
  copyFileSync(nodePath('authority', 'client-ca.g1.key'), stray);
  chmodSync(stray, 0o600);
  assert.match((await check()).stdout, /^WRONG +CA keys +.*stray\.key is the key of a CA$/m);
  assert.match(await assertRunRefused(), /stray\.key is the key of a CA/);
  const label = 'STOCKADE SEALED KEY';
  writeFileSync(stray, `-----BEGIN ${label}-----\nAAAA\n-----END ${label}-----\n`);
  assert.match((await check()).stdout, /^WRONG +CA keys /m);
  rmSync(stray);
});

test('CFG-03 check and run reject an environment that weakens the process', async () => {
  const weak = { NODE_TLS_REJECT_UNAUTHORIZED: '0' };
  const checked = await stockade(['check', '--config', config()], weak);
  assert.equal(checked.code, 78);
  assert.match(checked.stdout, /^WRONG +environment +.*NODE_TLS_REJECT_UNAUTHORIZED/m);
  const refused = await stockade(['run', '--config', config()], weak);
  assert.equal(refused.code, 78);
  assert.match(refused.stderr, /NODE_TLS_REJECT_UNAUTHORIZED, which can weaken a node/);
  // A foreign compile cache could inject code.
  const foreign = { NODE_COMPILE_CACHE: nodePath('code') };
  const cached = await stockade(['run', '--config', config()], foreign);
  assert.equal(cached.code, 78);
  assert.match(cached.stderr, /NODE_COMPILE_CACHE, which can weaken a node/);
});

test('CFG-03 NODE_OPTIONS is refused only for options that expose keys or load code', () => {
  const ordinary = '--max-old-space-size=512 --enable-source-maps --dns-result-order=ipv4first';
  requireSafeEnvironment({
    NODE_OPTIONS: ordinary,
    NODE_TLS_REJECT_UNAUTHORIZED: '1',
    SSLKEYLOGFILE: '',
  });
  for (const option of ['--inspect=0', '"--inspect-brk"', '--tls_keylog=k', '-r a', '--import a']) {
    for (const NODE_OPTIONS of [option, `${ordinary} ${option}`]) {
      assert.throws(
        () => requireSafeEnvironment({ NODE_OPTIONS }),
        /in NODE_OPTIONS, which can weaken/,
      );
    }
  }
});

test('check accepts a plaintext password only with compat.plaintextPasswords', async () => {
  const file = join(root, 'plaintext.json');
  const user = { username: 'ada', password: 'a plaintext password', perms: ['all'] };
  writeFileSync(file, JSON.stringify([user]), { mode: 0o600 });
  assert.equal((await check('--auth.file', file)).code, 78);
  const { code, stdout } = await check('--auth.file', file, '--compat.plaintextPasswords', 'true');
  assert.equal(code, 0, stdout);
});

test('a port in use and a loosened setting are reported together', async () => {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const busyAddress = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { code, stdout } = await check(
    '--http.listen',
    busyAddress,
    '--compat.statusCodes',
    'true',
    '--http.allowOrigins',
    'https://a.example',
    '--json',
  );
  server.close();
  assert.equal(code, 78);
  const report = JSON.parse(stdout) as {
    ok: boolean;
    checks: { what: string; state: string; detail: string }[];
    posture: { what: string; state: string }[];
  };
  assert.equal(report.ok, false);
  assert.deepEqual(
    report.checks
      .filter(({ state }) => state === 'wrong')
      .map(({ what, detail }) => [what, detail]),
    [['http.listen', `${busyAddress}: in use by another program`]],
  );
  assert.deepEqual(
    report.posture.filter(({ state }) => state === 'loosened').map(({ what }) => what),
    ['cross-origin requests', 'compat.statusCodes'],
  );
});

test("CFG-02 an unknown setting and another node's certificate are detected", async () => {
  const text = readFileSync(config(), 'utf8');
  writeFileSync(config(), text.replace('listen:', 'lisen:'));
  const unknown = await check();
  assert.equal(unknown.code, 78);
  assert.match(unknown.stderr, /lisen/);
  writeFileSync(config(), text.replace("name: 'n1'", "name: 'n2'"));
  const other = await check();
  assert.equal(other.code, 78);
  assert.match(
    other.stdout,
    /^WRONG +data directory +.* belongs to node n1, but the configuration says n2$/m,
  );
  writeFileSync(config(), text);
  assert.equal((await check()).code, 0);
});

test('check and run reject a damaged log or database', async (t) => {
  const node = new RunningCommand(['run', '--config', config()]);
  t.after(() => node.stop());
  await node.waitForOutput(/"msg":"serving"/);
  assert.match((await check()).stdout, /in use by this node/);
  await node.stop();
  assert.match(
    (await check()).stdout,
    /^ok +stored data +an intact log up to entry \d+; a database/m,
  );
  const segment = readdirSync(nodePath('data', 'raft')).find((name) => name.endsWith('.log')) ?? '';
  for (const [path, reason] of [
    [nodePath('data', 'raft', segment), /segment header is corrupt/],
    [nodePath('data', 'db', '00000001', 'state.sqlite'), /is not a database/],
    [nodePath('data', 'db', 'CURRENT'), /names no generation/],
  ] as const) {
    const bytes = readFileSync(path);
    writeFileSync(path, Buffer.alloc(bytes.length, 0xff));
    const { code, stdout } = await check();
    assert.equal(code, 78);
    assert.match(/^WRONG +stored data .*/m.exec(stdout)?.[0] ?? stdout, reason);
    assert.notEqual((await stockade(['run', '--config', config()])).code, 0);
    writeFileSync(path, bytes);
  }
});

test('check fails a certificate that lacks the advertised host, and says what it has not checked', async () => {
  const { code, stdout } = await check('--http.advertise', 'db.example.com:4001');
  assert.equal(code, 78);
  assert.match(stdout, /^WRONG +advertised host +db.example.com is not in the HTTPS certificate/m);
  assert.match(stdout, /stockade renew n1 --hosts db.example.com,/);
  assert.match(stdout, /^not checked +clock /m);
  assert.match(stdout, /^not checked +cluster /m);
});

test('check tries the store: a missing or read-only one fails, and a good one is left empty', async () => {
  const checkStore = (path: string) => {
    const file = join(root, 'store.json');
    writeFileSync(file, JSON.stringify({ type: 'directory', path }), { mode: 0o600 });
    return check('--backup.auto.store', file, '--backup.auto.interval', '1h');
  };
  // Not even root can create a file in /sys.
  for (const path of [join(root, 'missing'), '/sys']) {
    const { code, stdout } = await checkStore(path);
    assert.equal(code, 78);
    assert.match(stdout, /^WRONG +backup store +.* cannot be used/m);
  }
  const store = mkdtempSync(join(root, 'store-'));
  assert.match((await checkStore(store)).stdout, /^ok +backup store /m);
  assert.deepEqual(readdirSync(store), []);
});

test('check passes a bootstrap node before its first start, and creates nothing', async () => {
  const bootstrap = ['--cluster.bootstrapExpect', '3', '--cluster.join', 'n2.example:4002'];
  const options = [...bootstrap, '--node.data', join(root, 'new')];
  const { code, stdout } = await check(...options);
  assert.equal(code, 0, stdout);
  assert.match(stdout, /^ok +peer certificate /m);
  assert.ok(!readdirSync(root).includes('new'));
  assert.match((await check(...options, '--node.name', 'n2')).stdout, /^WRONG +peer certificate /m);
});

test('check fails the CA keys of another cluster, which could renew nothing', async () => {
  const { path } = AuthorityDirectory.create(join(root, 'other-authority'), {});
  assert.match((await check('--ca.directory', path)).stdout, /^WRONG +ca.directory .* not trust/m);
});
