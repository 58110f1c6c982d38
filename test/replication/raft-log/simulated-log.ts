// A SegmentedLog over a simulated disk, with appends as the core makes them.
import { systemClock } from '#base/io/clock.ts';
import { logIndex } from '#raft/types.ts';
import type { LogAppend } from '#replication/raft-log/durable-log.ts';
import { appendRecords } from '#replication/raft-log/log-client.ts';
import { encodeBatch } from '#replication/raft-log/log-record.ts';
import { LogState } from '#replication/raft-log/log-state.ts';
import { SegmentedLog } from '#replication/raft-log/segmented-log.ts';
import { seededRandom } from '#test/base/io/seeded-random.ts';
import { appendOf } from './log-fixtures.ts';
import type { SimulatedDisk } from './simulated-disk.ts';

export const directory = '/data/raft';

/** A page and a half of frames: a few appends fill it. */
export const segmentBytes = 4096 + 2048;

/** An open log on a simulated disk. */
export interface SimulatedLog {
  readonly log: SegmentedLog;
  readonly state: LogState;
  append(parts: Partial<LogAppend>): void;
}

let seed = 0;

/** Opens the log on a disk. */
export const openSimulatedLog = (
  disk: SimulatedDisk,
  options: { segmentBytes?: number; recentBytesMax?: number } = {},
): SimulatedLog => {
  // Salts differ between runs, as in production.
  seed += 1;
  const log = new SegmentedLog(
    { directory, segmentBytes, recentBytesMax: 1 << 20, ...options },
    { files: disk, random: seededRandom(seed), clock: systemClock },
  );
  const state = LogState.of(log.recovered);
  return {
    log,
    state,
    append: (parts) => {
      log.append(encodeBatch(appendRecords(appendOf(parts), state)));
    },
  };
};

/** Reads all entries of a log. */
export const readAllEntries = ({ log, state }: SimulatedLog) =>
  log.read(logIndex(state.terms.compactedIndex + 1), Number.POSITIVE_INFINITY);

/** Names of its segments and spares. */
export const logFilesOn = (disk: SimulatedDisk): readonly string[] =>
  disk.list(directory).filter((name) => !name.endsWith('.newest'));
