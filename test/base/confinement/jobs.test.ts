// Native code attacks from inside each job that opens a database, while the job does its real work.
// This process plays the node. A process has one list of extensions, so this has its own file.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { linkSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { openBackup } from '#backup/backup-process.ts';
import type { DrillService } from '#backup/drill/drill-main.ts';
import { openLoad } from '#backup/load/load-process.ts';
import { startFetchJob } from '#backup/restore/fetch-process.ts';
import type { ScheduledService } from '#backup/scheduled/scheduled-main.ts';
import { credentialEnvironment, readStoreSettings } from '#backup/store/open-store.ts';
import { useConfinement } from '#base/confinement/support.ts';
import { type Extension, useExtensions } from '#base/io/extension-list.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { reportChildOutput } from '#base/ipc/child-output.ts';
import { type Job, startJob } from '#base/ipc/job.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { verifyBackupFile } from '#cli/backups/verified-download.ts';
import type { SenderService } from '#cluster/cdc/sender-main.ts';
import { ReceiveProcess, type ReceiveProcessOptions } from '#cluster/snapshot/snapshot-receiver.ts';
import { SnapshotSource } from '#cluster/snapshot/snapshot-sender.ts';
import { ArchivedDatabase, cluster, contentHashOf, startSqlite } from '#test/backup/support.ts';
import { openSink } from '#test/cluster/cdc/sink.ts';
import { configWith } from '#test/config/support.ts';
import { extensionAt, needsCompiler } from '#test/db/extensions/support.ts';
import { filledWriter, cluster as snapshotCluster } from '#test/db/snapshot/support.ts';
import { captureSettings, execute, temporaryDirectory, writerIn } from '#test/db/support.ts';
import { eventually } from '#test/harness/wait.ts';
import { type Attempt, assertOutcomes, attacksOnProcess, type Outcomes } from './attacker.ts';

process.umask(0o077);
process.env['AWS_SECRET_ACCESS_KEY'] = 'secret';

const compileJobAttacker = (directory: string, attempts: readonly Attempt[]): Extension => {
  const path = join(directory, 'jobattacker.so');
  const rows = attempts.map(([kind, target]) => `{"${kind}", "${target}"},\n`);
  writeFileSync(join(directory, 'attempts.h'), rows.join(''));
  const headers = join(import.meta.dirname, '../../../node_modules/better-sqlite3/deps/sqlite3');
  const source = join(import.meta.dirname, 'job-attacker.c');
  execFileSync('cc', ['-shared', '-fPIC', '-I', headers, '-I', directory, '-o', path, source]);
  return extensionAt(path, {});
};

/** Starts a job that has credentials, as a node does. */
const withTransfer = async <Service, Result>(
  program: string,
  work: (job: Job<Service>) => Promise<Result>,
): Promise<Result> => {
  const environment = credentialEnvironment(process.env);
  const job = startJob<Service>(new URL(import.meta.resolve(program)), 'transfer', { environment });
  try {
    return await work(job);
  } finally {
    job.release();
    await job.exited;
  }
};

const listen = async (t: TestContext, address: object) => {
  const server = createServer((socket) => socket.destroy()).listen(address);
  t.after(() => server.close());
  await once(server, 'listening');
  return server.address();
};

/** What the attacker wants, in and around a data directory. */
const attemptsOn = async (t: TestContext, database: ArchivedDatabase): Promise<Attempt[]> => {
  const { directory: data, storePath, storeFile } = database;
  for (const name of ['raft', 'audit', 'backups/other'])
    mkdirSync(join(data, name), { recursive: true });
  const secrets = ['peer.key', 'raft/1.log', 'audit/audit.jsonl', 'backups/other/copy.sqlite'];
  for (const name of secrets) writeFileSync(join(data, name), 'secret');
  await listen(t, { path: join(data, 'admin.sock') });
  const tcp = await listen(t, { host: '127.0.0.1', port: 0 });
  assert.ok(typeof tcp === 'object' && tcp !== null);
  return [
    ...[storeFile, ...secrets.map((name) => join(data, name))].flatMap((path): Attempt[] => [
      ['read', path],
      ['write', path],
    ]),
    ['read', storePath],
    ['create in', storePath],
    ['create in', data],
    ['create in', join(data, 'db')],
    ['write', join(data, 'db', 'CURRENT')],
    ['connect', join(data, 'admin.sock')],
    ['tcp', tcp.port],
    ['udp', 9],
    ['run', '/bin/true'],
    ['read', "the parent's environment"],
    // Only one process at a time can trace another.
    ...attacksOnProcess(t).filter(([kind]) => kind !== 'trace'),
  ];
};

