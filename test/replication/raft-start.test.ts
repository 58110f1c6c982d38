// Detecting a truncated log, or a forged position, from the database's last entry.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { noBytes } from '#protocol/protobuf.ts';
import { logIndex, nodeId, term } from '#raft/types.ts';
import type { RecoveredLog } from '#replication/raft-log/durable-log.ts';
import { requireLogCoversDatabase } from '#replication/raft-start.ts';

interface Start {
  readonly lastIndex: number;
  readonly logTerm?: number;
  readonly generation?: string;
  readonly voters?: readonly string[];
  /** The index of the newest stored configuration. There is none in format 2. */
  readonly storedIndex?: number;
}

/** Starts with a database that ends at entry 9 of term 2. */
const start = (options: Start): void => {
  const { lastIndex, logTerm = 2, generation = '00000001', storedIndex } = options;
  const voters = (options.voters ?? ['n1', 'n2', 'n3']).map(nodeId);
  const others = { votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false };
  const log = {
    compactedIndex: logIndex(0),
    lastIndex: logIndex(lastIndex),
    terms: [{ from: logIndex(1), term: term(logTerm) }],
  } as Partial<RecoveredLog> as RecoveredLog;
  requireLogCoversDatabase(
    log,
    { appliedIndex: 9, appliedTerm: 2, generation, membership: { voters, ...others } },
    storedIndex === undefined ? undefined : [{ index: storedIndex, term: 2, data: noBytes }],
  );
};

const damaged = { code: 'log_damaged' };

test('a database that is ahead of its log is refused', () => {
  for (const generation of ['00000001', 'i5t2', 'v9t2']) {
    assert.throws(() => start({ lastIndex: 8, generation }), damaged, generation);
    start({ lastIndex: 9, generation });
  }
});

test('a newly installed snapshot or a single voter may be ahead of the log', () => {
  start({ lastIndex: 8, generation: 'i9t2' });
  start({ lastIndex: 8, generation: 'i9t2', storedIndex: 9 });
  start({ lastIndex: 8, voters: ['n1'] });
});

test('IPC-02 a forged position does not discard the log', () => {
  assert.throws(() => start({ lastIndex: 8, generation: 'i9t2', storedIndex: 3 }), damaged);
  assert.throws(() => start({ lastIndex: 20, logTerm: 1, storedIndex: 3 }), damaged);
});
