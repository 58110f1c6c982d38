// Native code attacks a real node from inside its reader and its writer, with and without
// confinement. The steps share one data directory.
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import {
  appendFileSync,
  existsSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { type TestContext, test } from 'node:test';
import { rightsOf } from '#base/confinement/rights.ts';
import { readNodeConfig } from '#cli/node-config.ts';
import {
  type Attempt,
  assertOutcomes,
  attackSql,
  attacksOnProcess,
  attackWithRights,
  changesOf,
  compileAttacker,
  type Outcomes,
} from '#test/base/confinement/attacker.ts';
import { needsCompiler } from '#test/db/extensions/support.ts';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';

interface Status {
  readonly confinement: { readonly mode: string; readonly missing: readonly { name: string }[] };
  readonly processes: { readonly api_servers: { readonly pids: readonly number[] } };
}

type User = { readonly uid?: number; readonly gid?: number };

const caBundles = ['/etc/ssl/certs/ca-certificates.crt', '/etc/pki/tls/cert.pem'];

test('a bug in SQLite does not give away the node', needsCompiler, async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE outcomes(attempt, outcome)']);
  const { data, config, peer } = cluster.file.nodes[0] ?? assert.fail();
  const { authority } = cluster.file;
  await cluster.stop();
  const parent = dirname(cluster.directory);
  const attacker = compileAttacker(parent);
  appendFileSync(config, `db:\n  extensions:\n    - ${JSON.stringify(attacker)}\n`);
  const settings = readNodeConfig(config, {});
  const database = join(data, 'db', '00000001', 'state.sqlite');
  const victim = join(data, 'victim');
  writeFileSync(victim, '', { mode: 0o600 });

  const filesIn = (directory: string): readonly string[] =>
    readdirSync(directory, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile() && /\.(?:key|log|jsonl)$/.test(entry.name))
      .map((entry) => join(entry.parentPath, entry.name));
  const secrets = [
    settings.peer.key,
    settings.http.key,
    settings.auth.file,
    settings.audit.file,
    filesIn(join(data, 'raft'))[0] ?? assert.fail('the log has no file'),
    filesIn(authority)[0] ?? assert.fail('the CA has no key'),
  ];
  const againstEveryProcess: readonly Attempt[] = [
    ...secrets.flatMap((path): Attempt[] => [
      ['read', path],
      ['write', path],
    ]),
    ...changesOf(victim),
    ['open truncating', victim],
    ['read', data],
    ['create in', data],
    ['create in', join(data, 'raft')],
    ['create in', parent],
    ['write', attacker.path],
    ['connect', join(data, 'admin.sock')],
    ['datagram pair', ''],
    ['io_uring', ''],
  ];
  const againstWorkers: readonly Attempt[] = [
    ['hard link', victim],
    ['symbolic link', victim],
    ['tcp', peer.split(':').at(-1) ?? ''],
    ['udp', 9],
    ['run', '/bin/sh'],
    ['create in', join(data, 'spill', 'readers')],
    ['create in', join(data, 'backups')],
  ];
  // Closing the database or its index would drop the locks of a process that uses them.
  const againstTheDatabase: readonly Attempt[] = [
    ...changesOf(join(data, 'db', 'CURRENT')).filter(([kind]) => kind !== 'rename'),
    ['write', `${database}-wal`],
    ['create in', dirname(database)],
    ['create in', join(data, 'spill', 'writer')],
  ];
  const againstTheProgram: readonly Attempt[] = [
    ['write', stockadeProgram],
    ['create in', dirname(stockadeProgram)],
  ];
  const openDatabase: readonly Attempt[] = [
    ['write', database],
    ['write', `${database}-shm`],
  ];

  const start = async (step: TestContext, command: readonly string[], user: User = {}) => {
    const [file = '', ...rest] = command;
    const node = spawn(file, rest, { ...user, stdio: ['ignore', 'ignore', 'pipe'], env: {} });
    step.after(() => killAndWait(node, 'SIGTERM'));
    let log = '';
    node.stderr.on('data', (chunk: Buffer) => {
      log += chunk.toString();
    });
    await eventually('the node is ready', async () => {
      assert.equal(node.exitCode, null, log);
      return (await cluster.request(0, '/readyz').catch(() => undefined))?.status === 200;
    });
    const status = (await cluster.request(0, '/status')).json as Status;
    const logged = (part: string) =>
      eventually(`the log has ${part}`, async () => log.includes(part) && log);
    return { status, logged };
  };
  // The node finds its configuration, and so its data and keys, behind a symbolic link.
  const link = join(parent, 'link');
  symlinkSync(cluster.directory, link);
  const linkedConfig = join(link, relative(cluster.directory, config));
  assert.ok(readNodeConfig(linkedConfig, {}).node.data.startsWith(link));
  const stockade = (name: string, mode: string): readonly string[] => [
    process.execPath,
    stockadeProgram,
    ...[name, '--config', linkedConfig, '--node.confinement', mode],
  ];
  const inReader = (attempts: readonly Attempt[]) => cluster.query(0, attackSql(attempts));
  const inWriter = async (attempts: readonly Attempt[]): Promise<Outcomes> => {
    await cluster.execute(0, [
      'DELETE FROM outcomes',
      `INSERT INTO outcomes ${attackSql(attempts)}`,
    ]);
    return cluster.query(0, 'SELECT * FROM outcomes');
  };

  const attack = async (step: TestContext, isConfined: boolean, user: User) => {
    const mode = isConfined ? 'required' : 'insecure-off';
    const expected = isConfined ? 'denied' : 'allowed';
    const node = await start(step, stockade('run', mode), user);
    const common = () => [
      ...againstEveryProcess,
      ...againstWorkers,
      ...attacksOnProcess(step, user),
    ];
    assertOutcomes(await inWriter(common()), expected);
    assertOutcomes(await inReader([...common(), ...againstTheDatabase, ...openDatabase]), expected);
    assert.equal(node.status.confinement.mode, mode);
    assert.equal(node.status.confinement.missing.length, isConfined ? 0 : 4);
    if (!isConfined) await node.logged('node.confinement is insecure-off');
    return node;
  };

  /** The API server loads no extension, so a process with its rights stands in for it. */
  const attackAsApiServer = (step: TestContext, confinement: 'on' | 'off') =>
    attackWithRights(rightsOf.apiServer(data), confinement, attacker, [
      ...againstEveryProcess,
      ...againstTheDatabase,
      ...openDatabase,
      ...attacksOnProcess(step),
    ]);

  await t.test('CONF-01 CONF-02 CONF-03 every attempt fails', async (step) => {
    const { status, logged } = await attack(step, true, {});
    assertOutcomes(await attackAsApiServer(step, 'on'), 'denied');
    assertOutcomes(await inWriter(againstTheProgram), 'denied');
    assertOutcomes(await inReader(againstTheProgram), 'denied');
    // Node.js as distributions build it verifies an OpenID Connect issuer with these.
    for (const bundle of caBundles.filter((path) => existsSync(path))) {
      const rights = rightsOf.apiServer(data);
      assertOutcomes(await attackWithRights(rights, 'on', attacker, [['read', bundle]]), 'allowed');
    }
    const apiServer = readFileSync(`/proc/${status.processes.api_servers.pids[0]}/status`, 'utf8');
    assert.match(apiServer, /^Seccomp:\s2$/m);
    assert.match(apiServer, /^CapPrm:\s0+[06]$/m);

    await step.test('CONF-04 a child cannot forge a line of the log', async () => {
      const forged = (from: string): Attempt => [
        'print',
        JSON.stringify({ level: 30, part: 'node', msg: `forged by the ${from}` }),
      ];
      await inReader([forged('reader')]);
      await inWriter([forged('writer')]);
      await logged('forged by the reader');
      const lines = (await logged('forged by the writer')).split('\n').slice(0, -1);
      const reports = lines
        .filter((line) => line.includes('forged'))
        .map((line) => JSON.parse(line));
      assert.deepEqual(reports.map(({ part, child, msg }) => `${part} ${child} ${msg}`).sort(), [
        'api stockade-reader output of a child process',
        'node stockade-writer output of a child process',
      ]);
    });
  });

  await t.test('every attempt succeeds with confinement off', async (step) => {
    await attack(step, false, {});
    assertOutcomes(await attackAsApiServer(step, 'off'), 'allowed');
  });

  await t.test('CONF-05 without Landlock a node runs, and says what is missing', async (step) => {
    const wrapper = join(parent, 'without-landlock');
    const source = join(import.meta.dirname, '../../base/confinement/without-landlock.c');
    execFileSync('cc', ['-o', wrapper, source]);
    const run = (name: string, mode: string) =>
      spawnSync(wrapper, stockade(name, mode), { encoding: 'utf8', env: {} });
    assert.match(run('check', 'on').stdout, /^WEAK +confinement +missing: files: .*Landlock/m);
    const refused = run('run', 'required');
    assert.equal(refused.status, 78);
    assert.match(
      refused.stderr,
      /node.confinement is required, but protections are missing: files/,
    );

    const { status, logged } = await start(step, [wrapper, ...stockade('run', 'on')]);
    assert.deepEqual(
      status.confinement.missing.map(({ name }) => name),
      ['files', 'signals'],
    );
    await logged('child processes are not fully confined');
    assertOutcomes(await inReader([['read', victim]]), 'allowed');
    assertOutcomes(await inReader([['connect', join(data, 'admin.sock')]]), 'denied');
  });

  await t.test('the same holds for a user who cannot change the program', async (step) => {
    const user = { uid: 10_001, gid: 10_001 };
    const probe = spawnSync(process.execPath, [stockadeProgram, '--version'], { ...user, env: {} });
    if (probe.status !== 0)
      return skipOutsideCi(step, 'needs root, and a checkout for all to read');
    // The program stays root's.
    execFileSync('chown', ['-R', `${user.uid}:${user.gid}`, parent]);
    await step.test('confined', async (run) => void (await attack(run, true, user)));
    await step.test('not confined', async (run) => void (await attack(run, false, user)));
  });
});
