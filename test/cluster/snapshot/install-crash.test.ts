// Kills a snapshot installation before each of its disk operations. Startup must find the old or
// the new state, with a matching log and database, and leave no temporary files.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { cpSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import Database from 'better-sqlite3';
import { systemFiles } from '#base/io/file-system.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { recoverInstallation } from '#cluster/snapshot/snapshot-receiver.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import { type Entry, logIndex, nodeId, term } from '#raft/types.ts';
import { openDurableLog } from '#replication/raft-log/open-durable-log.ts';
import { planRaftStart } from '#replication/raft-start.ts';
import {
  bytesOf,
  cluster,
  filledWriter,
  listSnapshotFiles,
  snapshotOf,
} from '#test/db/snapshot/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';

// Copied directories must be private too.
process.umask(0o077);

const program = fileURLToPath(new URL('./install-main.ts', import.meta.url));

const silent = createLogger('fatal', 'json', { node: 'n1', part: 'test' });

/** A vote in a later term, which installation must preserve. */
const hardState = { term: term(7), votedFor: nodeId('n2'), commitIndex: logIndex(2) };

const openLog = async (directory: string) => {
  let durable = (): void => undefined;
  const log = await openDurableLog(
    { directory: join(directory, 'raft'), segmentBytes: 1 << 20, recentBytesMax: 1 << 20 },
    {
      onDurable: () => durable(),
      onFailed: (error) => {
        throw error;
      },
    },
  );
  const waitForDurable = (): Promise<void> =>
    new Promise((resolve) => {
      durable = resolve;
    });
  return { log, waitForDurable };
};

/** A directory with a database that ends at entry 2 and the log that belongs to it. */
const prepareOld = async (t: TestContext, directory: string): Promise<void> => {
  const writer = filledWriter(t, directory, ["CREATE TABLE old (x DEFAULT 'old')"]);
  assert.equal(writer.state.appliedIndex, 2);
  writer.close();
  const { log, waitForDurable } = await openLog(directory);
  const entries = [1, 2, 3].map((index): Entry => {
    const data = new Uint8Array(8);
    return { index: logIndex(index), term: term(1), kind: 'barrier', data };
  });
  const done = waitForDurable();
  log.append(1, { snapshot: undefined, truncateFrom: undefined, entries, hardState });
  await done;
  await log.close();
};

/** Returns the operation before which the program was killed, or `installed`. */
const installUntil = (args: readonly string[]): Promise<string> =>
  new Promise((resolve, reject) => {
    // The runner's options make it start faster.
    const child = spawn(process.execPath, [...process.execArgv, program, ...args], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    let output = '';
    child.stdout.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
    child.on('close', (code, signal) => {
      if (code === 0 || signal === 'SIGKILL') resolve(output.trim());
      else reject(new Error(`the program exited with ${code ?? signal}`));
    });
  });

/** Runs a node's startup recovery. */
const startAndStop = async (directory: string) => {
  const { supervisor, writer } = await WriterSupervisor.open(
    { directory, cluster, foreignKeys: false, changeBytes: 0 },
    silent,
  );
  const { log } = await openLog(directory);
  try {
    const database = await recoverInstallation(
      log.recovered,
      writer.started,
      supervisor,
      directory,
      systemFiles,
    );
    const { start, append } = planRaftStart(log.recovered, database);
    await supervisor.removeLeftovers(true);
    return { database, start, append };
  } finally {
    await log.close();
    await supervisor.stop(5000);
  }
};

const tablesIn = (directory: string): readonly unknown[] => {
  const database = new Database(currentDatabaseFiles(directory, systemFiles).database);
  try {
    return database
      .prepare(
        "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE '\\_%' ESCAPE '\\'",
      )
      .pluck()
      .all();
  } finally {
    database.close();
  }
};

test('an installation killed at any disk operation recovers to the old or the new state', async (t) => {
  const [origin, old, directory] = [
    temporaryDirectory(t),
    temporaryDirectory(t),
    temporaryDirectory(t),
  ];
  filledWriter(t, origin, ['CREATE TABLE new (x)', "INSERT INTO new VALUES ('new')"]).close();
  const snapshot = await snapshotOf(t, origin);
  const snapshotPath = join(origin, 'snapshot');
  writeFileSync(snapshotPath, bytesOf(snapshot));
  const { index } = snapshot.offer;
  await prepareOld(t, old);

  const outcomes: string[] = [];
  for (let killBefore = 0; outcomes.at(-1) !== 'installed'; killBefore++) {
    rmSync(directory, { recursive: true });
    cpSync(old, directory, { recursive: true });
    const operation = await installUntil([
      directory,
      snapshotPath,
      JSON.stringify(snapshot.offer),
      `${killBefore}`,
    ]);
    const { database, start, append } = await startAndStop(directory);
    const isNew = database.appliedIndex === index;
    const message = `killed before: ${operation}`;
    assert.deepEqual(tablesIn(directory), [isNew ? 'new' : 'old'], message);
    assert.deepEqual(
      {
        applied: start.appliedIndex,
        compacted: start.compactedIndex,
        last: start.lastIndex,
        append,
        term: start.hardState.term,
        votedFor: start.hardState.votedFor,
      },
      {
        applied: isNew ? index : 2,
        compacted: isNew ? index : 0,
        last: isNew ? index : 3,
        append: undefined,
        term: 7,
        votedFor: 'n2',
      },
      message,
    );
    const generation = isNew ? `i${index}t1` : '00000001';
    assert.deepEqual(
      listSnapshotFiles(directory),
      { snapshots: [], incoming: [], db: [generation, 'CURRENT'].sort() },
      message,
    );
    // The snapshot is in use exactly if its log record was written.
    assert.ok(isNew || outcomes.at(-1) !== 'new', `${message}: the new state was there before`);
    outcomes.push(operation === 'installed' ? operation : isNew ? 'new' : 'old');
  }
  t.diagnostic(outcomes.join(' '));
  assert.ok(outcomes.filter((outcome) => outcome === 'old').length > 10, outcomes.join(' '));
  assert.ok(outcomes.filter((outcome) => outcome === 'new').length > 5, outcomes.join(' '));
});

test('a log that begins after the applied index is refused without a snapshot', async (t) => {
  const directory = temporaryDirectory(t);
  await prepareOld(t, directory);
  const { log, waitForDurable } = await openLog(directory);
  const done = waitForDurable();
  log.append(1, {
    snapshot: { index: logIndex(9), term: term(1) },
    truncateFrom: undefined,
    entries: [],
    hardState: undefined,
  });
  await done;
  await log.close();
  await assert.rejects(startAndStop(directory), { code: 'log_damaged' });
});
