// Interpreting the replies to a queued batch, and deciding on retries.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Condition } from '#base/errors.ts';
import { atOnce } from '#base/sliced.ts';
import { type BatchOutcome, BatchRetryState, batchOutcomeFrom } from '#http/queue/batch-outcome.ts';
import type { QueueFault } from '#http/queue/queued-write.ts';
import { resultOf } from '#service/data-request.ts';

const failed = (code: QueueFault['code'], applied: QueueFault['applied'] = 'no'): BatchOutcome => ({
  kind: 'failed',
  fault: { code, message: '', applied },
});

test('the time without a leader does not count against a batch', () => {
  const attempts = new BatchRetryState();
  assert.equal(attempts.record(failed('shutting_down'), 0, 0), undefined);
  assert.equal(attempts.record(failed('no_leader'), 40_000, 40_000), undefined);
  assert.equal(attempts.record(failed('not_ready'), 41_000, 41_000), undefined);
  assert.deepEqual(attempts.record(failed('not_ready'), 71_000, 71_000), failed('not_ready'));
});

test('a batch in doubt is not retried after its key may have expired', () => {
  const lost = failed('unreachable', 'unknown');
  assert.equal(new BatchRetryState().record(lost, 0, 30_000), undefined);
  assert.deepEqual(new BatchRetryState().record(lost, 0, 7_200_000), lost);
  const paused = new BatchRetryState();
  paused.record(lost, 0, 1);
  assert.deepEqual(
    [paused.outcomeIfOverdue(251), paused.outcomeIfOverdue(7_200_000)],
    [undefined, lost],
  );
  assert.equal(paused.record(failed('statement_refused'), 251, 252), undefined);
  const probed = paused.record({ kind: 'written', faults: new Map() }, 502, 7_200_000);
  assert.deepEqual(probed, failed('statement_refused', 'unknown'));
});

test('a partly applied entry is not reported as unapplied', () => {
  const appliedOf = (
    error: string,
    index: number,
    transaction = false,
    condition?: Condition,
  ): string | false => {
    const result = { ...resultOf(Buffer.alloc(0), index, error), condition };
    const outcome = atOnce(batchOutcomeFrom(result, transaction));
    return outcome.kind === 'failed' && outcome.fault.applied;
  };
  assert.equal(appliedOf('2 GiB; those before it were run, none after it', 7), 'unknown');
  assert.equal(appliedOf('it failed before', 7, false, 'rolled-back'), 'no');
  assert.equal(appliedOf('disallowed pragma', 0), 'no');
  assert.equal(appliedOf('FOREIGN KEY constraint failed', 7, true), 'no');
});
