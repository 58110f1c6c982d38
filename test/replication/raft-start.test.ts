// Detecting a truncated log from the database's applied index.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { RecoveredLog } from '#log/durable-log.ts';
import { nodeId } from '#raft/types.ts';
import { requireLogCoversDatabase } from '#replication/raft-start.ts';

const start = (lastIndex: number, generation: string, voters = ['n1', 'n2', 'n3']): void => {
  const others = { votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false };
  const membership = { voters: voters.map(nodeId), ...others };
  const database = { appliedIndex: 9, appliedTerm: 2, generation, membership };
  requireLogCoversDatabase({ lastIndex } as RecoveredLog, database);
};

test('a database that is ahead of its log is refused', () => {
  for (const generation of ['00000001', 'i5t2', 'v9t2']) {
    assert.throws(() => start(8, generation), { code: 'log_damaged' }, generation);
    start(9, generation);
  }
});

test('a newly installed snapshot or a single voter may be ahead of the log', () => {
  start(8, 'i9t2');
  start(8, '00000001', ['n1']);
});
