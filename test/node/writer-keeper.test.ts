// Readers are told of another database also when the writer that brought it died before it said so.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeMaintenance } from '#command/maintenance-codec.ts';
import { encodeProposal } from '#command/proposal-codec.ts';
import { createLogger } from '#node/logger.ts';
import { WriterKeeper } from '#node/writer-keeper.ts';
import { seedOf, temporaryFolder } from '../db/support.ts';
import { until } from '../transport/nodes.ts';

test('a writer that starts on another generation counts as an adoption, and no other', async (t) => {
  const start = { folder: temporaryFolder(t), cluster: 'c', foreignKeys: false, changeBytes: 0 };
  const log = createLogger('fatal', 'json', { node: 'n', part: 'test' });
  const { keeper, writer } = await WriterKeeper.open(start, log);
  t.after(() => keeper.stop(0));
  const seen: number[] = [];
  keeper.attach({
    onReady: () => seen.push(keeper.adoptions),
    onLost: () => undefined,
    onFatal: assert.fail,
  });
  const data = encodeProposal({ timeMs: 1, seed: seedOf(1), command: encodeMaintenance('vacuum') });
  await new Promise((resolve) => {
    writer.apply([{ index: 1, term: 1, kind: 'command', data, render: 0 }], false, resolve);
  });
  for (const writers of [2, 3]) {
    process.kill(keeper.pid, 'SIGKILL');
    await until('another writer runs', () => seen.length === writers);
  }
  assert.deepEqual(seen, [0, 1, 1]);
});

test('a writer that was killed on purpose is replaced without a pause, each time', async (t) => {
  const start = { folder: temporaryFolder(t), cluster: 'c', foreignKeys: false, changeBytes: 0 };
  const log = createLogger('fatal', 'json', { node: 'n', part: 'test' });
  const { keeper } = await WriterKeeper.open(start, log);
  // No pause ever ends.
  t.mock.timers.enable({ apis: ['setTimeout'] });
  await new Promise<void>((resolve) => {
    keeper.attach({
      onReady: (writer) => (keeper.restarts < 3 ? writer.abandon() : resolve()),
      onLost: () => undefined,
      onFatal: assert.fail,
    });
  });
  t.mock.timers.reset();
  await keeper.stop(0);
});