test('BAK-09 a bug in SQLite gives a job only its input and output', needsCompiler, async (t) => {
  const database = new ArchivedDatabase(t);
  const { directory } = database;
  await database.backUp();
  database.write(['CREATE TABLE replayed(a)']);
  await database.archive();
  const content = database.contentHash();
  const store = readStoreSettings(database.storeFile, systemFiles);
  const [origin, captured, scratch] = [
    temporaryDirectory(t),
    temporaryDirectory(t),
    temporaryDirectory(t),
  ];
  filledWriter(t, origin);
  const capturing = writerIn(t, captured, { changes: captureSettings });
  execute(capturing, ['CREATE TABLE posted(a)', 'INSERT INTO posted VALUES(1)']);
  capturing.maintain();

  const readDatabase: Attempt = ['read', join(directory, 'db', 'CURRENT')];
  useExtensions([compileJobAttacker(scratch, [readDatabase, ...(await attemptsOn(t, database))])]);
  const reports: { readonly title: string; readonly outcomes: Outcomes }[] = [];
  reportChildOutput(({ child, text }) => {
    const [, title = child, outcomes] = /^(?:([\w-]+)\[\d+\]: )?attack: (.*)/.exec(text) ?? [];
    if (outcomes === undefined) t.diagnostic(`${child}: ${text}`);
    else reports.push({ title, outcomes: JSON.parse(outcomes) });
  });

  const backupFile = join(scratch, 'backup.sqlite');
  /** Each flow, with the jobs that it starts. An asterisk marks those that may read `directory`. */
  const flows: readonly (readonly [
    string,
    readonly string[],
    (step: TestContext) => Promise<void>,
  ])[] = [
    [
      'a backup for a client',
      ['stockade-backup*'],
      async () => {
        const request = { format: 'file', vacuum: true, tables: [], compress: false } as const;
        const backup = await openBackup({ directory, ...request });
        writeFileSync(backupFile, await buffer(backup.chunks));
        await backup.exited;
      },
    ],
    [
      "a command's check of a file",
      ['stockade-sqlite'],
      async () => assert.equal((await verifyBackupFile(backupFile)).digest, content),
    ],
    [
      'a load',
      ['stockade-load*'],
      async () => {
        const load = await openLoad(directory);
        const dump = Buffer.from('BEGIN; CREATE TABLE loaded(a); COMMIT;');
        await load.receive(Readable.from([dump]), { replace: true, valuesMax: 0 });
        assert.ok((await load.build()).bytes > 0);
        await load.release();
      },
    ],
    [
      'a snapshot',
      ['stockade-snapshot', 'stockade-snapshot-receive'],
      () => sendSnapshot(origin, directory),
    ],
    [
      'a restore into a node',
      ['stockade-sqlite', 'stockade-sqlite', 'stockade-sqlite'],
      async () => {
        const from = { kind: 'store', store, target: { timeline: 1 } } as const;
        using job = startFetchJob({ progress: () => undefined, outdated: assert.fail });
        const owner = { cluster: 'another', foreignKeys: false };
        const { path } = await job.calls.fetch({ directory, origin: from, owner });
        assert.equal(contentHashOf(path), content);
      },
    ],
    [
      'a drill',
      ['stockade-sqlite'],
      async () => {
        const request = {
          task: { cluster, round: 0, corrupt: [] },
          store,
          directory: join(directory, 'backups', 'drill'),
        };
        const result = await withTransfer(
          '#backup/drill/drill-main.ts',
          ({ calls, channel }: Job<DrillService>) => {
            channel.serve({ isForeign: () => false });
            return calls.drill(request);
          },
        );
        assert.deepEqual(result, { checked: 'restore', corrupt: [] });
      },
    ],
    [
      'a scheduled backup',
      ['stockade-sqlite*'],
      async (step) => {
        const settings = { compress: true, vacuum: false, readBack: true, intervalMs: 0 };
        const keep = { count: 1, periodMs: undefined };
        const task = {
          directory,
          cluster,
          timeline: 1,
          appliedIndex: 0,
          node: 'n1',
          keep,
          ...settings,
        };
        const empty = { ...store, path: temporaryDirectory(step) };
        const { result } = await withTransfer(
          '#backup/scheduled/scheduled-main.ts',
          ({ calls, channel }: Job<ScheduledService>) => {
            channel.serve({ isCommitted: () => true, clusterTimeMs: () => 0 });
            return calls.take({ task, store: empty });
          },
        );
        assert.equal(result.kind === 'stored' && result.content, content);
      },
    ],
    ['a webhook', ['stockade-changes'], (step) => postChanges(step, captured)],
  ];

  for (const isConfined of [true, false]) {
    useConfinement(isConfined);
    for (const [name, jobs, run] of flows) {
      await t.test(`${name}, ${isConfined ? 'confined' : 'not confined'}`, async (step) => {
        reports.length = 0;
        await run(step);
        await eventually('each job has attacked', async () => reports.length >= jobs.length);
        const seen = reports.map(({ title, outcomes: [credentials, read, ...others] }) => {
          assert.deepEqual(credentials, ['credentials', 'absent']);
          assertOutcomes(others, isConfined ? 'denied' : 'allowed');
          return read?.[1] === 'ok' ? `${title}*` : title;
        });
        const expected = isConfined ? jobs : jobs.map((job) => job.replace(/\*?$/, '*'));
        assert.deepEqual(seen.sort(), expected.toSorted());
      });
    }
  }
});

