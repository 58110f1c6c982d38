// Cuts the power to the Raft log, database and WAL together, at every sync. As in a node, entries
// are durable before they are applied, and the log is compacted up to the durable index.
//
// STOCKADE_POWER_CUT_BATCHES sets the number of batches (default 40).
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { CommittedEntry, Writer } from '#db/writer/writer.ts';
import { type Entry, logIndex, term } from '#raft/types.ts';
import { seededRandom } from '#test/base/io/seeded-random.ts';
import { effects, requestOf, temporaryDirectory, writerIn } from '#test/db/support.ts';
import {
  assertEachOnce,
  chainIn,
  countedEntries,
  inspectDatabase,
} from '#test/db/writer/counted-log.ts';
import { SimulatedDisk } from '#test/replication/raft-log/simulated-disk.ts';
import { openSimulatedLog, readAllEntries } from '#test/replication/raft-log/simulated-log.ts';
import {
  afterPowerCut,
  createRandom,
  directoryWith,
  type Files,
  filesOf,
  watchedFiles,
} from './power-cut-files.ts';

const batches = Number(process.env['STOCKADE_POWER_CUT_BATCHES'] ?? 40);

/** Small enough that compaction frees segments. */
const segmentBytes = 6 * 1024;

/** How often a checkpoint is forced, which is slow. */
const batchesPerCheckpoint = 30;

const toLogEntry = ({ index, term: at, kind, data }: CommittedEntry): Entry => ({
  index: logIndex(index),
  term: term(at),
  kind,
  data,
});

interface PowerCut {
  readonly disk: SimulatedDisk;
  readonly files: Files;
  readonly acknowledged: number;
  /** The outcome chain after `acknowledged`, once it is known. */
  readonly chain: string | undefined;
  readonly seed: number;
}

/** Recovers as a node does. Returns how many entries the database had lost. */
const assertStarts = (
  t: TestContext,
  { disk, files, acknowledged, chain, seed }: PowerCut,
): number => {
  const log = openSimulatedLog(disk.cutPower(seededRandom(seed)), { segmentBytes });
  const { compactedIndex, lastIndex } = log.log.recovered;
  assert.ok(
    lastIndex >= acknowledged,
    `the log ends at ${lastIndex}, ${acknowledged} was acknowledged`,
  );
  const directory = directoryWith(t, files);
  const writer = writerIn(t, directory);
  const { appliedIndex } = writer.state;
  assert.ok(
    appliedIndex >= compactedIndex,
    `compacted to ${compactedIndex}, the database has ${appliedIndex}`,
  );
  assert.ok(
    appliedIndex <= lastIndex,
    `applied ${appliedIndex} is not in a log that ends at ${lastIndex}`,
  );
  const missing = readAllEntries(log).filter(({ index }) => index > appliedIndex);
  assert.deepEqual(
    missing.map(({ index }) => Number(index)),
    Array.from({ length: lastIndex - appliedIndex }, (_, at) => appliedIndex + 1 + at),
    'what the database lost is in the log, without a hole',
  );
  if (missing.length > 0) writer.apply(missing.map((entry) => ({ ...entry, render: 1 })));
  const database = inspectDatabase(directory);
  assertEachOnce(database, lastIndex);
  if (chain !== undefined && lastIndex === acknowledged) assert.equal(chainIn(database), chain);
  database.close();
  writer.close();
  rmSync(directory, { recursive: true });
  return lastIndex - appliedIndex;
};

/** Grows the WAL enough for a checkpoint, without changing the data. */
const largeRequest = requestOf(1, ['INSERT INTO counted VALUES(0, zeroblob(34000000))'], {
  schemaIndex: 1,
});

const readChain = (directory: string): string => {
  const database = inspectDatabase(directory);
  const chain = chainIn(database);
  database.close();
  return chain;
};

test('a power failure at any sync loses no acknowledged write', (t) => {
  const directory = temporaryDirectory(t);
  const draw = createRandom(23);
  let synced: Buffer = Buffer.alloc(0);
  const files = watchedFiles(
    () => currentDatabaseFiles(directory, systemFiles).writeAheadLog,
    () => {
      synced = filesOf(directory).writeAheadLog;
    },
  );
  // A slow machine must not cause extra syncs.
  const clock = { ...effects.clock, monotonicMs: () => 1 };
  const writer: Writer = writerIn(t, directory, { files, clock });
  const other = temporaryDirectory(t);
  const undisturbed = writerIn(t, other);
  const disk = new SimulatedDisk();
  const log = openSimulatedLog(disk, { segmentBytes });
  let acknowledged = 0;
  let durable = 0;
  let compactions = 0;
  let checkpoints = 0;
  const losses: number[] = [];
  const cutPower = (chain: string | undefined, current = filesOf(directory)): void => {
    // Before the first sync even the tables may be lost, and the node starts empty.
    if (durable === 0) return;
    const survivingFiles = {
      ...current,
      writeAheadLog: afterPowerCut(synced, current.writeAheadLog, draw),
    };
    losses.push(
      assertStarts(t, { disk, files: survivingFiles, acknowledged, chain, seed: draw(2 ** 30) }),
    );
  };
  for (let batch = 1; batch <= batches; batch++) {
    const entries = [...countedEntries(acknowledged + 1, acknowledged + 1 + draw(8))];
    const last = entries.at(-1)?.index ?? 0;
    log.append({ entries: entries.map(toLogEntry) });
    acknowledged = last;
    cutPower(undefined);
    writer.apply(entries);
    undisturbed.apply(entries);
    const chain = readChain(other);
    cutPower(chain);
    if (batch % batchesPerCheckpoint === 0) {
      writer.execute({ term: 1, firstIndex: last + 1, requests: [largeRequest] });
      writer.rollback();
      const before = filesOf(directory);
      writer.maintain();
      checkpoints += 1;
      // SQLite syncs the WAL before a checkpoint, and the database after it.
      const { database, writeAheadLog } = filesOf(directory);
      const partialCheckpoint = {
        ...before,
        database: afterPowerCut(before.database, database, draw),
      };
      synced = before.writeAheadLog;
      cutPower(chain, partialCheckpoint);
      synced = writeAheadLog;
    }
    if (draw(3) === 0 || durable === 0) durable = writer.durableIndex();
    if (draw(4) === 0) {
      log.log.compact(logIndex(Math.max(0, durable - draw(10))));
      compactions += 1;
      cutPower(chain);
    }
  }
  assert.ok(compactions >= batches / 10 && checkpoints > 0);
  assert.ok(new Set(losses).size > 5, 'the power failures lose varying amounts');
  t.diagnostic(
    `${batches} batches, ${losses.length} cuts, ${compactions} compactions, ${checkpoints} checkpoints, at most ${Math.max(...losses)} entries lost by the database`,
  );
});
