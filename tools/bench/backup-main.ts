// Measures the CPU time and the bytes of one scheduled backup into a directory, beside an earlier
// commit and beside `sqlite3 .backup` with gzip, which verifies nothing. Needs sqlite3.
// Options: --mb SIZE, --rounds COUNT and --commit COMMIT.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseArgs } from 'node:util';
import type { ScheduledEvents, ScheduledService } from '#backup/scheduled/scheduled-main.ts';
import { report } from '#base/command-line/process-io.ts';
import { systemEffects } from '#base/io/effects.ts';
import { startJob } from '#base/ipc/job.ts';
import { formatTable } from '#base/text/table.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import { buildOfCommit, previousRelease } from '#test/e2e/support/old-release.ts';
import { removeDirectory } from '#test/harness/files.ts';
import { currentPrograms } from '../bundle.mjs';
import { cpuMicrosecondsOf } from './process-tree.ts';

const { values } = parseArgs({
  options: {
    mb: { type: 'string', default: '100' },
    rounds: { type: 'string', default: '1' },
    commit: { type: 'string', default: previousRelease },
  },
});
const rowsPerMegabyte = 7350;
const directory = mkdtempSync(join(tmpdir(), 'stockade-bench-'));
const [dataDirectory, store] = [join(directory, 'data'), join(directory, 'store')];

/** Short rows and an index, which compress to a third. Returns the path of the database. */
const createDatabase = (rows: number): string => {
  mkdirSync(dataDirectory, { mode: 0o700 });
  openWriter({ dataDirectory, ...systemEffects }).close();
  const { database } = currentDatabaseFiles(dataDirectory, systemEffects.files);
  const sql = `CREATE TABLE orders(id INTEGER PRIMARY KEY, customer, cents, status, created, note);
    INSERT INTO orders SELECT value, abs(random() % 100000), abs(random() % 50000), 'shipped',
      datetime(1700000000 + value, 'unixepoch'),
      'Order ' || hex(randomblob(16)) || ' was placed in the shop and paid by card'
    FROM generate_series(1, ${rows});
    CREATE INDEX orders_of_customer ON orders(customer)`;
  execFileSync('sqlite3', [database, sql]);
  return database;
};

/** Runs the job of a build as its node would, with the default settings. */
const backUpWith = (programs: string) => async (): Promise<void> => {
  const program = pathToFileURL(join(programs, 'src/backup/scheduled/scheduled-main.js'));
  const job = startJob<ScheduledService>(program, 'stockade-scheduled-backup');
  job.channel.serve<ScheduledEvents>({
    clusterTimeMs: () => 0,
    replayMsAfter: async () => undefined,
    isCommitted: async () => true,
    progress: () => undefined,
  });
  const task = {
    directory: dataDirectory,
    cluster: '01234567',
    timeline: 1,
    appliedIndex: 0,
    node: 'n1',
    compress: true,
    vacuum: false,
    readBack: true,
    keep: { count: 1, periodMs: undefined },
    intervalMs: 0,
  };
  const request = { task, store: { kind: 'directory', path: store } } as const;
  const { result } = await job.calls.take(request).finally(job.release);
  assert.equal(result.kind, 'stored');
  await job.exited;
};

const backUpWithShell = (database: string, level: string) => async (): Promise<void> => {
  execFileSync('sqlite3', [database, '.backup copy'], { cwd: store });
  execFileSync('gzip', [level, 'copy'], { cwd: store });
};

/** Includes the children that have exited. Bytes are those of system calls, cached or not. */
const readUsage = () => {
  const [, read, written] =
    /rchar: (\d+)\nwchar: (\d+)/.exec(readFileSync('/proc/self/io', 'utf8')) ?? [];
  return {
    seconds: cpuMicrosecondsOf([process.pid]) / 1e6,
    read: Number(read),
    written: Number(written),
  };
};

const megabytes = (bytes: number): string => (bytes / 1e6).toFixed();

const measure = async (backUp: () => Promise<void>): Promise<readonly string[]> => {
  mkdirSync(store);
  const before = readUsage();
  await backUp();
  const after = readUsage();
  const stored = readdirSync(store).reduce(
    (sum, name) => sum + statSync(join(store, name)).size,
    0,
  );
  removeDirectory(store);
  const bytes = [after.read - before.read, after.written - before.written, stored];
  return [(after.seconds - before.seconds).toFixed(1), ...bytes.map(megabytes)];
};

try {
  report(`creating a database of ${values.mb} MB`);
  const database = createDatabase(Number(values.mb) * rowsPerMegabyte);
  // A confined job cannot create the WAL, so a writer must have the database open.
  using cleanUp = new DisposableStack();
  cleanUp.adopt(openWriter({ dataDirectory, ...systemEffects }), (writer) => writer.close());
  const candidates = new Map([
    ['this checkout', backUpWith(await currentPrograms())],
    [values.commit.slice(0, 8), backUpWith(buildOfCommit(values.commit))],
    ['sqlite3 .backup, gzip -1', backUpWithShell(database, '-1')],
    ['sqlite3 .backup, gzip', backUpWithShell(database, '-6')],
  ]);
  const rows = [
    [`${megabytes(statSync(database).size)} MB`, 'CPU s', 'READ MB', 'WRITTEN MB', 'STORED MB'],
  ];
  for (let round = 1; round <= Number(values.rounds); round++) {
    for (const [name, backUp] of candidates) {
      report(`round ${round}: ${name}`);
      rows.push([name, ...(await measure(backUp))]);
    }
  }
  process.stdout.write(formatTable(rows));
} finally {
  removeDirectory(directory);
}