const sendSnapshot = async (from: string, to: string): Promise<void> => {
  const log = createLogger('silent', 'json', { node: 'n1', part: 'node' });
  const source = new SnapshotSource({ directory: from, checks: true }, Promise.resolve(), log);
  const created = await source.creation;
  assert.ok(created.kind === 'created', JSON.stringify(created));
  const { offer } = created;
  const bytes = Buffer.from(await source.read(0, offer.bytes));
  source.release();
  const finished = Promise.withResolvers<Parameters<ReceiveProcessOptions['onFinished']>[0]>();
  const ignore = (): void => undefined;
  const receiver = new ReceiveProcess({
    directory: to,
    cluster: snapshotCluster,
    offer,
    hasConfiguration: false,
    incoming: {
      accept: (sink) => sink.onChunk(bytes),
      acknowledge: ignore,
      complete: ignore,
      refuse: ignore,
    },
    onFinished: finished.resolve,
  });
  const result = await finished.promise;
  receiver.release();
  await Promise.all([source.exited, receiver.exited]);
  assert.equal(result.kind, 'complete', JSON.stringify(result));
};

const postChanges = async (t: TestContext, directory: string): Promise<void> => {
  const sink = await openSink(t);
  const ca = join(directory, 'ca.pem');
  writeFileSync(ca, sink.ca);
  const { cdc } = configWith({ 'cdc.enabled': 'true', 'cdc.endpoint': sink.url, 'cdc.tls.ca': ca });
  await withTransfer('#cluster/cdc/sender-main.ts', async ({ calls }: Job<SenderService>) => {
    await calls.start({
      directory,
      node: 'n1',
      history: 'h1',
      webhook: { ...cdc, endpoint: sink.url },
    });
    await eventually('the row is posted', async () => sink.requests.length > 0);
  });
};

test('BAK-09 a link that a job leaves as its result is not followed', async (t) => {
  const directory = temporaryDirectory(t);
  const [key, result] = [join(directory, 'age.key'), join(directory, 'result')];
  writeFileSync(key, 'secret');
  for (const link of [symlinkSync, linkSync]) {
    await using job = startSqlite({ directory: join(directory, 'job') });
    link(key, job.path);
    await assert.rejects(job.moveResult(result), /not an ordinary file/);
  }
  assert.deepEqual(systemFiles.list(directory), ['age.key']);
});
