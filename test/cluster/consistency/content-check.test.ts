// When the leader repeats the check that follows a snapshot.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ContentCheck, type ContentCheckOptions } from '#cluster/consistency/content-check.ts';

test('a check that has read a member during its repair is repeated once', async (t) => {
  const raft = { softState: { term: 1 }, commitIndex: 17 };
  let nowMs = 0;
  const effects = { clock: { monotonicMs: () => nowMs } };
  const calls = { serve: () => undefined };
  const check = new ContentCheck({ raft, effects, calls } as unknown as ContentCheckOptions);
  const voters = ['n1', 'n2', 'n3'];
  const run = t.mock.method(check, 'run', async () => {
    const nodes = voters.map((id) => ({ id, digest: id }));
    Object.assign(check, { report: { term: 1, index: ++raft.commitIndex, nodes } });
  });
  const checksAfterAnHour = async (): Promise<number> => {
    nowMs += 3_600_000;
    await check.maybeConfirmCopies(voters, 17);
    return run.mock.callCount();
  };
  assert.deepEqual([await checksAfterAnHour(), await checksAfterAnHour()], [1, 1]);
  check.onRepaired();
  assert.deepEqual([await checksAfterAnHour(), await checksAfterAnHour()], [2, 2]);
});
