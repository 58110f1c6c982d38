// On a busy machine, a snapshot at a low priority would never let its follower catch up.
import assert from 'node:assert/strict';
import { getPriority } from 'node:os';
import { test } from 'node:test';
import { startJob } from '#base/ipc/job.ts';
import type { CreateService } from '#cluster/snapshot/create-main.ts';
import type { ReceiveService } from '#cluster/snapshot/receive-main.ts';
import { executeJson, temporaryDirectory, writerIn } from '#test/db/support.ts';

test('the processes that create and receive a snapshot keep the priority of the node', async (t) => {
  const programOf = (name: string) =>
    new URL(import.meta.resolve(`#cluster/snapshot/${name}-main.ts`));
  const creator = startJob<CreateService>(programOf('create'), 'stockade-snapshot');
  const receiver = startJob<ReceiveService>(programOf('receive'), 'stockade-snapshot-receive');
  for (const job of [creator, receiver]) t.after(job.kill);
  const directory = temporaryDirectory(t);
  executeJson(writerIn(t, directory, { cluster: 'c' }), ['CREATE TABLE t(a)']);

  const { offer } = await creator.calls.create({ directory, checks: true });
  await receiver.calls.start({ directory, cluster: 'c', offer, hasConfiguration: true });
  await receiver.calls.write(await creator.calls.read({ position: 0, bytes: 100 }));
  for (const { pid } of [creator, receiver]) assert.equal(getPriority(pid), getPriority());
});
